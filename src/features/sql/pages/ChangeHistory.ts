/**
 * Keeps the recently changed rows of a database, for watches. The changes of a revision arrive in
 * one or more pieces, and each piece is stored as a *chunk* with an increasing key. Chunks are
 * packed into blocks, and a file holds the blocks as a ring buffer.
 *
 * The file needs no sync, because the server rewrites it from the snapshot and the log at each
 * start. From feature level 6 on, most blocks are compressed with Brotli.
 *
 * ```
 * block = (revision number · later pieces of that revision number · piece bytes)…
 * ```
 */
import { Buffer } from "node:buffer"
import { closeSync, ftruncateSync, openSync, readSync, rmSync } from "node:fs"
import { brotliCompressSync, brotliDecompressSync, constants, crc32 } from "node:zlib"
import { countBytes } from "../../../layers/wire/Buffers.ts"
import { Input, Output } from "../../../layers/wire/MessageBytes.ts"
import { type Chunk, chunks, keyOf, reachedBy, type Section } from "../model/Changes.ts"
import { historyBytesMax } from "../model/Limits.ts"
import { orUndefined } from "../model/Messages.ts"
import { pageBytes } from "./ChangedPages.ts"
import { writeAll } from "./Wal.ts"

const blockBytes = 32 << 10

/** The ring has spare room for two of the largest blocks, so that no kept block is overwritten. */
const ringBytes = historyBytesMax + (16 << 20)

/**
 * `chunksAfter` counts each chunk as this many bytes larger than it is, because even a tiny chunk
 * takes time to read.
 */
const chunkCost = 256

/**
 * The changes of a transaction are compressed only up to this size, because compressing more could
 * delay a heartbeat.
 */
const compressibleBytesMax = 1 << 20

const fastCompression = { params: { [constants.BROTLI_PARAM_QUALITY]: 1 } }

export interface Span {
  /**
   * `key` is the key of the block's last chunk, and `previous` that of the last chunk before the
   * block.
   */
  readonly key: bigint
  readonly previous: bigint
  /** The original length of a compressed block. Other blocks have none. */
  readonly plainLength?: number
}

export interface Block extends Span {
  readonly length: number
  /** Returns `undefined` if newer blocks have overwritten this one, or the file is damaged. */
  readonly read: () => Uint8Array | undefined
}

const inMemory = (span: Span, bytes: Uint8Array): Block => ({ ...span, length: bytes.length, read: () => bytes })

/**
 * Returns the room that a block takes in a snapshot. Snapshots store whole pages, so the length of
 * a compressed block is rounded up. Other blocks are too long for that to matter.
 */
const diskBytesOf = ({ length, plainLength }: Block): number =>
  plainLength === undefined ? length : pageBytes * Math.ceil(length / pageBytes)

const readPlain = ({ plainLength, read }: Block): Uint8Array | undefined => {
  const stored = read()
  return stored === undefined || plainLength === undefined ? stored : brotliDecompressSync(stored)
}

const numbered = (sections: ReadonlyArray<Section>, revision: number): ReadonlyArray<Section> =>
  sections.map((one) => ({ ...one, runs: one.runs.map((run) => run.revision === 0 ? { ...run, revision } : run) }))

export class ChangeHistory {
  readonly #path: string
  #file: number | undefined
  #blocks: Array<Block> = []
  /**
   * `#bytes` is the room that the blocks take in a snapshot. `#plainBytes` is their size without
   * compression.
   */
  #bytes = 0
  #plainBytes = 0
  #at = 0
  #fileBytes = 0
  /** The key of the last chunk. */
  last = 0n
  /**
   * The chunks of the block that is still being filled. `#beforeOpen` is the key of the last chunk
   * before that block.
   */
  #open: Array<Uint8Array> = []
  #openBytes = 0
  #beforeOpen = 0n
  /** True once all servers can read compressed blocks in a snapshot. */
  mayCompress = false

  constructor(path: string) {
    this.#path = path
  }

  /** Forgets all changes. A watch that has not reached `key` ends with `Compacted`. */
  clear(key: bigint): void {
    this.#blocks = []
    this.#open = []
    this.#bytes = this.#plainBytes = this.#openBytes = 0
    this.last = this.#beforeOpen = key
  }

  /** Writes a block to the file. If that fails, as on a full disk, it keeps the block in memory. */
  #store(span: Span, bytes: Uint8Array): Block {
    const at = this.#at
    const file = orUndefined(() => {
      writeAll(this.#file ??= openSync(this.#path, "w+", 0o600), bytes, at)
      return this.#file
    })
    if (file === undefined) return inMemory(span, new Uint8Array(bytes))
    this.#fileBytes = Math.max(this.#fileBytes, at + bytes.length)
    this.#at = at + bytes.length < ringBytes ? at + bytes.length : 0
    return this.#inFile(span, file, at, bytes.length, crc32(bytes))
  }

