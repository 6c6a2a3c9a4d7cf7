/**
 * SQLite's write-ahead log (WAL) and its index, as https://sqlite.org/walformat.html describes
 * them. Frames count from 1. The index and the checksums have the byte order of the machine.
 */
import { Buffer } from "node:buffer"
import { readSync, writeSync } from "node:fs"
import { endianness } from "node:os"
import { newPage, pageBytes, partPages, unstamp, wordsOf } from "./ChangedPages.ts"
import { Uint32List } from "./Uint32List.ts"

export const walHeadBytes = 32
export const frameHeadBytes = 24
export const frameBytes = frameHeadBytes + pageBytes

/** Returns the size of a WAL with this many frames, which is also the next frame's offset. */
export const walBytes = (frames: number): number => walHeadBytes + frames * frameBytes

interface Descriptors {
  readonly main: number
  readonly wal: number
}

/** Reads a page from a frame, or from the main file if `frame` is 0. Missing bytes are zeros. */
export const readStampedPage = (files: Descriptors, number: number, frame: number, page = newPage()): Buffer => {
  if (frame === 0) readSync(files.main, page, 0, pageBytes, (number - 1) * pageBytes)
  else readSync(files.wal, page, 0, pageBytes, walBytes(frame) - pageBytes)
  return page
}

/**
 * Reads a page and zeroes Titan's stamp in it (the file's log position, kept in page 1), so that
 * the page is the same on all servers.
 */
export const readPage = (files: Descriptors, number: number, frame: number, page = newPage()): Buffer => {
  unstamp(number, readStampedPage(files, number, frame, page))
  return page
}

export const writeAll = (file: number, bytes: Uint8Array, at: number): void => {
  for (let done = 0; done < bytes.length;) done += writeSync(file, bytes, done, bytes.length - done, at + done)
}

type Sum = readonly [number, number]

const sum = (words: Int32Array, [first, second]: Sum): Sum => {
  let a = first | 0
  let b = second | 0
  for (let i = 0; i < words.length; i += 2) {
    a = (a + (words[i] as number) + b) | 0
    b = (b + (words[i + 1] as number) + a) | 0
  }
  return [a, b]
}

const aligned = (length: number): Buffer => Buffer.from(new ArrayBuffer(length))

/**
 * A buffer for frames. All WALs share it, because a new buffer for each part of a transaction would
 * cause many full garbage collections.
 */
const sharedFrames = Buffer.allocUnsafeSlow(partPages * frameBytes)

/** Returns a buffer for this many frames. The next call may reuse its memory. */
const roomFor = (frames: number): Buffer =>
  frames <= partPages ? sharedFrames.subarray(0, frames * frameBytes) : Buffer.allocUnsafeSlow(frames * frameBytes)

/** Copies the pages of consecutive frames into `target`, with one read. Missing bytes are zeros. */
export const readFrames = (file: number, first: number, count: number, target: Buffer): void => {
  if (count === 0) return
  const frames = roomFor(count)
  frames.fill(0, readSync(file, frames, 0, frames.length, walBytes(first - 1)))
  for (let i = 0; i < count; i++) {
    const page = frames.subarray(i * frameBytes + frameHeadBytes, (i + 1) * frameBytes)
    unstamp(frames.readUInt32BE(i * frameBytes), page)
    target.set(page, i * pageBytes)
  }
}

/** Continues the checksum with the frame that begins at byte `at`. */
const sumFrame = (words: Int32Array, at: number, before: Sum): Sum => {
  const head = sum(words.subarray(at >> 2, (at + 8) >> 2), before)
  return sum(words.subarray((at + frameHeadBytes) >> 2, (at + frameBytes) >> 2), head)
}

const hasSum = (bytes: Buffer, at: number, [first, second]: Sum): boolean =>
  bytes.readInt32BE(at) === first && bytes.readInt32BE(at + 4) === second

/**
 * Calls `onFrame` for each frame that SQLite would recover after a crash. If that leaves out some
 * frames of the file, returns the reason.
 */
export const scanFrames = (file: number, onFrame: (frame: number, page: number) => void): string | undefined => {
  const head = aligned(walHeadBytes)
  if (readSync(file, head, 0, walHeadBytes, 0) === 0) return undefined
  let total = sum(wordsOf(head.subarray(0, 24)), [0, 0])
  if (!hasSum(head, 24, total)) return "the header of the WAL has a wrong checksum"
  const bytes = aligned(frameBytes)
  for (let frame = 1; readSync(file, bytes, 0, frameBytes, walBytes(frame - 1)) > 0; frame++) {
    total = sumFrame(wordsOf(bytes), 0, total)
    const hasSalt = bytes.compare(head, 16, 24, 8, 16) === 0
    if (!hasSalt || !hasSum(bytes, 16, total)) return `frame ${frame} of the WAL has a wrong checksum`
    onFrame(frame, bytes.readUInt32BE(0))
  }
  return undefined
}

const isBigEndian = Number(endianness() === "BE")

/** The index has a header, and blocks with 4,096 frames and a hash table of their pages. */
const indexHeadBytes = 48
const blockBytes = 32 << 10
const blockFrames = 4096
const slots = 8192

/** The header of the index takes the room of this many frames in the first block. */
const skippedFrames = 34

const blockOf = (frame: number): number => Math.floor((frame - 1 + skippedFrames) / blockFrames)

/** The positions of the fields in the index's header, counted in 32-bit words. */
const word = { change: 2, frames: 4, size: 5, frameSum: 6, salt: 8, sum: 10 } as const

/**
 * Appends transactions to a WAL as SQLite would, so that SQLite's open read transactions go on
 * seeing the state with which they began.
 */
