/**
 * Tracks the fibers that may be waiting for a promise or for real input or output, so that the
 * simulated clock can wait for them.
 *
 * The promise may in turn wait for the cluster, for example if its async function calls
 * `Effect.runPromise`. The clock must move then. So this module guesses, for each new fiber,
 * whether a pending promise has started it or another fiber has forked it.
 */
import { executionAsyncId } from "node:async_hooks"
import * as RealTime from "../../../services/time/RealTime.ts"
import { type AnyFiber, realWaitMsMax, warnOfLongWait } from "./RealWork.ts"

interface Wait {
  readonly asyncId: number
  /**
   * The fibers that the awaited promise may have started. While one of them runs, the promise is
   * assumed to wait for the cluster, so the clock may move.
   */
  readonly later: Array<AnyFiber>
  /**
   * The fibers that were forked during the wait by other fibers, such as the timer of
   * `Effect.timeout`.
   */
  readonly siblings: Array<AnyFiber>
  hasTimeout?: true
  sinceMs?: number
}

const isRunning = (fiber: AnyFiber): boolean => fiber.pollUnsafe() === undefined

export class PromiseWaits {
  readonly #waits = new Map<AnyFiber, Wait>()
  /**
   * The async id of the last Node callback that resumed a fiber. Fibers that start during that
   * callback count as forks.
   */
  #resumingId: number | undefined
  /** The async id of the last callback that started a fiber other than by a fork. */
  #startingId: number | undefined
  readonly #isFollowed: (fiber: AnyFiber) => boolean

  /**
   * `isFollowed` returns false once a fiber has left `TestCluster.layer`. The simulated scheduler
   * no longer sees that fiber, so nothing would call `end` for it.
   */
  constructor(isFollowed: (fiber: AnyFiber) => boolean) {
    this.#isFollowed = isFollowed
  }

  begin(fiber: AnyFiber): void {
    this.#waits.set(fiber, { asyncId: executionAsyncId(), later: [], siblings: [] })
  }

  end(fiber: AnyFiber): void {
    if (this.#waits.size > 0) this.#waits.delete(fiber)
  }

  /**
   * Notes that the current Node callback has resumed a known fiber, outside of the scheduler.
   * `onStarted` then treats the fibers that start in this callback as forks.
   */
  onContinued(): void {
    if (executionAsyncId() !== this.#startingId) this.#resumingId = executionAsyncId()
  }

  /**
   * Records a fiber that was started outside of the scheduler. For each pending wait, the fiber
   * counts either as a fork of another fiber (`siblings`), or as started by the promise (`later`).
   */
  onStarted(fiber: AnyFiber): void {
    const isFork = executionAsyncId() === this.#resumingId
    if (!isFork) this.#startingId = executionAsyncId()
    for (const { asyncId, later, siblings } of this.#waits.values()) {
      if (isFork || asyncId === executionAsyncId()) siblings.push(fiber)
      else later.push(fiber)
    }
  }

  /**
   * Notes that a fiber sleeps. If it is the first fiber forked after a wait began, it is taken for
   * the timer of `Effect.timeout`, which forks its timer right after its work.
   */
  onSleep(fiber: AnyFiber | undefined): void {
    if (this.#waits.size === 0 || fiber === undefined) return
    for (const wait of this.#waits.values()) if (wait.siblings[0] === fiber) wait.hasTimeout = true
  }

  /**
   * Notes that `fiber` calls `TestClock.adjust`. If `fiber` was forked while a promise was pending,
   * the test is assumed to race `adjust` against that promise. The clock then doesn't wait for the
   * promise while `fiber` runs, unless the promise runs under an `Effect.timeout`.
   */
  onAdjust(fiber: AnyFiber | undefined): void {
    for (const { hasTimeout, later, siblings } of this.#waits.values()) {
      if (fiber && !hasTimeout && siblings.includes(fiber)) later.push(fiber)
    }
  }

  /**
   * Returns true if the clock must wait for a promise. Stops waiting for those that have been
   * pending too long.
   */
  holdsClock(): boolean {
    let isHeld = false
    let isLate = false
    for (const [fiber, wait] of this.#waits) {
      if (!isRunning(fiber) || !this.#isFollowed(fiber)) this.#waits.delete(fiber)
      else if (wait.later.some(isRunning)) delete wait.sinceMs
      else if (RealTime.nowMs() - (wait.sinceMs ??= RealTime.nowMs()) < realWaitMsMax) isHeld = true
      else isLate = this.#waits.delete(fiber)
    }
    if (isLate) warnOfLongWait("a promise or for real input or output")
    return isHeld
  }
}
