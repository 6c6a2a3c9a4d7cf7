/** Tracks how long a caller is still willing to wait, across all its attempts. */
import type * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import { NoLeader } from "../../services/RaftClient.ts"
import { isPassing, retrying, waitWarning, type Warn } from "../../services/retries/Retry.ts"
import { monotonicMs } from "../../services/time/MonotonicClock.ts"

/**
 * The extra time that a request gets after the caller's time to wait is over, because the answer
 * may still say that the caller got the lock. If no answer comes, the cleanup of the attempt can
 * take another `releaseMsMax`.
 */
const answerMs = 1000

interface Failure {
  readonly _tag: string
  readonly message: string
}

export class Patience {
  readonly #name: string
  readonly #clock: Clock.Clock
  readonly #waitMs: number
  #warn: Warn | undefined
  readonly #beganMs: number

  /** `name` names the awaited thing, such as a lock, in warnings. `waitMs` may be `Infinity`. */
  constructor(name: string, waitMs: number, clock: Clock.Clock) {
    this.#name = name
    this.#clock = clock
    this.#waitMs = waitMs
    this.#beganMs = this.nowMs
  }

  get nowMs(): number {
    return monotonicMs(this.#clock)
  }

  /** The time left to wait, in whole milliseconds. It is 0 or negative once the wait is over. */
  get leftMs(): number {
    return Math.ceil(this.#beganMs + this.#waitMs - this.nowMs)
  }

  /** True if the time to wait is used up, so the caller gets a lock only if it is free now. */
  get isOver(): boolean {
    return this.#waitMs !== Infinity && this.leftMs <= 0
  }

  /** Runs `effect` until the caller's time to wait is over, but allows it at least `leastMs`. */
  during<A, E, R>(effect: Effect.Effect<A, E, R>, leastMs = 0): Effect.Effect<void, E, R> {
    return Effect.suspend(() => {
      const ms = Math.max(leastMs, this.leftMs)
      return ms === Infinity ? Effect.asVoid(effect) : Effect.asVoid(Effect.timeoutOption(effect, ms))
    })
  }

  /** Fails with `NoLeader` if the request has no answer `answerMs` after the wait is over. */
  inTime<A, E, R>(request: Effect.Effect<A, E, R>): Effect.Effect<A, E | NoLeader, R> {
    // Add no time limit for a caller that waits forever, or not at all. With `wait: 0`, the request
    // still needs time for its answer, and the client's own deadline limits that.
    if (this.#waitMs === 0 || this.#waitMs === Infinity) return request
    return Effect.suspend((): Effect.Effect<A, E | NoLeader, R> => {
      const deadlineMs = Math.max(0, this.leftMs) + answerMs
      const late = new NoLeader({ deadlineMs: Math.ceil(this.#waitMs), attempts: [] })
      return Effect.timeoutOrElse(request, { duration: deadlineMs, orElse: () => Effect.fail(late) })
    })
  }

  /**
   * Repeats a request while the cluster does not answer. Fails with the last error when the caller
   * has waited long enough.
   */
  untilAnswered<A, E extends Failure, R>(request: Effect.Effect<A, E, R>): Effect.Effect<A, E | NoLeader, R> {
    const canRetry = (error: Failure): boolean => isPassing(error) && !this.isOver
    return retrying(this.inTime(request), canRetry, (error) => canRetry(error) ? this.warn(error) : Effect.void)
  }

  /** Logs from time to time why the caller is still waiting. */
  warn(error: Failure): Effect.Effect<void> {
    this.#warn ??= waitWarning(JSON.stringify(this.#name))
    return this.#warn(error)
  }
}
