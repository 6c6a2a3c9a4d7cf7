/**
 * Lists of byte strings, or of numbers, encoded as one byte array.
 *
 * ```
 * strings = (length u32 · bytes) × as many as there are          (big-endian)
 * numbers = u48 × as many as there are
 * ```
 *
 * Batches in the client protocol use this encoding for speed: an array in Effect's Schema processes
 * each item several times.
 */
import { Buffer } from "node:buffer"
import { readU32, readU48 } from "./Bytes.ts"

/** Returns the size of the encoded list. */
export const encodedSize = (list: ReadonlyArray<Uint8Array>): number => {
  let size = 0
  for (const { length } of list) size += 4 + length
  return size
}

/** Writes one item, and returns the position after it. */
export const writeItem = (bytes: Buffer, at: number, item: Uint8Array): number => {
  bytes.writeUInt32BE(item.length, at)
  bytes.set(item, at + 4)
  return at + 4 + item.length
}

export const encode = (list: ReadonlyArray<Uint8Array>): Uint8Array => {
  const bytes = Buffer.allocUnsafe(encodedSize(list))
  let at = 0
  for (const item of list) at = writeItem(bytes, at, item)
  return bytes
}

/**
 * Decodes a list of byte strings, each of which is a view of `bytes`. Throws `RangeError` if
 * `bytes` is not a valid list or has more than `max` items.
 */
export const decode = (bytes: Uint8Array, max: number): Array<Uint8Array> => {
  const list: Array<Uint8Array> = []
  for (let at = 0; at < bytes.length;) {
    if (list.length === max) throw new RangeError(`the list has more than ${max} items, the maximum here`)
    const from = at + 4
    at = from + readU32(bytes, at)
    if (at > bytes.length) throw new RangeError(`item ${list.length + 1} ends after the end of the list`)
    list.push(bytes.subarray(from, at))
  }
  return list
}

export const encodeNumbers = (numbers: ReadonlyArray<number>): Uint8Array => {
  const bytes = Buffer.allocUnsafe(6 * numbers.length)
  for (let i = 0; i < numbers.length; i++) bytes.writeUIntBE(numbers[i] ?? 0, 6 * i, 6)
  return bytes
}

/** Returns the first `count` numbers. Throws `RangeError` if there are fewer. */
export const decodeNumbers = (bytes: Uint8Array, count: number): ReadonlyArray<number> => {
  const numbers: Array<number> = []
  for (let i = 0; i < count; i++) numbers.push(readU48(bytes, 6 * i))
  return numbers
}
