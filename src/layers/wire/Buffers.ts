import { Buffer } from "node:buffer"

/** Returns a `Buffer` that shares its memory with `bytes`. */
export const toBuffer = (bytes: Uint8Array): Buffer => Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length)

/** Returns consecutive pieces as one array, without a copy if there is only one. */
export const joined = (pieces: ReadonlyArray<Uint8Array>): Uint8Array => {
  const [first] = pieces
  return first !== undefined && pieces.length === 1 ? first : Buffer.concat(pieces)
}

/** Returns the size of all pieces together, in bytes. */
export const countBytes = (pieces: ReadonlyArray<Uint8Array>): number => {
  let size = 0
  for (const { length } of pieces) size += length
  return size
}

/**
 * Returns an allocator that hands out the same memory each time, without clearing it. A result is
 * therefore valid only until the next call.
 */
export const reusedMemory = (): (length: number) => Buffer => {
  let memory = Buffer.alloc(0)
  return (length) => {
    if (memory.length < length) memory = Buffer.allocUnsafeSlow(length * 2)
    return memory.subarray(0, length)
  }
}
