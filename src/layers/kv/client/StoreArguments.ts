/**
 * Checks the arguments of ranges, transactions, watches and leases, because JavaScript programs
 * have no compiler to do it. Each function returns the problem, or `undefined`.
 */
import { key as textKey, options, shown, value, wholeNumber } from "../Arguments.ts"
import * as Limits from "../model/Limits.ts"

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

export const flags = (given: object, names: ReadonlyArray<string>): string | undefined =>
  options(given) ?? names.flatMap((name) => {
    const flag: unknown = Reflect.get(given, name)
    return flag === undefined || typeof flag === "boolean" ? [] : `${name} must be true or false, but is ${shown(flag)}`
  })[0]

const sorts: ReadonlySet<unknown> = new Set(["key", "value", "version", "createRevision", "revision", undefined])

const rangeNumbers = [
  "limit",
  "revision",
  "minRevision",
  "maxRevision",
  "minCreateRevision",
  "maxCreateRevision"
] as const

export const rangeOptions = (given: { readonly sortBy?: unknown; readonly after?: unknown }): string | undefined =>
  flags(given, ["keysOnly", "countOnly", "descending"])
    ?? rangeNumbers.flatMap((name) => wholeNumber(name, Reflect.get(given, name)) ?? [])[0]
    ?? (given.after === undefined ? undefined : byteKey(given.after))
    ?? (sorts.has(given.sortBy)
      ? undefined
      : `sortBy must be "key", "value", "version", "createRevision" or "revision", but is ${shown(given.sortBy)}`)
    ?? (given.after !== undefined && (given.sortBy ?? "key") !== "key"
      ? "after is only for ranges that are sorted by key"
      : undefined)

/** Accepts the id of a lease, or a lease. */
export const lease = (given: unknown): string | undefined => {
  const id: unknown = typeof given === "object" && given !== null ? Reflect.get(given, "id") : given
  return Number.isSafeInteger(id) && Number(id) >= 1
    ? undefined
    : `lease must be a lease or its id, a whole number from 1, but is ${shown(given)}`
}

export const putOptions = (given: { readonly lease?: unknown; readonly keepLease?: unknown }): string | undefined =>
  flags(given, ["keepLease", "previous"])
    ?? (given.lease === undefined ? undefined : lease(given.lease))
    ?? (given.lease !== undefined && given.keepLease === true ? "give either lease or keepLease, not both" : undefined)
