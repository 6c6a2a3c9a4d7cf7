/**
 * A *watched* clock wraps another clock, and passes each sleep to a callback first. The callback
 * can delay or shorten the sleep. Jobs with steps use this to control the timers of their handlers.
 */
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"

const base = Symbol.for("titan/WatchedClock/base")

type Watched = Clock.Clock & { readonly [base]?: Clock.Clock }

/** Returns the clock behind a watched one, and any other clock as it is. */
export const baseOf = (clock: Watched): Clock.Clock => clock[base] ?? clock

/**
 * Runs an effect on the clock behind a watched one. Use it for timers that must fire on time, such
 * as those that guard a lease.
 */
export const unwatched = <A, E, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> =>
  Clock.clockWith((clock) =>
    baseOf(clock) !== clock ? Effect.provideService(effect, Clock.Clock, baseOf(clock)) : effect
  )

/**
 * Returns a clock whose sleeps go through `watch`. That function gets the milliseconds to wait, and
 * returns how many of them are left for the underlying clock.
 */
export const make = (clock: Clock.Clock, watch: (ms: number) => Effect.Effect<number>): Watched => ({
  // Copy all members, because a `TestClock` has more than an ordinary clock.
  ...clock,
  [base]: clock,
  currentTimeMillis: clock.currentTimeMillis,
  currentTimeNanos: clock.currentTimeNanos,
  monotonicTimeNanos: clock.monotonicTimeNanos,
  currentTimeMillisUnsafe: () => clock.currentTimeMillisUnsafe(),
  currentTimeNanosUnsafe: () => clock.currentTimeNanosUnsafe(),
  monotonicTimeNanosUnsafe: () => clock.monotonicTimeNanosUnsafe(),
  sleep: (duration) => {
    const ms = Math.max(0, Duration.toMillis(duration))
    if (ms === Infinity) return clock.sleep(duration)
    return Effect.flatMap(watch(ms), (leftMs) => leftMs > 0 ? clock.sleep(Duration.millis(leftMs)) : Effect.void)
  }
})
