/**
 * Reads the committed pages from the WAL of the writer, the leader's connection for writes, and
 * compares each page with its previous content. The differences go into the Raft log as one or more
 * *parts*.
 */
import { Buffer } from "node:buffer"
import { closeSync, fstatSync, ftruncateSync, openSync, readSync } from "node:fs"
import {
  checksumOf,
  type End,
  newPage,
  pageBytes,
  type Part,
  parts,
  PartWriter,
  unstamp,
  zeros
} from "../pages/ChangedPages.ts"
import { Uint32List } from "../pages/Uint32List.ts"
import { frameBytes, frameHeadBytes, readPage, scanFrames, walBytes } from "../pages/Wal.ts"
import { ChangePacker } from "./ChangePacker.ts"

/**
 * The number of frames that one read fetches from the WAL, into a buffer called the *window*. Most
 * transactions have no more frames than this.
 */
const windowFrames = 16

const knownMax = 1024

/**
 * The frame number for a page that SQLite has added to the database without writing it to the WAL.
 * The servers' copies get a page of zeros for it.
 */
const hole = 2 ** 32 - 1

interface Known {
  readonly page: Buffer
  checksum: number
}

export class PageDiff {
  readonly #files: { readonly main: number; readonly wal: number }
  /** Asks SQLite for the number of committed frames. */
  readonly #committed: () => number
  readonly #packer = new ChangePacker()
  readonly #out = new PartWriter()
  /** The latest frame of each page, or 0 if the main file has it. */
  readonly #frameOf = new Uint32List()
  readonly #known = new Map<number, Known>()
  readonly #spare: Array<Buffer> = []
  readonly #window = Buffer.allocUnsafeSlow(windowFrames * frameBytes)
  readonly #reread = newPage()
  #windowFirst = 0
  #windowCount = 0
  #frames = 0
  size: number
  freePages: number

