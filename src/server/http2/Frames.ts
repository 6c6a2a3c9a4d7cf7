/** The frames of HTTP/2 (RFC 9113, §4 and §6). */
import { Buffer } from "node:buffer"

export const types = {
  data: 0,
  headers: 1,
  priority: 2,
  reset: 3,
  settings: 4,
  pushPromise: 5,
  ping: 6,
  goAway: 7,
  windowUpdate: 8,
  continuation: 9
} as const

export const flags = { ack: 0x1, endStream: 0x1, endHeaders: 0x4, padded: 0x8, priority: 0x20 } as const

/** The codes of errors (§7). */
export const errors = {
  none: 0,
  protocol: 1,
  internal: 2,
  flowControl: 3,
  streamClosed: 5,
  frameSize: 6,
  refusedStream: 7,
  compression: 9,
  enhanceYourCalm: 11
} as const

/** The settings that this program sends or follows (§6.5.2). */
export const settings = {
  headerTableSize: 1,
  streamsMax: 3,
  initialWindow: 4,
  headerBytesMax: 6
} as const

/** A frame begins with its length (3 bytes), type (1), flags (1) and stream (4). */
export const headBytes = 9

/** The longest payload of a frame, unless the other end allows more. */
export const payloadBytesMax = 16_384

/** The initial flow control window in bytes, of each stream and of the connection. */
export const initialWindow = 65_535

/** The largest flow control window, in bytes. */
export const windowMax = 2 ** 31 - 1

/** Writes the head of a frame at the offset `at`, and returns the offset after the head. */
export const writeHead = (
  bytes: Buffer,
  at: number,
  { flags: set = 0, length, stream, type }: {
    readonly type: number
    readonly flags?: number
    readonly stream: number
    readonly length: number
  }
): number => {
  bytes[at] = length >>> 16
  bytes[at + 1] = length >>> 8
  bytes[at + 2] = length
  bytes[at + 3] = type
  bytes[at + 4] = set
  return bytes.writeUInt32BE(stream, at + 5)
}

export const make = (type: number, set: number, stream: number, ...parts: ReadonlyArray<Uint8Array>): Buffer => {
  const length = parts.reduce((sum, part) => sum + part.length, 0)
  const bytes = Buffer.allocUnsafe(headBytes + length)
  let at = writeHead(bytes, 0, { type, flags: set, stream, length })
  for (const part of parts) {
    bytes.set(part, at)
    at += part.length
  }
  return bytes
}

/** Encodes 32-bit numbers in big-endian order, for the payload of a frame. */
export const numbers = (...values: ReadonlyArray<number>): Buffer => {
  const bytes = Buffer.allocUnsafe(4 * values.length)
  for (const [i, value] of values.entries()) bytes.writeUInt32BE(value, 4 * i)
  return bytes
}

export const makeSettings = (values: ReadonlyArray<readonly [id: number, value: number]>): Buffer => {
  const bytes = Buffer.allocUnsafe(6 * values.length)
  for (const [i, [id, value]] of values.entries()) bytes.writeUInt32BE(value, bytes.writeUInt16BE(id, 6 * i))
  return make(types.settings, 0, 0, bytes)
}

export const readSettings = (payload: Buffer): ReadonlyArray<readonly [id: number, value: number]> =>
  Array.from({ length: payload.length / 6 }, (_, i) => [payload.readUInt16BE(6 * i), payload.readUInt32BE(6 * i + 2)])
