/** Durations on the command line: a number with its unit, such as `30s`. */
import * as Effect from "effect/Effect"
import * as Durations from "../../services/options/Durations.ts"
import { type CommandFailed, usageError } from "../ExitCodes.ts"

/**
 * Parses a duration into milliseconds, and fails if it is below `msMin`. Every number except 0
 * needs a unit. `name` is the name of the argument in error messages.
 */
export const parseMs = (name: string, text: string, msMin: 0 | 1 = 1): Effect.Effect<number, CommandFailed> => {
  const ms = Number(text.trim() || NaN) === 0 ? 0 : Math.round(Durations.toMs(text))
  if (ms >= msMin && Number.isFinite(ms)) return Effect.succeed(ms)
  const problem = /^\d+$/.test(text) && Number(text) > 0
    ? `the unit is missing; did you mean ${text}s?`
    : `expected a duration${msMin === 0 ? "" : " above 0"} in ms, s, min, h or d, such as 30s, 5min or "2 hours"`
  return Effect.fail(usageError(`${name} ${text}: ${problem}`))
}
