import type { Buffer } from "node:buffer"
import { crc32 } from "node:zlib"

/**
 * The position of the checksum in the header of a file. The checksum covers the header's bytes
 * before and after the four bytes that it is stored in.
 */
export const checksumAt = 12

export const headerChecksum = (bytes: Buffer, end: number = bytes.length): number =>
  crc32(bytes.subarray(checksumAt + 4, end), crc32(bytes.subarray(0, checksumAt)))
