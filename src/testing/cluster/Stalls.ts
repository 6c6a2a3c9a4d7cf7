/** Warns of a test that waits for a simulated clock which nothing moves. */
import * as RealTime from "../../services/time/RealTime.ts"
import { type RealWork, unseen } from "./real-work/RealWork.ts"

/**
 * The number of checks without progress before a warning. Counting checks instead of elapsed time
 * avoids a false warning when the whole computer stalls.
 */
const quietChecksMax = 8
const checkMs = 250

interface Watched {
  readonly work: RealWork
  /** Returns a number that changes while the test goes on. */
  readonly progress: () => number
  /**
   * Returns the warning, which says what is waiting and how to move the clock. Returns `undefined`
   * if no warning is needed.
   */
  readonly explain: () => string | undefined
}

const warners = new Set<() => void>()
const warnAll = (): void => warners.forEach((warn) => warn())

/**
 * Warns after two seconds without progress, or when the event loop runs empty. Returns a function
 * that stops watching.
 */
export const watch = ({ explain, progress, work }: Watched): () => void => {
  let said: string | undefined
  let seen = progress()
  let quietChecks = 0
  const warn = (): void => {
    const text = explain()
    if (text !== undefined && text !== said) process.emitWarning(text)
    said = text
  }
  const checkLater = (): void => void unseen(() => RealTime.sleep(checkMs, { ref: false }).then(check))
  const check = (): void => {
    if (!warners.has(warn)) return
    quietChecks = work.showsLife() || progress() !== seen ? 0 : quietChecks + 1
    seen = progress()
    if (quietChecks === quietChecksMax) warn()
    checkLater()
  }
  // Prepend the listener, so that it runs before the `beforeExit` listener of `node:test`. That
  // listener ends the test, which closes the cluster and stops this watch.
  if (warners.size === 0) process.prependListener("beforeExit", warnAll)
  warners.add(warn)
  checkLater()
  return () => {
    warners.delete(warn)
    if (warners.size === 0) process.off("beforeExit", warnAll)
  }
}
