/** Finds the checks and transformations of a schema that depend on a clock or random numbers. */
import * as Result from "effect/Result"
import type * as Schema from "effect/Schema"
import { describe } from "../encoding/SchemaLayout.ts"
import type { Codec } from "../encoding/ValueCodec.ts"
import { AmbientValues, type Elsewhere, type Reading } from "./AmbientValues.ts"

export const cure = "Schemas must be pure, because each server decodes a value again, also after a restart. "
  + "Move the rule into the handler, which gets timeMs"

/**
 * Returns true if a schema has a transformation or a custom check. Effect's built-in checks, such
 * as `isInt`, don't count.
 */
export const hasOwnCode = (schema: Schema.Constraint | undefined): boolean =>
  schema !== undefined && describe(schema).checks.some((check) => !check.startsWith("is"))

/**
 * An offset that moves the clock beyond the year 9999, because programs may use that year for a
 * date that never comes.
 */
const farMs = Date.UTC(12_000, 4, 2, 8, 20, 20, 333)

const extremes: ReadonlyArray<Elsewhere> = [
  { aheadMs: farMs, firstRandom: 0 },
  { aheadMs: -farMs, firstRandom: 1 - 2 ** -40 }
]

const callOf = ({ place, source }: Reading): string => `${source}()${place === undefined ? "" : ` at ${place}`}`

/**
 * Runs `work` with the real clock, and again with extreme times and random numbers. If its result
 * changes, returns the names of the clocks and random functions that it called. Only tests use
 * this.
 */
export const findDependence = (work: () => string): string | undefined => {
  const under = (ambient: AmbientValues): string | undefined =>
    Result.getOrUndefined(ambient.during(() => Result.try(work)))
  const ambient = new AmbientValues()
  const here = under(ambient)
  if (ambient.readings.size === 0 || extremes.every((one) => under(new AmbientValues(one)) === here)) return undefined
  return [...ambient.readings.values()].map(callOf).join(" and ")
}

/**
 * If the schema refuses these bytes and reads a clock while it does so, returns the name of the
 * clock function, such as `Date.now()`, and where it was called. Such a schema may have accepted
 * the same command earlier, when the command was appended to the log.
 */
export const findRefusingClock = ({ decode }: Codec<unknown>, bytes: Uint8Array): string | undefined => {
  // Decode a copy, because a transformation may change the bytes, and they belong to the log.
  const isRefused = (): boolean => Result.isFailure(Result.try(() => decode(new Uint8Array(bytes))))
  if (!isRefused()) return undefined
  const ambient = new AmbientValues()
  ambient.during(isRefused)
  const clock = [...ambient.readings.values()].find(({ kind }) => kind === "clock")
  return clock && callOf(clock)
}
