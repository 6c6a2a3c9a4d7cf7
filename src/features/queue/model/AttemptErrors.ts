/**
 * The errors of a job's attempts, as programs and people see them. The dashboard bundles this
 * module.
 */

/**
 * An error of a job, as data.
 *
 * @category models
 * @since 0.2.0
 */
export interface JobError {
  /**
   * The error's `_tag`, or else its `name` or class. For a thrown value that is no object, it is
   * the value's type, such as "string".
   */
  readonly tag: string
  readonly message: string
  /**
   * The error's own properties, as JSON. Long values are cut, and end with "…". An `Error` without
   * a `_tag` keeps no nested objects.
   */
  readonly fields: Readonly<Record<string, unknown>>
  readonly cause?: JobError
  /** The name of the step that has failed with this error, if any. */
  readonly step?: string
}

/**
 * The error with which an attempt has ended.
 *
 * It is cut to 4 KiB and 8 causes. If the worker has crashed, its tag is `WorkerDied`.
 *
 * Secrets are hidden: `Redacted` values, fields with names such as `password` or `token`, and the
 * password and query string of a URL in a field. Errors are kept when a failed job is retried, and
 * are deleted together with the job's log.
 *
 * @category models
 * @since 0.2.0
 */
export interface AttemptError extends JobError {
  /** 1 for the first attempt, and for the first one after `retry`. */
  readonly attempt: number
  readonly at: Date
}

/** Returns a line for an error, and one for each cause. Example: `MailError: {"code":552}`. */
export const errorLines = ({ cause, fields, message, step, tag }: JobError): ReadonlyArray<string> => {
  const text = [message, JSON.stringify(fields)].filter((part) => part !== "" && part !== "{}").join(" ")
  const causes = cause === undefined ? [] : errorLines(cause)
  const title = step === undefined ? tag : `${tag} in step ${JSON.stringify(step)}`
  return [text === "" ? title : `${title}: ${text}`, ...causes.map((line, i) => i === 0 ? `caused by ${line}` : line)]
}
