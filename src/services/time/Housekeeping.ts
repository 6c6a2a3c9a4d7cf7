/**
 * Runs periodic tasks at the same moments, so that an idle process wakes up less often. Waking up
 * costs more than most of these tasks. So each task runs at the multiples of its interval on the
 * monotonic clock, where it shares a wake-up with the others. Choose an interval of half a second,
 * or of whole seconds.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import { monotonicMs } from "./MonotonicClock.ts"

/**
 * Node's timers may fire this many milliseconds early. So if the next multiple of the interval is
 * at most this far away, `untilNextMs` skips it: the task has just run for that multiple.
 */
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
