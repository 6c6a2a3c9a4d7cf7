/**
 * Splits a frame of messages that is too large to be sent at once, and joins it again.
 *
 * ```
 * fragment = 255 u8 · length of the frame u32 · offset u32 · bytes              (big-endian)
 * ```
 *
 * No frame of `MessageFrame.ts` begins with 255, so the first byte identifies a fragment.
 */
import { Buffer } from "node:buffer"
import { countBytes } from "./Buffers.ts"
import { readU32 } from "./Bytes.ts"
import { ChunkBuffer } from "./ChunkBuffer.ts"

const mark = 255

const headBytes = 9

/**
 * The longest frame that `Joiner` accepts. It is enough for any entry, because no record of the
 * write-ahead log is longer.
 */
export const frameBytesMax: number = 1 << 30

export const isFragment = (bytes: Uint8Array): boolean => bytes[0] === mark && bytes.length > headBytes

/** Returns the fragments of a frame, each as its head and a view of at most `bytesMax` bytes. */
export const split = (frame: ReadonlyArray<Uint8Array>, bytesMax: number): Array<ReadonlyArray<Uint8Array>> => {
  const length = countBytes(frame)
  const fragments: Array<ReadonlyArray<Uint8Array>> = []
  let offset = 0
  for (const piece of frame) {
    for (let at = 0; at < piece.length; at += bytesMax) {
      const head = Buffer.alloc(headBytes, mark)
      head.writeUInt32BE(length, 1)
      head.writeUInt32BE(offset + at, 5)
      fragments.push([head, piece.subarray(at, at + bytesMax)])
    }
    offset += piece.length
  }
  return fragments
}

/**
 * Joins fragments into frames. Only the leader sends entries, so one unfinished frame at a time is
 * enough for all senders. That frame is dropped if a fragment is missing, or if another frame
 * starts before it is complete.
 */
export class Joiner {
  #open: { readonly sender: string; readonly length: number; readonly bytes: ChunkBuffer } | undefined

  /** Adds a fragment. Returns the whole frame if this fragment completes it, else `undefined`. */
  add(sender: string, fragment: Uint8Array): Uint8Array | undefined {
    const length = readU32(fragment, 1)
    const offset = readU32(fragment, 5)
    if (offset === 0 && length <= frameBytesMax) this.#open = { sender, length, bytes: new ChunkBuffer() }
    const open = this.#open
    if (open?.sender !== sender) return undefined
    const isNext = length === open.length && offset === open.bytes.length
    if (isNext) open.bytes.push(fragment.subarray(headBytes))
    if (!isNext || open.bytes.length >= length) this.#open = undefined
    return isNext && open.bytes.length === length ? open.bytes.take() : undefined
  }

  /** Frees the unfinished frame of `sender`. */
  forget(sender: string): void {
    if (this.#open?.sender === sender) this.#open = undefined
  }
}
