/**
 * The order of the keys of a `SortedMap`. A machine's handlers iterate in this order, so servers
 * with different orders would compute different states from one log. The order must never change.
 */
import * as DateTime from "effect/DateTime"

/** A bound that sorts after every key. It is not a valid key itself. */
const top = Symbol()

const ranks = { none: -1, boolean: 0, number: 1, bigint: 2, date: 3, utc: 4, text: 5, tuple: 6, top: 7 } as const

const rankOf = (key: unknown): number => {
  switch (typeof key) {
    case "boolean":
      return ranks.boolean
    case "number":
      return Number.isNaN(key) ? ranks.none : ranks.number
    case "bigint":
      return ranks.bigint
    case "string":
      return ranks.text
    default:
      if (Array.isArray(key)) return ranks.tuple
      if (key instanceof Date) return Number.isNaN(key.getTime()) ? ranks.none : ranks.date
      if (key === top) return ranks.top
      return DateTime.isDateTime(key) && DateTime.isUtc(key) && !Number.isNaN(key.epochMilliseconds)
        ? ranks.utc
        : ranks.none
  }
}

export const isKey = (key: unknown): boolean => {
  if (!Array.isArray(key)) return rankOf(key) !== ranks.none
  // Unlike `every`, this sees the holes of an array.
  for (const part of key) if (!isKey(part)) return false
  return true
}

export const noKey = "a key of a SortedMap must be text, a number other than NaN, a bigint, a boolean, "
  + "a valid Date or DateTime.Utc, or a tuple of these"

export const checked = <K>(key: K): K => {
  if (isKey(key)) return key
  throw new TypeError(noKey)
}

const copyOf = (key: unknown): unknown =>
  typeof key !== "object" ? key : Array.isArray(key) ? key.map(copyOf) : key instanceof Date ? new Date(key) : key

/**
 * Checks and copies a key. Without the copy, a caller that later changes a `Date` or a tuple would
 * change the key inside the map.
 */
export const owned = <K>(key: K): K => copyOf(checked(key)) as K

const compareTuples = (a: ReadonlyArray<unknown>, b: ReadonlyArray<unknown>): number => {
  for (let i = 0; i < a.length && i < b.length; i++) {
    const order = compare(a[i], b[i])
    if (order !== 0) return order
  }
  return a.length - b.length
}

/**
 * Compares two keys. Each must have passed `checked`, or be a bound from `endOfTuple` or
 * `endOfText`.
 */
export const compare = (a: unknown, b: unknown): number => {
  if (typeof a === "number" && typeof b === "number") return a < b ? -1 : a > b ? 1 : 0
  if (typeof a === "string" && typeof b === "string") return a < b ? -1 : a === b ? 0 : 1
  if (Array.isArray(a) && Array.isArray(b)) return compareTuples(a, b)
  if (a instanceof Date && b instanceof Date) return a.getTime() - b.getTime()
  if (typeof a === "bigint" && typeof b === "bigint") return a < b ? -1 : a > b ? 1 : 0
  if (typeof a === "boolean" && typeof b === "boolean") return Number(a) - Number(b)
  if (DateTime.isDateTime(a) && DateTime.isDateTime(b)) return a.epochMilliseconds - b.epochMilliseconds
  return rankOf(a) - rankOf(b)
}

/** The first place at which two keys differ. */
interface Mismatch {
  /** The index of that place in each tuple around it, the outermost first. */
  readonly path: ReadonlyArray<number>
  /** True if the keys have different types there, and not only different values. */
  readonly isOfType: boolean
}

export const mismatchOf = (a: unknown, b: unknown): Mismatch => {
  if (!Array.isArray(a) || !Array.isArray(b)) return { path: [], isOfType: rankOf(a) !== rankOf(b) }
  const length = Math.min(a.length, b.length)
  let i = 0
  while (i < length && compare(a[i], b[i]) === 0) i++
  if (i === length) return { path: [i], isOfType: false }
  const { isOfType, path } = mismatchOf(a[i], b[i])
  return { path: [i, ...path], isOfType }
}

/** Returns a bound just above all tuples that begin with `parts`. */
export const endOfTuple = (parts: unknown): unknown => {
  if (Array.isArray(parts)) return [...parts, top]
  throw new TypeError("the prefix of a range must be text or the first parts of a tuple")
}

/** Returns the lowest key above all texts that begin with `prefix`. */
export const endOfText = (prefix: string): unknown => {
  let last = prefix.length - 1
  while (last >= 0 && prefix.charCodeAt(last) === 0xffff) last--
  // The empty tuple follows every text.
  return last < 0 ? [] : prefix.slice(0, last) + String.fromCharCode(prefix.charCodeAt(last) + 1)
}
