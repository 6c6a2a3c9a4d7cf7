/**
 * Visits keys in the order of their UTF-16 code units. The answers of `list` have this order.
 *
 * This order differs from the order of UTF-8 bytes only for characters beyond U+FFFF. In UTF-16,
 * they begin with surrogates, and so sort before U+E000 to U+FFFF. In UTF-8, they begin with 0xF0
 * or a higher byte, and so sort after U+E000 to U+FFFF, which begin with 0xEE or 0xEF.
 */
import * as ByteKeys from "./ByteKeys.ts"
import type { ByteKey } from "./ChangeLog.ts"
import type { ReadableKeys } from "./memory/KeyTable.ts"
import type { StoredValue } from "./StoredValue.ts"

type Found = readonly [key: ByteKey, stored: StoredValue]

const lateFrom = 0xee

/** The first byte of characters beyond U+FFFF. */
export const longCharacterFrom = 0xf0

/** Returns true if the key may contain a character beyond U+FFFF. */
export const hasLongCharacter = (key: ByteKey): boolean => {
  for (let i = 0; i < key.length; i++) if (key.charCodeAt(i) >= longCharacterFrom) return true
  return false
}

const indexOfSpecial = (key: ByteKey, from: number): number => {
  for (let i = from; i < key.length; i++) if (key.charCodeAt(i) >= lateFrom) return i
  return -1
}

const following = (prefix: ByteKey, byte: number): ByteKey => prefix + String.fromCharCode(byte)

/**
 * A range of keys, from `from` to `to`, that is still to be visited. Within the range, the two
 * orders can differ only because of bytes at position `start` or later.
 */
interface Part {
  readonly from: ByteKey
  readonly to: ByteKey
  readonly start: number
}

/** Returns the number of bytes with which both keys begin. */
const sharedBytes = (a: ByteKey, b: ByteKey): number => {
  let i = 0
  while (i < a.length && a.charCodeAt(i) === b.charCodeAt(i)) i++
  return i
}

/**
 * Splits the rest of a part, from `key` on, into smaller parts. Returns them in reverse order,
 * because the caller pushes them on a stack. `special` is the position of the first byte in `key`
 * (from `part.start` on) that is 0xEE or higher, where the two orders can differ. `last` is the
 * last key that shares the bytes before that position.
 */
const split = (part: Part, key: ByteKey, last: ByteKey, special: number): ReadonlyArray<Part> => {
  const prefix = key.slice(0, special)
  const end = prefix + ByteKeys.end
  const rest = { ...part, from: end }
  const shared = sharedBytes(key, last)
  // Skip the common prefix of the keys from `key` to `last` in one step, because a client may
  // choose keys with thousands of bytes of 0xEE or higher.
  if (shared > special) return [rest, { from: key, to: end, start: shared }]
  const long = following(prefix, longCharacterFrom)
  return [rest, { from: key, to: long, start: special + 1 }, { from: long, to: end, start: special + 1 }]
}

/**
 * Visits the keys from `from` to `to` in the order of text. Where that can differ from the order of
 * bytes, it splits the range, and visits the keys with characters beyond U+FFFF first.
 */
function* visit(keys: ReadableKeys, from: ByteKey, to: ByteKey, start: number): Generator<Found, void> {
  const parts: Array<Part> = [{ from, to, start }]
  for (let part = parts.pop(); part !== undefined; part = parts.pop()) {
    for (const found of keys.entries(part.from)) {
      const [key] = found
      if (key >= part.to) break
      const special = indexOfSpecial(key, part.start)
      const last = special === -1 ? undefined : keys.nextLowerKey(key.slice(0, special) + ByteKeys.end)
      if (last === undefined || last === key) {
        yield found
        continue
      }
      parts.push(...split(part, key, last, special))
      break
    }
  }
}

/** Visits the keys with this prefix that follow `after`, which has the prefix too. */
function* visitAfter(keys: ReadableKeys, prefix: ByteKey, after: ByteKey): Generator<Found, void> {
  yield* visit(keys, `${after}\0`, after + ByteKeys.end, after.length)
  for (let i = after.length - 1; i >= prefix.length; i--) {
    const start = after.slice(0, i)
    const byte = after.charCodeAt(i)
    const next = following(start, byte + 1)
    if (byte < lateFrom) yield* visit(keys, next, start + ByteKeys.end, i)
    else if (byte < longCharacterFrom) yield* visit(keys, next, following(start, longCharacterFrom), i + 1)
    else {
      yield* visit(keys, next, start + ByteKeys.end, i + 1)
      yield* visit(keys, following(start, lateFrom), following(start, longCharacterFrom), i + 1)
    }
  }
}

/** Visits all keys that start with `prefix`, in the order of text. */
export const inTextOrder = (keys: ReadableKeys, prefix: ByteKey, after?: ByteKey): Iterable<Found> =>
  after === undefined
    ? visit(keys, prefix, prefix + ByteKeys.end, prefix.length)
    : visitAfter(keys, prefix, after)
