/**
 * Reads the standard error of the command that runs a job. Its lines may go to the job's log, and
 * its last line may say when to retry the job.
 */
import type { Readable } from "node:stream"
import { RetryLater } from "../../features/queue/client/JobErrors.ts"
import * as Durations from "../../services/options/Durations.ts"

/** The exit code for a temporary failure in `sysexits.h`. */
export const temporaryFailure = 75

const timePattern = /^\d{4}-\d\d-\d\dT\d\d:\d\d(?::\d\d(?:\.\d+)?)?(?:Z|[+-]\d\d:\d\d)$/

/**
 * Parses `retry in 30s` or `retry at TIME` in the last line of standard error. Returns a message if
 * the duration or time is invalid, and `undefined` if there is no such line.
 */
export const retryIn = (errors: string): RetryLater | string | undefined => {
  const [, kind, text = ""] = /(?:^|\n)retry (in|at) (.*)$/.exec(errors.trimEnd()) ?? []
  if (kind === undefined) return undefined
  if (kind === "in") {
    const delay = text === "0" ? 0 : Durations.toMs(text)
    return delay >= 0 ? new RetryLater({ delay }) : "expected a duration with its unit, as in: retry in 30s"
  }
  const at = timePattern.test(text) ? Date.parse(text) : NaN
  return at >= 0 ? new RetryLater({ at }) : "expected a time with its zone, as in: retry at 2030-01-31T08:00:00Z"
}

/**
 * The maximum number of characters that are buffered while a line is incomplete. A job's log
 * truncates longer lines anyway.
 */
const lineMax = 8192

/**
 * Calls `onLine` for each line of a stream. Call the returned function when the stream has ended,
 * to pass on a last line that has no line break.
 */
export const onLines = (stream: Readable, onLine: (line: string) => void): () => void => {
  const decoder = new TextDecoder()
  let rest = ""
  stream.on("data", (chunk: Buffer) => {
    const lines = `${rest}${decoder.decode(chunk, { stream: true })}`.split(/\r?\n/)
    rest = lines.pop()?.slice(0, lineMax) ?? ""
    for (const line of lines) onLine(line)
  })
  return () => rest === "" ? undefined : onLine(rest)
}
