/**
 * Detects that clocks which were ahead have been set back. While the clocks of the leader and of a
 * program are both ahead, a job runs for times that are really in the future. After the correction,
 * the job would otherwise stand still until those times have come.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type { Lease } from "../../layers/kv/KeyValueClient.ts"
import { monotonicMs } from "../../services/time/MonotonicClock.ts"

/** The smallest step back that counts. cron(8) also treats a step over 3 hours as a correction. */
const stepMsMin = 3 * 3_600_000

/**
 * The time for which both clocks must show the step back. A machine without a hardware clock can
 * boot with a time in the past, and trusting that at once would repeat runs.
 */
const certainMs = 600_000

export class CronClocks {
  /** The monotonic time since which both clocks have shown the step back. */
  #sinceMs: number | undefined

  /**
   * Returns the present time if the clocks were set back, and otherwise `undefined`. They count as
   * set back if `doneUntil`, the time up to which the job has run, has been far ahead of both this
   * machine's clock and the leader's for `certainMs`.
   */
  readonly setBack = Effect.fnUntraced({ self: this }, function*(this: CronClocks, doneUntil: number, lease: Lease) {
    const clock = yield* Clock.Clock
    const presentMs = yield* laterMs(lease)
    const isBack = isFuture(doneUntil, presentMs)
    this.#sinceMs = isBack ? this.#sinceMs ?? monotonicMs(clock) : undefined
    return this.#sinceMs !== undefined && monotonicMs(clock) - this.#sinceMs >= certainMs ? presentMs : undefined
  })
}

/**
 * The time on this machine's clock. It is rounded down, because stored times must be whole
 * milliseconds, and a test's clock may have fractions.
 */
export const ownTimeMs: Effect.Effect<number> = Effect.map(Clock.currentTimeMillis, Math.floor)

/** Returns the later one of two times: this machine's and the leader's. */
export const laterMs = (lease: Lease): Effect.Effect<number> => Effect.zipWith(ownTimeMs, lease.leaderTimeMs, Math.max)

/** Returns true if `doneUntil` is so far in the future that a clock must have been wrong. */
export const isFuture = (doneUntil: number, nowMs: number): boolean => doneUntil - nowMs > stepMsMin
