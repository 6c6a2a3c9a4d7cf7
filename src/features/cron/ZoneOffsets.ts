/// <reference lib="esnext.temporal" />
/** Finds the moments at which the clocks of a time zone change, as when summer time begins. */
import * as DateTime from "effect/DateTime"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as TemporalSupport from "../../support/TemporalSupport.ts"

/** A span of time with a constant offset from UTC. `toMs` is exclusive, and may be infinite. */
export interface Stretch {
  readonly fromMs: number
  readonly toMs: number
  /** Local time minus UTC. */
  readonly offsetMs: number
}

/** Returns the stretch of a time zone from `fromMs` up to the next change of its clocks. */
export type ZoneOffsets = (fromMs: number) => Stretch

const fixed = (offsetMs: number): ZoneOffsets => (fromMs) => ({ fromMs, toMs: Infinity, offsetMs })

export const utc: ZoneOffsets = fixed(0)

const changing = (id: string): ZoneOffsets => (fromMs) => {
  const time = Temporal.Instant.fromEpochMilliseconds(fromMs).toZonedDateTimeISO(id)
  const toMs = time.getTimeZoneTransition("next")?.epochMilliseconds ?? Infinity
  return { fromMs, toMs, offsetMs: time.offsetNanoseconds / 1e6 }
}

const find = (name: string): ZoneOffsets | undefined => {
  const zone = Option.getOrUndefined(DateTime.zoneFromString(name))
  if (zone === undefined) return undefined
  if (DateTime.isTimeZoneOffset(zone)) return fixed(zone.offset)
  // `Intl` knows aliases that Temporal refuses, such as "PST", so let it resolve the name.
  const { timeZone } = new Intl.DateTimeFormat("en-US", { timeZone: zone.id }).resolvedOptions()
  if (timeZone === "UTC") return utc
  const problem = TemporalSupport.problem()
  if (problem !== undefined) throw new Error(problem)
  const instant = Temporal.Instant.fromEpochMilliseconds(0)
  return Result.getOrUndefined(Result.try(() => changing(instant.toZonedDateTimeISO(timeZone).timeZoneId)))
}

/** The zones by name. All schedules share them, because `Intl` is slow to resolve a name. */
const known = new Map<string, ZoneOffsets>()

/** Returns the offsets of a time zone by its name, or `undefined` if there is no such zone. */
export const named = (name: string): ZoneOffsets | undefined => {
  const offsets = known.get(name) ?? find(name)
  if (offsets !== undefined) known.set(name, offsets)
  return offsets
}
