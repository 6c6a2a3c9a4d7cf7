/**
 * Checks the arguments of ranges, transactions, watches and leases, because JavaScript programs
 * have no compiler to do it. Each function returns the problem, or `undefined`.
 */
import * as Record from "effect/Record"
import * as KnownOptions from "../../../services/options/KnownOptions.ts"
import { listed } from "../../../services/text/Wording.ts"
import { key as textKey, options, shown, value, wholeNumber } from "../Arguments.ts"
import * as Limits from "../model/Limits.ts"
import { type Option, sortProperties } from "../model/OperationOptions.ts"

export { value, wholeNumber }

const bytesProblem = (bytes: Uint8Array): string | undefined => {
  if (bytes.length === 0) return "a key must not be empty"
  return bytes.length <= Limits.keyBytesMax ? undefined : `a key has at most ${Limits.keyBytesMax} bytes`
}

export const byteKey = (given: unknown): string | undefined => {
  if (given instanceof Uint8Array) return bytesProblem(given)
  return typeof given === "string" ? textKey(given) : `key must be a string or a Uint8Array, but is ${shown(given)}`
}

/** Returns the problem with the start or the end of a range, which may be empty. */
const limit = (given: unknown): string | undefined =>
  given === "" || (given instanceof Uint8Array && given.length === 0) ? undefined : byteKey(given)

const rangeForms = "a prefix, { prefix }, { key } or { from, to }"

const parts = (given: object): string | undefined => {
  const names = Object.keys(given).toSorted().join()
  if (names === "prefix") return limit(Reflect.get(given, "prefix"))
  if (names === "key") return byteKey(Reflect.get(given, "key"))
  if (names !== "from" && names !== "from,to") return `a range is ${rangeForms}, but this has the fields ${names}`
  const to: unknown = Reflect.get(given, "to")
  return limit(Reflect.get(given, "from")) ?? (to === undefined ? undefined : byteKey(to))
}

export const range = (given: unknown): string | undefined => {
  if (typeof given === "string") return limit(given)
  return typeof given === "object" && given !== null && !(given instanceof Uint8Array)
    ? parts(given)
    : `a range is ${rangeForms}, but this is ${shown(given)}`
}

/** Accepts a key, or a range in the form of an object. */
export const keyOrRange = (given: unknown): string | undefined =>
  typeof given === "object" && given !== null && !(given instanceof Uint8Array) ? range(given) : byteKey(given)

const flag = (given: unknown, name: string): string | undefined =>
  typeof given === "boolean" ? undefined : `${name} must be true or false, but is ${shown(given)}`

export const flags = (given: object, names: ReadonlyArray<string>): string | undefined =>
  options(given) ?? names.flatMap((name) => optionProblem(given, name, "flag") ?? [])[0]

/** Accepts the id of a lease, or a lease. */
export const lease = (given: unknown): string | undefined => {
  const id: unknown = typeof given === "object" && given !== null ? Reflect.get(given, "id") : given
  return Number.isSafeInteger(id) && Number(id) >= 1
    ? undefined
    : `lease must be a lease or its id, a whole number from 1, but is ${shown(given)}`
}

const sorts = sortProperties.map((name) => `"${name}"`)

const checks: Readonly<Record<Option["type"], (given: unknown, name: string) => string | undefined>> = {
  number: (given, name) => wholeNumber(name, given),
  flag,
  key: byteKey,
  sort: (given, name) =>
    sortProperties.some((property) => property === given)
      ? undefined
      : `${name} must be ${listed(sorts, "or")}, but is ${shown(given)}`,
  lease
}

const optionProblem = (given: object, name: string, type: Option["type"]): string | undefined => {
  const option: unknown = Reflect.get(given, name)
  return option === undefined ? undefined : checks[type](option, name)
}

/** The default for an omitted `options` argument. The checks that `checkOf` builds skip it. */
export const noOptions: Readonly<Record<never, never>> = Object.freeze({})

/**
 * Builds a function that checks an options object against `table`. `what` names the operation in
 * its messages, such as "a range".
 */
export const checkOf = <O extends object>(
  table: Readonly<Record<keyof O & string, Pick<Option, "type">>>,
  what: string
) => {
  const entries = Record.toEntries(table)
  const names = Record.map(table, () => true as const)
  return (given: O): string | undefined =>
    given === noOptions ? undefined : options(given)
      ?? entries.flatMap(([name, { type }]) => optionProblem(given, name, type) ?? [])[0]
      ?? KnownOptions.problem<object>(given, names, what)
}
