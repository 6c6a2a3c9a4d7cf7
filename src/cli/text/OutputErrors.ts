/**
 * Keeps the process alive when standard output or standard error fails. A write fails if the
 * process that reads the pipe has ended, as when a log shipper restarts, or if the output goes to a
 * file on a full disk. Node ends the process on such an error, unless the stream has an error
 * listener.
 */
import * as Effect from "effect/Effect"

/** The first write error of standard output. A closed pipe (EPIPE) does not count. */
let problem: NodeJS.ErrnoException | undefined

/**
 * Installs error listeners on standard output and standard error. A server that can't write its log
 * then keeps running, and logs again as soon as writes succeed.
 */
export const guard = (): void => {
  process.stdout.on("error", (error: NodeJS.ErrnoException) => {
    if (error.code !== "EPIPE") problem ??= error
  })
  process.stderr.on("error", () => {})
}

/** Returns the message about lost output, or `undefined` if none was lost. */
export const lost = (): string | undefined =>
  problem === undefined
    ? undefined
    : `the output could not be written: ${problem.message}. The command itself was completed`

/**
 * Succeeds when a write to standard output fails, for example because `head` has exited in
 * `titan watch a | head -1`.
 */
export const closed = Effect.callback<void>((resume) => {
  const close = () => resume(Effect.void)
  process.stdout.once("error", close)
  return Effect.sync(() => void process.stdout.off("error", close))
})
