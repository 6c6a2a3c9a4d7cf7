/**
 * Checks the arguments of the key-value clients, because JavaScript programs have no compiler to do
 * it.
 */
import * as Durations from "../../services/options/Durations.ts"
import * as KnownOptions from "../../services/options/KnownOptions.ts"
import type { Consistency } from "../../services/options/Reads.ts"
import * as Limits from "./model/Limits.ts"

/**
 * The condition under which a write is applied.
 *
 * **Details**
 *
 * With `ifRevision` the write is applied only if the key has this revision. 0 means that the key
 * must not exist.
 *
 * @category options
 * @since 0.1.0
 */
export interface Condition {
  readonly ifRevision?: number
}

/**
 * The consistency of a read.
 *
 * **Details**
 *
 * `stale` reads from any server immediately, and the answer may be old. With `minIndex`, such as
 * the revision of a write, the server must have applied the log up to that index. `minIndex` is
 * only for stale reads.
 *
 * @category options
 * @since 0.1.0
 */
export interface Reading {
  readonly consistency?: Consistency | "stale"
  readonly minIndex?: number
}

/** Formats a value and its type for an error message. */
export const shown = (value: unknown): string => {
  if (value === undefined || value === null) return String(value)
  if (typeof value === "string") return `the string ${JSON.stringify(value.slice(0, 60))}`
  if (typeof value === "object") return `an object of type ${value.constructor?.name ?? "Object"}`
  return typeof value === "function" ? "a function" : `the ${typeof value} ${String(value)}`
}

const text = (name: string, value: unknown): string | undefined =>
  typeof value === "string" ? undefined : `${name} must be a string, but is ${shown(value)}`

export const key = (value: unknown): string | undefined =>
  typeof value === "string" ? Limits.keyProblem(value) : text("key", value)

export const value = (given: unknown, name: string = "value"): string | undefined => {
  if (given instanceof Uint8Array) return Limits.valueProblem(given)
  if (typeof given !== "string") {
    return `${name} must be a string or a Uint8Array, but is ${shown(given)}; for other values use JSON.stringify`
  }
  return given.isWellFormed()
    ? undefined
    : `${name} has half of a surrogate pair, which is not valid Unicode: use toWellFormed(), or cut text between whole characters`
}

export const wholeNumber = (name: string, given: unknown): string | undefined =>
  given === undefined || (Number.isSafeInteger(given) && Number(given) >= 0)
    ? undefined
    : `${name} must be a whole number from 0, but is ${shown(given)}`

export const toMs: (given: unknown) => number = Durations.toMs

export const duration = (name: string, given: unknown, example: string): string | undefined =>
  given === undefined || toMs(given) >= 0
    ? undefined
    : `${name} must be a duration, such as "${example}", but is ${shown(given)}`

/**
 * Checks the `limit` of a list. Any whole number passes, because the store clamps it to the allowed
 * range.
 */
const limit = (given: unknown): string | undefined =>
  given === undefined || Number.isSafeInteger(given)
    ? undefined
    : `limit must be a whole number from 1 to ${Limits.listLimitMax}, but is ${shown(given)}`

export const options = (given: unknown): string | undefined =>
  typeof given === "object" && given !== null ? undefined : `the options must be an object, but are ${shown(given)}`

/**
 * Refuses only `null` as options, and lets other non-objects pass. Use it for functions that may
 * get a non-object by accident. For example, `keys.map(f)` passes the index as `f`'s options.
 */
export const optionsNotNull = (given: unknown): string | undefined => given === null ? options(given) : undefined

/** The options of a write that depends on a condition. */
export const conditionNames: KnownOptions.Names<Condition> = { ifRevision: true }

export const condition = (given: Condition): string | undefined =>
  options(given) ?? wholeNumber("ifRevision", given.ifRevision)

/** The options of a read. */
export const readingNames: KnownOptions.Names<Reading> = { consistency: true, minIndex: true }

const consistencies: ReadonlySet<unknown> = new Set(["linearizable", "lease", "follower", "stale", undefined])

export const reading = (given: Reading): string | undefined =>
  options(given)
    ?? (consistencies.has(given.consistency)
      ? undefined
      : `consistency must be "linearizable", "lease", "follower" or "stale", but is ${shown(given.consistency)}`)
    ?? wholeNumber("minIndex", given.minIndex)
    ?? (given.minIndex === undefined || given.consistency === "stale" ? undefined : "minIndex is only for stale reads")

export const listing = (
  prefix: unknown,
  given: Reading & { readonly limit?: number; readonly after?: string }
): string | undefined =>
  text("prefix", prefix) ?? reading(given)
    ?? KnownOptions.problem(given, { ...readingNames, limit: true, after: true }, "list") ?? limit(given.limit)
    ?? (given.after === undefined ? undefined : text("after", given.after))
