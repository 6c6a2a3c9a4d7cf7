/**
 * Reads bytes that arrive in chunks of any size. It reads them in place, so a chunk must not change
 * after `push`. Only bytes that span several chunks are copied.
 */
export class ChunkReader<Bytes extends Uint8Array = Uint8Array> {
  readonly #allocate: (length: number) => Bytes
  #bytes: Bytes
  #at = 0
  readonly #waiting: Array<Bytes> = []
  #waitingBytes = 0

  /**
   * `allocate` provides the memory for a read that spans several chunks. If it reuses that memory,
   * the result of a read is valid only until the next read.
   */
  constructor(allocate: (length: number) => Bytes) {
    this.#allocate = allocate
    this.#bytes = allocate(0)
  }

  push(chunk: Bytes): void {
    if (chunk.length > 0) this.#waiting.push(chunk)
    this.#waitingBytes += chunk.length
  }

  /** The number of unread bytes. */
  get left(): number {
    return this.#bytes.length - this.#at + this.#waitingBytes
  }

  /** The number of bytes, from the current position, that can be read without a copy. */
  get contiguous(): number {
    return this.#bytes.length - this.#at || (this.#waiting[0]?.length ?? 0)
  }

  get unread(): ReadonlyArray<Uint8Array> {
    return [this.#bytes.subarray(this.#at), ...this.#waiting].filter(({ length }) => length > 0)
  }

  get bytes(): Bytes {
    return this.#bytes
  }

  /**
   * Makes the next `length` bytes contiguous in `this.bytes`, and returns their offset there. The
   * offset is valid until the next call. Returns `undefined` if the bytes have not all arrived.
   */
  at(length: number): number | undefined {
    if (this.#bytes.length - this.#at >= length) return this.#at
    if (this.left < length) return undefined
    this.#bytes = this.#bytes.length === this.#at ? this.#nextChunk() : this.#bytes.subarray(this.#at) as Bytes
    this.#at = 0
    if (this.#bytes.length < length) this.#join(length)
    return 0
  }

  /** Returns the next `length` bytes, or all that have arrived if these are fewer. */
  peek(length: number): Bytes {
    const at = this.at(Math.min(length, this.left)) ?? 0
    return this.#bytes.subarray(at, at + length) as Bytes
  }

  /** Moves past bytes that `at` or `peek` has found. */
  advance(length: number): void {
    this.#at += length
  }

  /** Does the same as `peek`, and moves past the result. */
  take(length: number): Bytes {
    const bytes = this.peek(length)
    this.#at += bytes.length
    return bytes
  }

  #nextChunk(): Bytes {
    const chunk = this.#waiting.shift() as Bytes
    this.#waitingBytes -= chunk.length
    return chunk
  }

  /** Copies the next `length` bytes into one array, which becomes `bytes`. */
  #join(length: number): void {
    const joined = this.#allocate(length)
    joined.set(this.#bytes)
    let have = this.#bytes.length
    let whole = 0
    for (const chunk of this.#waiting) {
      const taken = chunk.subarray(0, length - have)
      joined.set(taken, have)
      have += taken.length
      if (taken.length < chunk.length) this.#waiting[whole] = chunk.subarray(taken.length) as Bytes
      else whole++
      if (have === length) break
    }
    this.#waiting.splice(0, whole)
    this.#waitingBytes -= length - this.#bytes.length
    this.#bytes = joined
  }
}
