/**
 * Reads the time that leases need: it ignores changes of the wall clock, but counts the time that
 * the machine was suspended.
 */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import { bootTimeMs } from "./BootTime.ts"
import { monotonicMs } from "./MonotonicClock.ts"
import { baseOf } from "./WatchedClock.ts"

/** Effect's default clock, which reads the real time. Tests replace it with simulated ones. */
const machineClock = Context.get(Context.empty(), Clock.Clock)

/**
 * Returns the monotonic time of `clock` in milliseconds. For the real clock, this includes the time
 * in which the machine was suspended.
 */
export const bootMs = (clock: Clock.Clock): number => baseOf(clock) === machineClock ? bootTimeMs() : monotonicMs(clock)
