/**
 * Splits a stream of bytes into frames.
 *
 * ```
 * frame = length u32 · kind u8 · body of that length                            (big-endian)
 * ```
 */
import { Buffer } from "node:buffer"
import { countBytes } from "./Buffers.ts"
import { readU32 } from "./Bytes.ts"
import { ChunkBuffer } from "./ChunkBuffer.ts"

export interface Frame {
  readonly kind: number
  readonly body: Uint8Array
}

export const headBytes = 5

/**
 * Frames up to this size, in bytes, are copied into one buffer before they are written. That takes
 * less time than several writes.
 */
export const joinedBytesMax = 1 << 16

/** Writes the head of a frame whose body has `length` bytes. */
export const writeHead = (bytes: Buffer, kind: number, length: number): void => {
  bytes.writeUInt32BE(length, 0)
  bytes[4] = kind
}

/** Returns a frame in consecutive chunks. The body is given in chunks too. */
export const encode = (
  kind: number,
  ...body: ReadonlyArray<Uint8Array>
): readonly [Uint8Array, ...Array<Uint8Array>] => {
  const head = Buffer.allocUnsafe(headBytes)
  writeHead(head, kind, countBytes(body))
  return [head, ...body]
}

/** Returns a frame in one buffer. */
export const encodeJoined = (kind: number, body: ReadonlyArray<Uint8Array>): Buffer => {
  const frame = Buffer.allocUnsafe(headBytes + countBytes(body))
  writeHead(frame, kind, frame.length - headBytes)
  let at = headBytes
  for (const piece of body) {
    frame.set(piece, at)
    at += piece.length
  }
  return frame
}

/** Views the same bytes as a plain `Uint8Array`, whose `subarray` is faster than a `Buffer`'s. */
const plain = (bytes: Uint8Array): Uint8Array => new Uint8Array(bytes.buffer, bytes.byteOffset, bytes.length)

/** Reads frames from bytes that arrive in chunks of any size. */
export class Reader {
  /** The beginning of a frame whose end has not arrived. */
  readonly #incomplete = new ChunkBuffer()
  /**
   * The number of bytes needed to parse further: the size of the next frame, or of its head while
   * the length is unknown.
   */
  #needed = headBytes
  /** The longest body that is accepted. */
  bodyBytesMax: number

  constructor(bodyBytesMax: number) {
    this.bodyBytesMax = bodyBytesMax
  }

  /** The number of bytes that wait for the rest of their frame. */
  get incompleteBytes(): number {
    return this.#incomplete.length
  }

  /**
   * Returns the frames that end in `chunk`, or why the bytes are invalid. Bodies are views on
   * `chunk`, or on a copy of it.
   */
  read(chunk: Uint8Array): ReadonlyArray<Frame> | { readonly problem: string } {
    const isWhole = this.#incomplete.length === 0 && chunk.length >= this.#needed
    if (!isWhole) {
      this.#incomplete.push(chunk)
      if (this.#incomplete.length < this.#needed) return []
    }
    const data = plain(isWhole ? chunk : this.#incomplete.take())
    const frames: Array<Frame> = []
    let at = 0
    this.#needed = headBytes
    while (data.length - at >= headBytes) {
      const length = readU32(data, at)
      if (length > this.bodyBytesMax) return { problem: `a frame of ${length} bytes is too long` }
      const end = at + headBytes + length
      if (end > data.length) {
        this.#needed = end - at
        break
      }
      frames.push({ kind: data[at + 4] ?? 0, body: data.subarray(at + headBytes, end) })
      at = end
    }
    if (at < data.length) this.#incomplete.push(data.subarray(at))
    return frames
  }
}
