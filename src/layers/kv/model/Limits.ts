/** The limits of keys, values, lists and revisions. They apply to all requests. */
import * as Schema from "effect/Schema"

/**
 * A revision: the log index of a write, from 1. 0 means that nothing was ever written. As a
 * condition, 0 means that the key must not exist.
 */
export const Revision = Schema.Int.check(Schema.isGreaterThanOrEqualTo(0))

/** The maximum length of a key, in bytes of UTF-8. */
export const keyBytesMax = 4096

/**
 * The largest value that any server accepts, in bytes, even if its own limit is set higher.
 *
 * The state machines apply this limit, so it must be the same on every server.
 */
export const valueBytesMax = 8 << 20

/** A server's default limit on values, in bytes. */
export const valueBytesMaxDefault = 1 << 20

/** The maximum number of items in a list. */
export const listLimitMax = 1000

/** The maximum number of items in a list if the query gives none. */
export const listLimitDefault = 100

/**
 * The maximum size of a list's keys and values, in bytes. A single larger item is still returned.
 */
export const listBytesMax = 4 << 20

/**
 * The limit on the size of a transaction. It applies separately to the number of comparisons, of
 * operations in `then`, and of operations in `else`. The contents of nested transactions count too.
 */
export const operationsMax = 128

const utf8Bytes = (text: string): number => {
  if (text.length > keyBytesMax) return text.length
  return new TextEncoder().encode(text).length
}

/** Returns why `key` is invalid, or `undefined` if it is valid. */
export const keyProblem = (key: string): string | undefined => {
  if (key.length === 0) return "a key must not be empty"
  if (!key.isWellFormed()) return "a key must be valid Unicode"
  // UTF-8 needs one to three bytes for each UTF-16 code unit. So the key must be encoded only if
  // its length is between a third of the limit and the limit.
  if (key.length * 3 <= keyBytesMax || utf8Bytes(key) <= keyBytesMax) return undefined
  return `a key has at most ${keyBytesMax} bytes of UTF-8`
}

/** Returns why `value` exceeds `limitBytes`, or `undefined` if it does not. */
export const valueProblem = (value: Uint8Array, limitBytes: number = valueBytesMax): string | undefined =>
  value.length <= limitBytes ? undefined : `a value has at most ${limitBytes} bytes, and this one has ${value.length}`

/** The most key-value conditions and operations in one SQL transaction, from feature level 4 on. */
export const partOperationsMax = 10_000

export const tooManyParts =
  `a transaction of a database has at most ${partOperationsMax} conditions and operations of the store, and a job counts as 6; split it`