  constructor(path: string, size: number, freePages: number, committed: () => number) {
    this.#files = { main: openSync(path, "r"), wal: openSync(`${path}-wal`, "r+") }
    this.#committed = committed
    this.size = size
    this.freePages = freePages
    for (const last = committed(); this.#frames < last;) this.#frameOf.set(this.#pageIn(++this.#frames), this.#frames)
  }

  /** The size of the WAL, with the frames of open and abandoned transactions. */
  get walBytes(): number {
    return fstatSync(this.#files.wal).size
  }

  get uncommittedBytes(): number {
    return this.walBytes - walBytes(this.#frames)
  }

  get usedBytes(): number {
    return (this.size - this.freePages) * pageBytes
  }

  #load(first: number): void {
    const length = readSync(this.#files.wal, this.#window, 0, this.#window.length, walBytes(first - 1))
    this.#windowFirst = first
    this.#windowCount = Math.floor(length / frameBytes)
  }

  /** Returns the byte offset of a frame in the window. Reads it from the WAL first if necessary. */
  #find(frame: number): number {
    if (frame < this.#windowFirst || frame >= this.#windowFirst + this.#windowCount) this.#load(frame)
    return (frame - this.#windowFirst) * frameBytes
  }

  #pageIn(frame: number): number {
    return this.#window.readUInt32BE(this.#find(frame))
  }

  /** Returns the size of the database if the frame ends a transaction, and otherwise 0. */
  #sizeIn(frame: number): number {
    return this.#window.readUInt32BE(this.#find(frame) + 4)
  }

  /**
   * Returns the last committed frame. `hasSeveral` is false if there was at most one commit since
   * the previous call. The result is then the first new frame that ends a transaction. A rollback
   * can leave frames in the WAL, but none of those ends a transaction.
   */
  #lastFrame(hasSeveral: boolean): number {
    this.#load(this.#frames + 1)
    if (hasSeveral) return this.#committed()
    for (let frame = this.#frames + 1; frame <= this.#frames + this.#windowCount; frame++) {
      if (this.#sizeIn(frame) > 0) return frame
    }
    return this.#windowCount < windowFrames ? this.#frames : this.#committed()
  }

  /**
   * Returns a page of zeros. When the cache of pages is full, it empties the cache and reuses the
   * buffers, so that even a large transaction needs little memory.
   */
  #blank(): Buffer {
    if (this.#known.size >= knownMax) {
      for (const { page } of this.#known.values()) this.#spare.push(page)
      this.#known.clear()
    }
    return this.#spare.pop()?.fill(0) ?? newPage()
  }

  #before(number: number, frame: number): Known {
    const known = this.#known.get(number)
    if (known !== undefined) {
      // Check that the frame on the disk still equals the page in memory. SQLite may have read it
      // again, and any damage would then look like a part of the transaction's change.
      if (readPage(this.#files, number, frame, this.#reread).equals(known.page)) return known
      throw new Error(`frame ${frame} of the writer's WAL is damaged`)
    }
    const page = frame === hole ? this.#blank() : readPage(this.#files, number, frame, this.#blank())
    return { page, checksum: checksumOf(page) }
  }

  #add(number: number, frameBefore: number, isNew: boolean): void {
    const at = this.#find(this.#frameOf.get(number))
    const page = this.#window.subarray(at + frameHeadBytes, at + frameBytes)
    unstamp(number, page)
    if (number === 1) this.freePages = page.readUInt32BE(36)
    const before = isNew ? undefined : this.#before(number, frameBefore)
    const known = before ?? { page: this.#blank(), checksum: 0 }
    known.checksum = this.#out.add(number, page, before)
    known.page.set(page)
    this.#known.set(number, known)
  }

  /**
   * Adds the pages up to frame `last`. Whenever a part is full, yields the fraction of pages done.
   */
  *#addAll(last: number): Generator<number> {
    const first = this.#frames + 1
    const sizeBefore = this.size
    const out = this.#out
    const numbers = new Uint32List()
    const framesBefore = new Uint32List()
    for (let frame = first; frame <= last; frame++) {
      const number = this.#pageIn(frame)
      const before = this.#frameOf.get(number)
      if (before < first || before === hole) {
        numbers.push(number)
        framesBefore.push(before)
      }
      this.#frameOf.set(number, frame)
    }
    this.#frames = last
    const size = this.size = this.#sizeIn(last)
    for (let i = 0; i < numbers.length; i++) {
      if (out.isFull) yield i / numbers.length
      if (numbers.get(i) <= size) this.#add(numbers.get(i), framesBefore.get(i), numbers.get(i) > sizeBefore)
    }
    for (let number = sizeBefore + 1; number <= size; number++) {
      const frame = this.#frameOf.get(number)
      if (frame >= first && frame !== hole) continue
      if (out.isFull) yield 1
      this.#frameOf.set(number, hole)
      this.#known.delete(number)
      out.add(number, zeros)
    }
  }

  /**
   * Yields the parts for the commits since the previous call, and returns the last part. `changes`
   * has the changed rows for watches, in pieces, and a part has at most one piece. The pieces are
   * spread evenly over the parts, because the packer compresses them by references to recent pages.
   */
  *parts(changes: ReadonlyArray<Uint8Array>, end: End, hasSeveral: boolean): Generator<Uint8Array, Uint8Array> {
    const last = this.#lastFrame(hasSeveral)
    const hasPages = last > this.#frames
    const packer = changes.length > 0 ? this.#packer : undefined
    const take = (pieces?: Part["changes"], ending?: End): Uint8Array => {
      const part = this.#out.takePart(pieces, ending)
      return parts.encode(packer?.pack(part) ?? part)
    }
    let sent = 0
    for (const share of hasPages ? this.#addAll(last) : []) {
      const due = Math.floor(share * (changes.length - 1))
      if (sent >= due) yield take()
      for (; sent < due; sent++) yield take(changes.slice(sent, sent + 1))
    }
    for (const piece of changes.slice(sent, -1)) yield take([piece])
    return take(changes.slice(-1), hasPages ? { ...end, size: this.size, freePages: this.freePages } : end)
  }

  /** Throws if a committed frame is damaged. Uncommitted frames may have invalid checksums. */
  check(): void {
    let intact = 0
    scanFrames(this.#files.wal, (frame) => intact = frame)
    if (intact < this.#frames) throw new Error(`frame ${intact + 1} of the writer's WAL is damaged`)
  }

  /** Empties the WAL, so that SQLite can't copy it into the main file when it closes. */
  close(): void {
    ftruncateSync(this.#files.wal)
    closeSync(this.#files.wal)
    closeSync(this.#files.main)
  }
}
