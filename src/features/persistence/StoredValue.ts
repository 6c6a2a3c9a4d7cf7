/**
 * Encodes the values of Effect's `KeyValueStore` as bytes. Ordinary text is stored as UTF-8, so
 * that other programs can read it. Three kinds of values get a marker byte in front. The marker is
 * 0 for binary values, 1 for text whose own first byte could be mistaken for a marker, and 2 for
 * text that is not valid Unicode.
 */
import * as Base64 from "effect/encoding/Base64"

const binary = 0
const marked = 1
const utf16 = 2

const encoder = new TextEncoder()
const decoder = new TextDecoder("utf-8", { ignoreBOM: true })

const withMark = (mark: number, bytes: Uint8Array): Uint8Array => {
  const all = new Uint8Array(bytes.length + 1)
  all[0] = mark
  all.set(bytes, 1)
  return all
}

const toUtf16 = (text: string): Uint8Array => {
  const bytes = new Uint8Array(text.length * 2)
  for (let i = 0; i < text.length; i++) {
    const unit = text.charCodeAt(i)
    bytes[2 * i] = unit & 0xff
    bytes[2 * i + 1] = unit >> 8
  }
  return bytes
}

const fromUtf16 = (bytes: Uint8Array): string => {
  let text = ""
  for (let i = 0; i + 1 < bytes.length; i += 2) {
    text += String.fromCharCode((bytes[i] ?? 0) | (bytes[i + 1] ?? 0) << 8)
  }
  return text
}

/**
 * Encodes a value. A value that is neither text nor bytes is returned as it is, so that the store
 * refuses it.
 */
export const encode = (value: string | Uint8Array): Uint8Array => {
  if (typeof value !== "string") return value instanceof Uint8Array ? withMark(binary, value) : value
  if (!value.isWellFormed()) return withMark(utf16, toUtf16(value))
  const bytes = encoder.encode(value)
  return (bytes[0] ?? 3) > utf16 ? bytes : withMark(marked, bytes)
}

/** Decodes a stored value to a string. A binary value is returned as Base64. */
export const toText = (stored: Uint8Array): string => {
  switch (stored[0]) {
    case binary:
      return Base64.encode(stored.subarray(1))
    case marked:
      return decoder.decode(stored.subarray(1))
    case utf16:
      return fromUtf16(stored.subarray(1))
    default:
      return decoder.decode(stored)
  }
}

/**
 * Decodes a stored value to bytes. Text is returned as UTF-8. The result is a copy, so the caller
 * may change it.
 */
export const toBytes = (stored: Uint8Array): Uint8Array => {
  const mark = stored[0] ?? marked
  if (mark === utf16) return encoder.encode(fromUtf16(stored.subarray(1)))
  // Copy with the constructor. `stored` may be a Buffer, whose `slice` would share its memory.
  return new Uint8Array(mark > utf16 ? stored : stored.subarray(1))
}
