/**
 * Runs periodic work at common moments. For an idle process, waking up costs more than most checks.
 * So all of them run at multiples of their intervals on the monotonic clock, and share a wake-up.
 * Choose an interval of half a second, or of whole seconds.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import { monotonicMs } from "./MonotonicClock.ts"

/** Node's timers may fire this many milliseconds early, which must not run the work twice. */
const earlyMsMax = 2

/** Returns the milliseconds until the next multiple of `intervalMs`. */
export const untilNextMs = (intervalMs: number, nowMs: number): number =>
  Math.ceil(intervalMs + earlyMsMax - (nowMs + earlyMsMax) % intervalMs)

/** Runs `work` at each multiple of `intervalMs`, beginning with the next one. */
export const every = (intervalMs: number, work: Effect.Effect<unknown>): Effect.Effect<never> =>
  Clock.clockWith((clock) => {
    const pause = Effect.suspend(() => Effect.sleep(untilNextMs(intervalMs, monotonicMs(clock))))
    return Effect.forever(Effect.andThen(pause, work), { disableYield: true })
  })
