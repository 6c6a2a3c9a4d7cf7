/**
 * A clock for times that several programs write and compare.
 *
 * Each program uses its own clock, but never an earlier time than one that it has read. So if
 * clocks differ, a period that another program has begun ends up to the difference earlier or
 * later. If a clock is far ahead, the others follow it instead of waiting until theirs get there.
 */
import type * as Clock from "effect/Clock"
import { monotonicMs } from "../../services/time/MonotonicClock.ts"

export class SharedClock {
  readonly #clock: Clock.Clock
  /**
   * The latest time read from another program that was ahead of this clock, and the monotonic time
   * at which it was read.
   */
  #aheadMs = -Infinity
  #readMs = 0

  constructor(clock: Clock.Clock) {
    this.#clock = clock
  }

  get nowMs(): number {
    const sinceMs = monotonicMs(this.#clock) - this.#readMs
    return Math.max(this.#clock.currentTimeMillisUnsafe(), Math.floor(this.#aheadMs + sinceMs))
  }

  /** Advances this clock to a time that another program has written, if that time is later. */
  observe(ms: number): void {
    if (ms <= this.nowMs) return
    this.#aheadMs = ms
    this.#readMs = monotonicMs(this.#clock)
  }
}
