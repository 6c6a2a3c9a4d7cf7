/** Keeps account of the fibers whose last operation has begun a promise or something real. */
import { executionAsyncId } from "node:async_hooks"
import * as RealTime from "../../services/RealTime.ts"
import { type AnyFiber, realWaitMsMax, warnOfLongWait } from "./RealWork.ts"

interface Wait {
  readonly asyncId: number
  /** The fibers that the promise may have started. While one runs, it waits for the cluster. */
  readonly later: Array<AnyFiber>
  /** The fibers that the same callback has started, such as the timer of `Effect.timeout`. */
  readonly siblings: Array<AnyFiber>
  sinceMs?: number
}

const isRunning = (fiber: AnyFiber): boolean => fiber.pollUnsafe() === undefined

export class PromiseWaits {
  readonly #waits = new Map<AnyFiber, Wait>()

  begin(fiber: AnyFiber): void {
    this.#waits.set(fiber, { asyncId: executionAsyncId(), later: [], siblings: [] })
  }

  end(fiber: AnyFiber): void {
    if (this.#waits.size > 0) this.#waits.delete(fiber)
  }

  /** Notes a fiber that the scheduler has not started. */
  onStarted(fiber: AnyFiber): void {
    for (const { asyncId, later, siblings } of this.#waits.values()) {
      if (asyncId === executionAsyncId()) siblings.push(fiber)
      else later.push(fiber)
    }
  }

  /** A promise that races with `adjust` is a time limit of the test. */
  onAdjust(fiber: AnyFiber | undefined): void {
    for (const { later, siblings } of this.#waits.values()) if (fiber && siblings.includes(fiber)) later.push(fiber)
  }

  /** Returns whether the clock must wait, and gives up the waits that are too long. */
  holdsClock(): boolean {
    let isHeld = false
    let isLate = false
    for (const [fiber, wait] of this.#waits) {
      if (!isRunning(fiber)) this.#waits.delete(fiber)
      else if (wait.later.some(isRunning)) delete wait.sinceMs
      else if (RealTime.nowMs() - (wait.sinceMs ??= RealTime.nowMs()) < realWaitMsMax) isHeld = true
      else isLate = this.#waits.delete(fiber)
    }
    if (isLate) warnOfLongWait("a promise or for real input or output")
    return isHeld
  }
}
