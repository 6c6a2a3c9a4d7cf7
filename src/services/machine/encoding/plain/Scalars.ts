/**
 * Writes and reads the numbers, lengths and text of SchemaBinary, for the generated code.
 *
 * A function that writes returns the end of its bytes, or -1 to decline. Bytes beyond the array are
 * dropped silently, so the caller must compare the last end with the array's length.
 */
import * as ShortBytes from "../../../../support/ShortBytes.ts"
import { evaluate, joined, js } from "./Source.ts"

/** Writes groups of seven bits, the lowest first. */
export const writeVarint = (bytes: Uint8Array, start: number, number: number): number => {
  let at = start
  let rest = number
  for (; rest >= 2 ** 30; rest = Math.floor(rest / 0x80)) bytes[at++] = rest & 0x7f | 0x80
  for (rest |= 0; rest >= 0x80; rest >>= 7) bytes[at++] = rest & 0x7f | 0x80
  bytes[at] = rest
  return at + 1
}

/** Returns -1 if the varint ends with a needless zero byte, or has more than seven bytes. */
export const readVarint = (bytes: Uint8Array, at: number): number => {
  let number = 0
  for (let i = 0, scale = 1; i < 7; i++, scale *= 0x80) {
    const byte = bytes[at + i] as number
    number += (byte & 0x7f) * scale
    if (byte < 0x80) return byte === 0 && i > 0 ? -1 : number
  }
  return -1
}

export const varintEnd = (bytes: Uint8Array, start: number): number => {
  let at = start
  while ((bytes[at] as number) >= 0x80) at++
  return at + 1
}

/** Encodes a signed integer as an unsigned one, whose lowest bit is the sign. */
export const toSigned = (number: number): number => number < 0 ? 1 - 2 * number : 2 * number
export const fromSigned = (code: number): number => (code & 1) === 0 ? code / 2 : -((code - 1) / 2)

/** Writes `code` into the free byte at `place`, and moves the rest if it needs more bytes. */
export const writeLength = (bytes: Uint8Array, place: number, end: number, code: number): number => {
  const extra = code < 0x80 ? 0 : Math.floor((31 - Math.clz32(code)) / 7)
  if (extra > 0) bytes.copyWithin(place + 1 + extra, place + 1, end)
  writeVarint(bytes, place, code)
  return end + extra
}

export const writeInt32 = (bytes: Uint8Array, at: number, number: number): number => {
  for (let i = 0; i < 4; i++) bytes[at + i] = number >> 8 * i
  return at + 4
}

export const readInt32 = (bytes: Uint8Array, at: number): number =>
  (bytes[at] as number) | (bytes[at + 1] as number) << 8 | (bytes[at + 2] as number) << 16
  | (bytes[at + 3] as number) << 24

const float = new DataView(new ArrayBuffer(8))

export const writeFloat = (bytes: Uint8Array, at: number, number: number): number => {
  float.setFloat64(0, number, true)
  for (let i = 0; i < 8; i++) bytes[at + i] = float.getUint8(i)
  return at + 8
}

export const readFloat = (bytes: Uint8Array, at: number): number => {
  for (let i = 0; i < 8; i++) float.setUint8(i, bytes[at + i] as number)
  return float.getFloat64(0, true)
}

const powersOfTen = [1, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8]

export const powerOfTen = (places: number): number => powersOfTen[places] ?? NaN

/** Returns the decimal places of a number, or -1 if it has too many digits. */
export const placesOf = (value: number): number => {
  for (let places = 0; places < powersOfTen.length; places++) {
    const digits = Math.round(value * powerOfTen(places))
    if (Math.abs(digits) < 2 ** 41 && digits / powerOfTen(places) === value) return places
  }
  return -1
}

/** Returns true for the integers that are written as varints. */
export const isShortInteger = (value: unknown): boolean =>
  Number.isInteger(value) && Math.abs(value as number) < 2 ** 48 && !Object.is(value, -0)

const isFraction = (value: number): boolean => Number.isFinite(value) && !Number.isInteger(value)

/**
 * `isBare` is true if the schema has no checks. An integer beyond 48 bits is then written as a
 * float. With checks, Effect may choose other bytes for such an integer, so it is declined.
 */
const mayBeFloat = (value: number, isBare: boolean): boolean =>
  isFraction(value) || (isBare && Number.isInteger(value) && Math.abs(value) >= 2 ** 48)

/** Writes a number that is no short integer. Only a float takes eight bytes. */
export const writeFraction = (bytes: Uint8Array, start: number, value: number, isBare: boolean): number => {
  if (!mayBeFloat(value, isBare)) return -1
  const places = placesOf(value)
  if (places === -1) return writeFloat(bytes, start, value)
  const at = writeVarint(bytes, start, toSigned(Math.round(value * powerOfTen(places))))
  bytes[at] = places
  return at + 1
}

/** Reads a number whose length tells its form. Returns `undefined` to decline. */
export const readNumber = (bytes: Uint8Array, at: number, end: number, isBare: boolean): number | undefined => {
  if (end - at === 8) {
    const value = readFloat(bytes, at)
    return mayBeFloat(value, isBare) ? value : undefined
  }
  const code = readVarint(bytes, at)
  const rest = end - varintEnd(bytes, at)
  if (code < 0) return undefined
  if (rest === 0) return fromSigned(code)
  const value = fromSigned(code) / powerOfTen(bytes[end - 1] as number)
  return rest === 1 && isFraction(value) ? value : undefined
}

/** Returns true for the milliseconds that a `Date` can hold. */
const isTime = (ms: number): boolean => Number.isInteger(ms) && Math.abs(ms) <= 8.64e15

export const writeTime = (bytes: Uint8Array, at: number, ms: number): number =>
  isTime(ms) ? writeInt32(bytes, writeInt32(bytes, at, ms), Math.floor(ms / 2 ** 32)) : -1

export const readTime = (bytes: Uint8Array, at: number): number | undefined => {
  const ms = (readInt32(bytes, at) >>> 0) + readInt32(bytes, at + 4) * 2 ** 32
  return isTime(ms) ? ms : undefined
}

const encoder = new TextEncoder()
const decoder = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true })

/** Declines text that is not valid Unicode. */
export const writeText = (bytes: Uint8Array, at: number, text: string): number => {
  const { length } = text
  if (at + length > bytes.length) return -1
  if (length <= ShortBytes.lengthMax) {
    let i = 0
    for (let code = 0; i < length && (code = text.charCodeAt(i)) < 0x80; i++) bytes[at + i] = code
    if (i === length) return at + length
  }
  const { read, written } = encoder.encodeInto(text, bytes.subarray(at))
  return read === length && text.isWellFormed() ? at + written : -1
}

type AsciiReader = (bytes: Uint8Array, at: number) => string

/** One function for each length, because a call with a fixed number of arguments is the fastest. */
const asciiReaders: Array<AsciiReader | undefined> = Array.from({ length: ShortBytes.lengthMax + 1 })

const asciiReader = (length: number): AsciiReader => {
  const codes = Array.from({ length }, (_, i) => js`bytes[at + ${i}]`)
  return evaluate(js`(bytes, at) => String.fromCharCode(${joined(codes, ", ")})`)
}

/** Throws for invalid UTF-8. */
export const readText = (bytes: Uint8Array, at: number, end: number): string => {
  const length = end - at
  if (length <= ShortBytes.lengthMax) {
    let bits = 0
    for (let i = at; i < end; i++) bits |= bytes[i] as number
    if (bits < 0x80) return (asciiReaders[length] ??= asciiReader(length))(bytes, at)
  }
  return decoder.decode(bytes.subarray(at, end))
}
