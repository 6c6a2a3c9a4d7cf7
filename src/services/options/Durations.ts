/**
 * Parses durations, so that a program's options and the command line's flags accept the same texts.
 */
import * as Duration from "effect/Duration"
import type * as KnownOptions from "./KnownOptions.ts"

/** Maps the spellings of units that Effect doesn't accept to those that it does. */
const aliases = {
  ms: "millis",
  millisecond: "millis",
  milliseconds: "millis",
  s: "seconds",
  sec: "seconds",
  m: "minutes",
  min: "minutes",
  h: "hours",
  d: "days"
} as const satisfies Record<string, Duration.Unit>

type Unit = Duration.Unit | keyof typeof aliases

/**
 * A duration: text such as "30s", "10min", "1h" or "10 minutes", a number of milliseconds, or any
 * other duration of Effect.
 */
export type Input = Duration.Input | `${number}${Unit}` | `${number} ${Unit}`

const fields: KnownOptions.Names<Duration.DurationObject> = {
  weeks: true,
  days: true,
  hours: true,
  minutes: true,
  seconds: true,
  milliseconds: true,
  microseconds: true,
  nanoseconds: true
}

/**
 * Returns true for an object such as `{ minutes: 5 }`. It uses `in` to find the fields, because
 * those of a `Temporal.Duration` are inherited.
 */
const isDurationObject = (given: object): boolean =>
  Object.keys(fields).some((name) => name in given) && Object.keys(given).every((name) => name in fields)

/** Rewrites "10min" as "10 minutes". */
const spelledOut = (text: string): string => {
  const [, amount, unit] = /^(\d+(?:\.\d+)?)\s*([a-z]+)$/.exec(text.trim()) ?? []
  if (unit === undefined) return text
  return `${amount} ${Object.hasOwn(aliases, unit) ? aliases[unit as keyof typeof aliases] : unit}`
}

/**
 * Returns a duration in milliseconds, and `NaN` for any other value. It has its own checks because
 * Effect reads some invalid values as 0: `NaN`, an object with a `NaN` field, and an object without
 * any known field, such as a `Date`.
 */
export const toMs = (given: unknown): number => {
  const isObject = typeof given === "object" && given !== null
  const parts: ReadonlyArray<unknown> = isObject ? Object.values(given) : [given]
  if (parts.some(Number.isNaN)) return Number.NaN
  if (isObject && !Array.isArray(given) && !Duration.isDuration(given) && !isDurationObject(given)) return Number.NaN
  try {
    const input = typeof given === "string" ? spelledOut(given) : given
    return Duration.toMillis(Duration.fromInputUnsafe(input as Duration.Input))
  } catch {
    return Number.NaN
  }
}

/**
 * The value of an option such as `deadlineMs`: milliseconds, a `Duration`, or text such as "30s".
 * It excludes bigints and pairs, because Effect would not read them as milliseconds.
 */
export type Ms = Exclude<Input, bigint | readonly [number, number]>

/**
 * Converts a duration to whole milliseconds. Returns any other value unchanged, so that the
 * caller's own checks can report it.
 */
export const normalized = <A>(value: A): Exclude<A, Ms> | number => {
  const hasUnit = typeof value === "string" || (typeof value === "object" && !Array.isArray(value))
  const ms = hasUnit ? Math.ceil(toMs(value)) : Number.NaN
  return Number.isNaN(ms) ? value as Exclude<A, Ms> : ms
}

type TimeName = `${string}Ms${"" | "Min" | "Max"}`

export const isTimeName = (name: string): boolean => /Ms(?:Min|Max)?$/.test(name)

/**
 * The options `O`, where each numeric option in milliseconds also accepts a duration like "30s".
 */
export type WithUnits<O> = {
  readonly [K in keyof O]: K extends TimeName ? (number extends O[K] ? O[K] | Ms : O[K]) : O[K]
}

/** Applies `normalized` to each option whose name ends in `Ms`, `MsMin` or `MsMax`. */
export const allNormalized = <O extends object>(options: WithUnits<O>): O => {
  const changed = Object.entries(options)
    .filter(([name, value]) => isTimeName(name) && typeof value !== "number")
    .map(([name, value]) => [name, normalized(value)])
  // Return the original if nothing changes, because a copy would lose the getters of a class.
  return changed.length === 0 ? options as O : { ...options, ...Object.fromEntries(changed) }
}
