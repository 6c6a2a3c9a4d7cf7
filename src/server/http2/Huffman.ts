/** Decodes texts of HPACK that are compressed with its Huffman code (RFC 7541, appendix B). */
import { Buffer } from "node:buffer"

/** The length of the code in bits for each byte value. The last entry is for the EOS symbol. */
// dprint-ignore
const lengths: ReadonlyArray<number> = [
  13, 23, 28, 28, 28, 28, 28, 28, 28, 24, 30, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 30, 28, 28, 28, 28, 28, 28, 28, 28, 28,
  6, 10, 10, 12, 13, 6, 8, 11, 10, 10, 8, 11, 8, 6, 6, 6, 5, 5, 5, 6, 6, 6, 6, 6, 6, 6, 7, 8, 15, 6, 12, 10,
  13, 6, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 7, 8, 7, 8, 13, 19, 13, 14, 6,
  15, 5, 6, 5, 6, 5, 6, 6, 6, 5, 7, 7, 6, 6, 6, 5, 6, 7, 6, 5, 5, 6, 7, 7, 7, 7, 7, 15, 11, 14, 13, 28,
  20, 22, 20, 20, 22, 22, 22, 23, 22, 23, 23, 23, 23, 23, 24, 23, 24, 24, 22, 23, 24, 23, 23, 23, 23, 21, 22, 23, 22, 23, 23, 24,
  22, 21, 20, 22, 22, 23, 23, 21, 23, 22, 22, 24, 21, 22, 23, 23, 21, 21, 22, 21, 23, 22, 23, 23, 20, 22, 22, 22, 23, 22, 22, 23,
  26, 26, 20, 19, 22, 23, 22, 25, 26, 26, 26, 27, 27, 26, 24, 25, 19, 21, 26, 27, 27, 26, 27, 24, 21, 21, 26, 26, 28, 27, 27, 27,
  20, 24, 20, 21, 22, 21, 21, 23, 22, 22, 25, 25, 24, 24, 26, 23, 26, 27, 26, 26, 27, 27, 27, 27, 27, 28, 27, 27, 27, 27, 27, 26,
  30
]

const end = lengths.length - 1
const longest = Math.max(...lengths)

/**
 * The decoding tree. The children of node `n` are at `2 * n` and `2 * n + 1`. A child is the number
 * of another node, or a decoded byte, stored as `-byte - 1`.
 */
const tree = new Int16Array(2 * lengths.length)

/**
 * Builds the tree. The code is canonical: codes of the same length are consecutive, in the order of
 * their bytes.
 */
const grow = (): void => {
  let code = 0
  let nodes = 1
  for (let length = 1; length <= longest; length++, code *= 2) {
    for (const [byte, its] of lengths.entries()) {
      if (its !== length) continue
      let node = 0
      for (let bit = length - 1; bit > 0; bit--) {
        const place = 2 * node + ((code >>> bit) & 1)
        if (tree[place] === 0) tree[place] = nodes++
        node = tree[place] ?? 0
      }
      tree[2 * node + (code & 1)] = -byte - 1
      code++
    }
  }
}
grow()

/** Decodes a text. Returns `undefined` if the bytes aren't a valid Huffman encoding. */
export const decode = (bytes: Uint8Array): string | undefined => {
  const text: Array<number> = []
  let node = 0
  /** The number of bits read since the last decoded byte. */
  let bits = 0
  /** True while those bits are all 1. Valid padding at the end is up to 7 such bits. */
  let onlyOnes = true
  for (const byte of bytes) {
    for (let bit = 7; bit >= 0; bit--) {
      const value = (byte >>> bit) & 1
      const next = tree[2 * node + value] ?? 0
      if (next >= 0) {
        node = next
        bits++
        onlyOnes &&= value === 1
        continue
      }
      if (next === -end - 1) return undefined
      text.push(-next - 1)
      node = bits = 0
      onlyOnes = true
    }
  }
  return bits < 8 && onlyOnes ? Buffer.from(text).toString("latin1") : undefined
}
