/** A checksum of the results that a machine has computed in this process. */
import type { LogIndex } from "../../../domain/Entry.ts"

/**
 * Loads `node:zlib` only when it is needed. Files in `services/` must not import Node's modules,
 * because these files are also bundled for other platforms.
 */
const crc32 = (bytes: Uint8Array): number => process.getBuiltinModule("node:zlib").crc32(bytes)

/** A reply shorter than this is hashed in a loop, which is faster than calling `crc32`. */
const shortBytes = 256

export const mix = (hash: number, value: number): number => {
  const product = Math.imul(hash ^ value, 0x9e37_79b1)
  return product ^ (product >>> 15)
}

/** Logs store these hashes (`OutcomeSums.ts`), so never change them. */
export const hashOf = (seed: number, bytes: Uint8Array): number => {
  let hash = mix(seed, bytes.length)
  if (bytes.length >= shortBytes) return mix(hash, crc32(bytes))
  for (let at = 0; at < bytes.length; at++) hash = mix(hash, bytes[at] as number)
  return hash
}

export class ResultSum {
  /**
   * The sum of the results' hashes, modulo 2³². Subtracting an earlier value from a later one gives
   * the checksum of the entries that were applied in between.
   */
  value = 0

  add(index: LogIndex, reply: Uint8Array): void {
    this.value = (this.value + hashOf(index, reply)) | 0
  }
}
