/**
 * Conversions of keys. In memory, a key is a string with one character per byte, so that comparing
 * strings compares bytes. ASCII text is the same in both forms, and needs no conversion.
 */
import { Buffer, isUtf8 } from "node:buffer"
import type { ByteKey } from "./ChangeLog.ts"

const beyondAscii = /[\u0080-\uffff]/

export const isAscii = (text: string): boolean => !beyondAscii.test(text)

/** Returns the UTF-8 encoding of `text`. */
export const ofText = (text: string): ByteKey => isAscii(text) ? text : Buffer.from(text, "utf8").toString("latin1")

/** Returns the text of a key, or `undefined` if its bytes are not UTF-8. */
export const toText = (key: ByteKey): string | undefined => {
  if (isAscii(key)) return key
  const bytes = Buffer.from(key, "latin1")
  return isUtf8(bytes) ? bytes.toString("utf8") : undefined
}

/**
 * Keys longer than this are converted through a `Buffer`. For shorter ones, creating the `Buffer`
 * would take longer than converting them directly.
 */
const shortBytesMax = 64

export const ofBytes = (bytes: Uint8Array): ByteKey => {
  if (bytes.length > shortBytesMax) {
    return Buffer.from(bytes.buffer, bytes.byteOffset, bytes.byteLength).toString("latin1")
  }
  // Use `apply`, because spreading `bytes` would use an iterator, which is several times slower.
  return Reflect.apply(String.fromCharCode, undefined, bytes)
}

/** Returns a new array with its own memory. */
export const toBytes = (key: ByteKey): Uint8Array => {
  const bytes = new Uint8Array(key.length)
  for (let i = 0; i < key.length; i++) bytes[i] = key.charCodeAt(i)
  return bytes
}

/** An upper bound that sorts after every key, because the characters of keys are at most 0xff. */
export const end = "\u0100"
