/** The worker of a running job, as programs and people see it. The dashboard loads this module. */

/**
 * The program that runs a job. Workers of earlier versions tell neither `host` nor `pid`.
 *
 * @category models
 * @since 0.2.0
 */
export interface JobWorker {
  /** The option `label` of `work`. */
  readonly label: string
  /** The name of its machine. */
  readonly host: string | undefined
  readonly pid: number | undefined
}

/** Describes a worker for people, such as "mailer, process 4242 on web1". */
export const describeWorker = ({ host, label, pid }: JobWorker): string => {
  if (host === undefined) return label || "a worker of an earlier version"
  const process = `process ${pid} on ${host}`
  return label === "" || label === host ? process : `${label}, ${process}`
}
