/**
 * A clock for times that several programs write and compare.
 *
 * Each program uses its own clock, but moves it forward if it reads a later time that another
 * program has written. If two clocks differ, a period that one program has begun can end early or
 * late for the other, by up to that difference. If one clock is far ahead, the other programs jump
 * to its time instead of waiting until their own clocks get there.
 */
import type * as Clock from "effect/Clock"
import { monotonicMs } from "../../services/time/MonotonicClock.ts"

export class SharedClock {
  readonly #clock: Clock.Clock
  /**
   * `#aheadMs` is the last time that moved this clock forward. `#readMs` is the monotonic time at
   * which that happened.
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
