/**
 * Reads the time that leases need: it ignores changes of the wall clock, but counts the time that
 * the machine was suspended.
 */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import { bootTimeMs } from "./BootTime.ts"
import { monotonicMs } from "./MonotonicClock.ts"
import { baseOf } from "./WatchedClock.ts"

/** The clock of programs that provide no other one. */
const machineClock = Context.get(Context.empty(), Clock.Clock)

/** Returns the monotonic time in milliseconds. On the machine's clock, suspension counts. */
export const bootMs = (clock: Clock.Clock): number => baseOf(clock) === machineClock ? bootTimeMs() : monotonicMs(clock)
