/**
 * Notices that the clocks were set back. While the clocks of the leader and of a copy are ahead, a
 * job runs for times in the future. It would then stand still until these have come.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type { Lease } from "../../layers/kv/KeyValueClient.ts"
import { monotonicMs } from "../../services/time/MonotonicClock.ts"

/** cron(8) also uses the new time at once if the clock is set by more than 3 hours. */
const stepMsMin = 3 * 3_600_000

/**
 * The time for which the clocks must agree on it. A machine without a clock of its own can start
 * with a time of the past, and its runs would be repeated.
 */
const certainMs = 600_000

export class CronClocks {
  /** The monotonic time at which both clocks have first agreed. */
  #sinceMs: number | undefined

  /**
   * Returns the present time if a job was done until a much later one, and both this machine's
   * clock and the leader's have said so for a while.
   */
  readonly setBack = Effect.fnUntraced({ self: this }, function*(this: CronClocks, doneUntil: number, lease: Lease) {
    const clock = yield* Clock.Clock
    const presentMs = yield* laterMs(lease)
    const isBack = isFuture(doneUntil, presentMs)
    this.#sinceMs = isBack ? this.#sinceMs ?? monotonicMs(clock) : undefined
    return this.#sinceMs !== undefined && monotonicMs(clock) - this.#sinceMs >= certainMs ? presentMs : undefined
  })
}

/** The time of this machine. Records have whole milliseconds, but a test's clock may not. */
export const ownTimeMs: Effect.Effect<number> = Effect.map(Clock.currentTimeMillis, Math.floor)

/** Returns the later one of two times: this machine's and the leader's. */
export const laterMs = (lease: Lease): Effect.Effect<number> => Effect.zipWith(ownTimeMs, lease.leaderTimeMs, Math.max)

/** Returns true if a job can't have been done until this time, unless a clock was wrong. */
export const isFuture = (doneUntil: number, nowMs: number): boolean => doneUntil - nowMs > stepMsMin
