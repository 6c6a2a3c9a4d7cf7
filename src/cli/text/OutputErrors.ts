/**
 * Keeps the process alive when standard output or standard error fails. Their reader may end, as
 * when a log shipper restarts, or their file may be on a full disk. An error of a stream without a
 * listener would end the process.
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

/** Succeeds when nobody reads the output any more, as after `titan watch a | head -1`. */
export const closed = Effect.callback<void>((resume) => {
  const close = () => resume(Effect.void)
  process.stdout.once("error", close)
  return Effect.sync(() => void process.stdout.off("error", close))
})
