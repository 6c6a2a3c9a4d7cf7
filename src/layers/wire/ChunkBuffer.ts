/**
 * Collects bytes that arrive in chunks of any size. Small chunks are copied into larger blocks, so
 * that memory stays in proportion to the bytes received. Keeping them as they are would cost about
 * 100 bytes extra for each, and a chunk that is a view would keep its whole buffer alive.
 */

/** Chunks of at least this size are not copied, unless they fill less than half of their buffer. */
const largeBytes = 4096

/** The smallest and the largest block that small chunks are copied into. */
const blockBytesMin = 256
const blockBytesMax = 64 << 10

export class ChunkBuffer {
  #chunks: Array<Uint8Array> = []
  #length = 0
  /** The block into which small chunks are being copied, and how many of its bytes are filled. */
  #block: Uint8Array | undefined
  #used = 0

  /** The number of bytes. */
  get length(): number {
    return this.#length
  }

  push(chunk: Uint8Array): void {
    this.#length += chunk.length
    if (chunk.length >= largeBytes && 2 * chunk.length >= chunk.buffer.byteLength) {
      this.#endBlock()
      this.#chunks.push(chunk)
      return
    }
    for (let at = 0; at < chunk.length;) {
      const block = this.#block ?? this.#beginBlock(chunk.length - at)
      const copied = chunk.subarray(at, at + block.length - this.#used)
      block.set(copied, this.#used)
      this.#used += copied.length
      at += copied.length
      if (this.#used === block.length) this.#endBlock()
    }
  }

  /**
   * Allocates the next block. Its size follows the number of bytes collected so far, so that a
   * short content doesn't occupy a large block.
   */
  #beginBlock(needed: number): Uint8Array {
    const size = Math.max(blockBytesMin, needed, Math.min(this.#length, blockBytesMax))
    this.#block = new Uint8Array(size)
    this.#used = 0
    return this.#block
  }

  #endBlock(): void {
    if (this.#block !== undefined) this.#chunks.push(this.#block.subarray(0, this.#used))
    this.#block = undefined
  }

  /** Returns all bytes in one array, and removes them. */
  take(): Uint8Array {
    this.#endBlock()
    const [first, ...others] = this.#chunks
    const length = this.#length
    this.clear()
    if (first === undefined) return new Uint8Array(0)
    if (others.length === 0) return first
    const bytes = new Uint8Array(length)
    bytes.set(first)
    let at = first.length
    for (const chunk of others) {
      bytes.set(chunk, at)
      at += chunk.length
    }
    return bytes
  }

  clear(): void {
    this.#chunks = []
    this.#length = 0
    this.#block = undefined
  }
}
