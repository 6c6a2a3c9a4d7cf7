/**
 * Signal handling. The first signal interrupts the running command. A server then shuts down
 * gracefully and exits when its finalizers have run.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import { sameSignalMs } from "../server/start/StopSignals.ts"
import { failed } from "./ExitCodes.ts"

/**
 * The exit codes after a signal: 130 for Ctrl-C or SIGTERM, and 129 for SIGHUP. `hungUp` is used
 * only once `stopOnHangUps` has run. By default, SIGHUP ends the process at once.
 */
const interrupted = 130
const hungUp = 129

/** Holds the code with which the process exits if a signal interrupts its command. */
export class Stopping extends Context.Reference<{ exitCode: number }>("titan/cli/Stopping", {
  defaultValue: () => ({ exitCode: interrupted })
}) {}

/**
 * Keeps SIGHUP from ending this process from now on. A server takes SIGHUP as a request to reload
 * its files (`FileReload.ts`). `main.ts` does the same earlier if the command is `serve`.
 */
export const ignoreHangUps: Effect.Effect<void> = Effect.sync(() => void process.on("SIGHUP", () => {}))

/**
 * Replaces the listeners of a signal until the returned function is called. It adds the new
 * listener before it removes the old ones, because Node drops a pending signal as soon as that
 * signal has no listener.
 */
export const replaceListeners = (name: NodeJS.Signals, listener: () => void): () => void => {
  const before = process.listeners(name)
  process.on(name, listener)
  for (const one of before) process.off(name, one)
  return () => {
    for (const one of before) process.on(name, one)
    process.off(name, listener)
  }
}

/**
 * Makes SIGHUP stop this process like SIGTERM from now on. When its terminal closes, the process
 * can then clean up, for example give up its place in a lock's queue and end its child processes.
 */
export const stopOnHangUps: Effect.Effect<void> = Effect.map(Stopping, (stopping) => {
  replaceListeners("SIGHUP", () => {
    if (stopping.exitCode === interrupted) stopping.exitCode = hungUp
    process.emit("SIGTERM")
  })
})

/** The time limit for finalizers, which may wait for a disk or a client. */
const stopMsMax = 10_000

/**
 * Makes a signal end this process gracefully with exit code 0 from now on. If a second signal
 * arrives, or the shutdown takes longer than ten seconds, the process exits at once with code 1.
 */
export const stopGracefully: Effect.Effect<void> = Effect.gen(function*() {
  const stopping = yield* Stopping
  stopping.exitCode = 0
  let firstMs: number | undefined
  const onSignal = (): void => {
    if (firstMs === undefined) {
      firstMs = performance.now()
      setTimeout(() => process.exit(failed), stopMsMax).unref()
    } else if (performance.now() - firstMs > sameSignalMs) process.exit(failed)
  }
  process.on("SIGINT", onSignal)
  process.on("SIGTERM", onSignal)
})
