/**
 * Encodes the part of DER (ITU-T X.690) that certificates need. Each value is its tag, the length
 * of its content, and the content.
 */
import { Buffer } from "node:buffer"

const encodeLength = (bytes: number): Uint8Array =>
  bytes < 0x80
    ? Uint8Array.of(bytes)
    : bytes < 0x100
    ? Uint8Array.of(0x81, bytes)
    : Uint8Array.of(0x82, bytes >> 8, bytes & 0xff)

const value = (tag: number, ...parts: ReadonlyArray<Uint8Array>): Uint8Array => {
  const content = Buffer.concat(parts)
  return Buffer.concat([Uint8Array.of(tag), encodeLength(content.length), content])
}

export const sequence = (...parts: ReadonlyArray<Uint8Array>): Uint8Array => value(0x30, ...parts)

export const set = (...parts: ReadonlyArray<Uint8Array>): Uint8Array => value(0x31, ...parts)

/** Encodes the big-endian bytes of a non-negative number, whose first bit must be 0. */
export const integer = (...bytes: ReadonlyArray<number>): Uint8Array => value(0x02, Uint8Array.from(bytes))

export const yes: Uint8Array = value(0x01, Uint8Array.of(0xff))

/** `unused` is the number of padding bits at the end. */
export const bitString = (bytes: Uint8Array, unused = 0): Uint8Array => value(0x03, Uint8Array.of(unused), bytes)

export const octetString = (bytes: Uint8Array): Uint8Array => value(0x04, bytes)

export const utf8String = (text: string): Uint8Array => value(0x0c, Buffer.from(text, "utf8"))

/** Example: `objectIdentifier("2.5.29.17")`. */
export const objectIdentifier = (text: string): Uint8Array => {
  const [first = 0, second = 0, ...others] = text.split(".").map(Number)
  const bytes = [first * 40 + second, ...others].flatMap((arc) => {
    const digits = [arc & 0x7f]
    for (let left = arc >> 7; left > 0; left >>= 7) digits.unshift(0x80 | (left & 0x7f))
    return digits
  })
  return value(0x06, Uint8Array.from(bytes))
}

/** Encodes dates until 2049 as UTCTime and later ones as GeneralizedTime, as RFC 5280 requires. */
export const time = (date: Date): Uint8Array => {
  const text = `${date.toISOString().replace(/[-:T]|\.\d+/g, "")}`
  return date.getUTCFullYear() < 2050
    ? value(0x17, Buffer.from(text.slice(2), "latin1"))
    : value(0x18, Buffer.from(text, "latin1"))
}

/** Wraps encoded values in a context-specific tag, which ASN.1 writes as `[tag] EXPLICIT`. */
export const explicit = (tag: number, ...parts: ReadonlyArray<Uint8Array>): Uint8Array => value(0xa0 | tag, ...parts)

/**
 * Encodes primitive content with a context-specific tag instead of its type's: `[tag] IMPLICIT`.
 */
export const implicit = (tag: number, content: Uint8Array): Uint8Array => value(0x80 | tag, content)
