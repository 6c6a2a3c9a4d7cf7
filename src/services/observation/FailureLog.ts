/** Log lines about work that has failed. */
import * as Cause from "effect/Cause"

/**
 * Returns true for a tagged error without a cause, whose message is enough for the log. Other
 * errors also need their stack.
 */
const isExpected = (error: unknown): error is Error =>
  error instanceof Error && "_tag" in error && error.cause === undefined

/**
 * Returns what to log: one line with the message of an expected error, and the whole cause of a
 * defect or an exception.
 */
export const formatFailure = (text: string, cause: Cause.Cause<unknown>): ReadonlyArray<unknown> => {
  const error = Cause.squash(cause)
  return Cause.hasDies(cause) || !isExpected(error) ? [text, cause] : [`${text}: ${error.message || error.name}`]
}