export class Wal {
  readonly #file: number
  readonly #index: number
  /** The number of the page in each frame. Frame 1 is at position 0. */
  #pages = new Uint32List()
  /** The number of frames that readers see. */
  published = 0
  #salt: Buffer = aligned(8)
  #sum: Sum = [0, 0]
  #publishedSum: Sum = [0, 0]

  constructor(file: number, index: number) {
    this.#file = file
    this.#index = index
  }

  get frames(): number {
    return this.#pages.length
  }

  pageOf(frame: number): number {
    return this.#pages.get(frame - 1)
  }

  #readIndex(length: number, at: number): Buffer {
    const bytes = aligned(length)
    readSync(this.#index, bytes, 0, length, at)
    return bytes
  }

  /** Reads the state that SQLite has left in the index. */
  load(): void {
    const head = this.#readIndex(indexHeadBytes, 0)
    const words = wordsOf(head)
    this.published = words[word.frames] ?? 0
    this.#sum = this.#publishedSum = [words[word.frameSum] ?? 0, words[word.frameSum + 1] ?? 0]
    this.#salt = head.subarray(4 * word.salt, 4 * word.sum)
    this.#pages = new Uint32List()
    for (let block = 0; this.frames < this.published; block++) {
      const pages = wordsOf(this.#readIndex(4 * blockFrames, block * blockBytes)).subarray(
        block === 0 ? skippedFrames : 0
      )
      for (const page of pages.subarray(0, this.published - this.frames)) this.#pages.push(page)
    }
  }

  /**
   * Writes the header of a new WAL. It gets a new random salt, so that SQLite doesn't take leftover
   * frames of an earlier WAL as valid after a power loss.
   */
  #begin(): void {
    const head = aligned(walHeadBytes)
    head.writeUInt32BE(0x377f0682 + isBigEndian, 0)
    head.writeUInt32BE(3_007_000, 4)
    head.writeUInt32BE(pageBytes, 8)
    this.#salt = crypto.getRandomValues(aligned(8) as Buffer<ArrayBuffer>)
    head.set(this.#salt, 16)
    this.#sum = this.#publishedSum = sum(wordsOf(head.subarray(0, 24)), [0, 0])
    head.writeInt32BE(this.#sum[1], head.writeInt32BE(this.#sum[0], 24))
    writeAll(this.#file, head, 0)
  }

  /** Writes frames that readers don't see yet. With `size`, the last one ends a transaction. */
  append(pages: ReadonlyMap<number, Uint8Array>, size = 0): void {
    if (this.frames === 0) this.#begin()
    const frames = roomFor(pages.size)
    const words = wordsOf(frames)
    let at = 0
    let total = this.#sum
    for (const [number, page] of pages) {
      frames.writeUInt32BE(at + frameBytes === frames.length ? size : 0, frames.writeUInt32BE(number, at))
      frames.set(this.#salt, at + 8)
      frames.set(page, at + frameHeadBytes)
      total = sumFrame(words, at, total)
      frames.writeInt32BE(total[1], frames.writeInt32BE(total[0], at + 16))
      at += frameBytes
    }
    writeAll(this.#file, frames, walBytes(this.frames))
    this.#sum = total
    for (const number of pages.keys()) this.#pages.push(number)
  }

  /** Forgets the frames that readers don't see. */
  rewind(): void {
    this.#pages.length = this.published
    this.#sum = this.#publishedSum
  }

  /**
   * Writes a whole block of the index. That is safe while readers use the block, because the
   * entries that they can see are rewritten with the same bytes.
   */
  #writeBlock(block: number, frames = this.frames): void {
    const bytes = aligned(blockBytes)
    const pages = wordsOf(bytes)
    const table = new Uint16Array(bytes.buffer, 4 * blockFrames)
    const skipped = block === 0 ? skippedFrames : 0
    const first = block * blockFrames + skipped - skippedFrames
    for (let i = 0; skipped + i < blockFrames && first + i < frames; i++) {
      const page = pages[skipped + i] = this.#pages.get(first + i)
      let slot = Math.imul(page, 383) & (slots - 1)
      while (table[slot] !== 0) slot = (slot + 1) & (slots - 1)
      table[slot] = i + 1
    }
    writeAll(this.#index, bytes.subarray(4 * skipped), block * blockBytes + 4 * skipped)
  }

  /**
   * Writes the index again, to repair any damage. The index tells a checkpoint which page each
   * frame belongs to, and has no checksums that would reveal a wrong entry.
   */
  renewIndex(): void {
    if (this.published === 0) return
    for (let block = 0; block <= blockOf(this.published); block++) this.#writeBlock(block, this.published)
  }

  /** Shows all frames to new readers. The caller must hold SQLite's lock for writing. */
  publish(size: number): void {
    for (let block = blockOf(this.published + 1); block <= blockOf(this.frames); block++) this.#writeBlock(block)
    const head = this.#readIndex(indexHeadBytes, 0)
    const words = wordsOf(head)
    words[word.change] = (words[word.change] ?? 0) + 1
    head[13] = isBigEndian
    new Uint16Array(head.buffer)[7] = pageBytes
    words.set([this.frames, size, ...this.#sum], word.frames)
    head.set(this.#salt, 4 * word.salt)
    words.set(sum(words.subarray(0, word.sum), [0, 0]), word.sum)
    // The index has two copies of its header. Write the second one first: readers read them in the
    // opposite order and compare them, and so notice a write that is under way.
    writeAll(this.#index, head, indexHeadBytes)
    writeAll(this.#index, head, 0)
    this.published = this.frames
    this.#publishedSum = this.#sum
  }
}