  /**
   * Returns a block that reads from the file. This is a separate method because all closures of a
   * function share its variables. Inside `#store`, `read` would keep the block's bytes in memory.
   */
  #inFile(span: Span, file: number, at: number, length: number, checksum: number): Block {
    const read = (): Uint8Array | undefined => {
      const stored = Buffer.allocUnsafe(length)
      const count = this.#file === file ? orUndefined(() => readSync(file, stored, 0, length, at)) : 0
      return count === length && crc32(stored) === checksum ? stored : undefined
    }
    return { ...span, length, read }
  }

  get bytes(): number {
    return this.#bytes
  }

  /**
   * Returns the bytes that `shorten` would free, or 0 if it would copy at least as many as it
   * frees.
   */
  excessOver(bytesMax: number): number {
    const bytes = Math.max(this.#fileBytes, this.#bytes)
    return bytes > 2 * bytesMax ? bytes - bytesMax : 0
  }

  #dropOldest(): void {
    const block = this.#blocks.shift()
    if (block === undefined) return
    this.#bytes -= diskBytesOf(block)
    this.#plainBytes -= block.plainLength ?? block.length
  }

  /** Keeps only the latest blocks, and moves them to the beginning of a shorter file. */
  shorten(bytesMax: number): void {
    if (this.excessOver(bytesMax) === 0) return
    while (this.#bytes > bytesMax) this.#dropOldest()
    const contents = this.#blocks.map((block) => block.read())
    orUndefined(() => this.#file === undefined || ftruncateSync(this.#file))
    this.#at = this.#fileBytes = 0
    this.#blocks = this.#blocks.map((block, i) => contents[i] === undefined ? block : this.#store(block, contents[i]))
  }

  /** Adds a finished block, and drops the oldest ones if the history becomes too large. */
  addBlock(span: Span, bytes: Uint8Array): void {
    const block = this.#store(span, bytes)
    this.#blocks.push(block)
    this.last = this.#beforeOpen = span.key
    this.#bytes += diskBytesOf(block)
    this.#plainBytes += block.plainLength ?? block.length
    while (this.#plainBytes > historyBytesMax) this.#dropOldest()
  }

  add(key: bigint, piece: Uint8Array, compresses = false): void {
    const out = new Output()
    const revision = reachedBy(key - 1n) + 1
    out.number(revision)
    out.number(Number(keyOf(revision) - key))
    out.bytes(piece)
    this.#open.push(out.done())
    this.last = key
    if ((this.#openBytes += out.length) < blockBytes) return
    this.#openBytes = 0
    const span: Span = { key, previous: this.#beforeOpen }
    const plain = Buffer.concat(this.#open.splice(0))
    const compressed = compresses ? brotliCompressSync(plain, fastCompression) : plain
    if (compressed.length + pageBytes > plain.length) this.addBlock(span, plain)
    else this.addBlock({ ...span, plainLength: plain.length }, compressed)
  }

  /** Adds the changes of a transaction. */
  addAll(revision: number, pieces: ReadonlyArray<Uint8Array>): void {
    const compresses = this.mayCompress && countBytes(pieces) <= compressibleBytesMax
    for (const [i, piece] of pieces.entries()) {
      this.add(keyOf(revision) - BigInt(pieces.length - 1 - i), piece, compresses)
    }
  }

  /**
   * Records that the database has no revision between `before` and `next`, which a new cluster has
   * skipped. It adds an empty chunk at each end of the gap, because a write that changes no rows
   * has no chunk.
   */
  markGap(before: number, next: number): void {
    for (const key of [keyOf(before), keyOf(next - 1)]) if (key > this.last) this.add(key, chunks.encode([]))
  }

  /** Returns the blocks that have chunks after `key`. */
  blocksAfter(key: bigint): ReadonlyArray<Block> {
    const closed = this.#blocks.slice(this.#blocks.findLastIndex((block) => block.key <= key) + 1)
    if (this.#open.length === 0) return closed
    if (this.#open.length > 1) this.#open = [Buffer.concat(this.#open)]
    return [...closed, inMemory({ key: this.last, previous: this.#beforeOpen }, this.#open[0] as Uint8Array)]
  }

  /**
   * Returns the chunks after the key `after`, and their total size. It stops once that size reaches
   * `bytesMin`.
   */
  chunksAfter(after: bigint, bytesMin: number): readonly [Array<Chunk>, number] {
    const found: Array<Chunk> = []
    let size = 0
    for (const block of this.blocksAfter(after)) {
      const bytes = readPlain(block)
      if (bytes === undefined || (found.length > 0 && found.at(-1)?.key !== block.previous)) {
        return found.length > 0 ? [found, size] : [[{ key: block.key, previous: block.key, sections: [] }], chunkCost]
      }
      let { previous } = block
      for (const input = new Input(bytes, 0); input.left > 0;) {
        const revision = input.number()
        const key = keyOf(revision) - BigInt(input.number())
        const piece = input.bytes()
        if (key > after) {
          // Copy the bytes. Watches keep the chunk, and a view would keep its whole block in
          // memory.
          found.push({ key, previous, sections: numbered(chunks.decode(new Uint8Array(piece)), revision) })
          if ((size += chunkCost + piece.length) >= bytesMin) return [found, size]
        }
        previous = key
      }
    }
    const isCleared = found.length === 0 && after < this.last
    return isCleared ? [[{ key: this.last, previous: this.last, sections: [] }], chunkCost] : [found, size]
  }

  close(): void {
    if (this.#file !== undefined) closeSync(this.#file)
    this.#file = undefined
    orUndefined(() => rmSync(this.#path, { force: true }))
  }
}
