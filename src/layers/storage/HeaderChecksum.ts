import type { Buffer } from "node:buffer"
import { crc32 } from "node:zlib"

/**
 * The position of the checksum in the header of a file. The checksum covers the bytes before and
 * after its own four.
 */
export const checksumAt = 12

export const headerChecksum = (bytes: Buffer, end: number = bytes.length): number =>
  crc32(bytes.subarray(checksumAt + 4, end), crc32(bytes.subarray(0, checksumAt)))
