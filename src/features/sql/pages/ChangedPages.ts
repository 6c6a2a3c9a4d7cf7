/**
 * The changed pages of a transaction, as the log carries them. A large transaction has many parts.
 *
 * ```
 * pages = (number u32 · checksum u32 · isNew u8 · (length u16 · offset u16 · bytes)… · 0 u16)…
 * ```
 *
 * Numbers are little-endian. Each range of bytes overwrites a part of the page's previous content,
 * or of a page of zeros if the page is new. `checksum` is the page's checksum after the change.
 */
import { Buffer } from "node:buffer"
import { crc32 } from "node:zlib"
import { bytes, count, flag, list, struct, type TypeOf } from "../../../layers/wire/Encoding.ts"
import { codecOf } from "../model/Messages.ts"

export const pageBytes = 4096

/**
 * The end of a transaction. `size` is the database's new number of pages, and is absent if that
 * number stays the same.
 */
const end = struct({ reply: bytes }, { size: count, freePages: count, isUnrecorded: flag })
export type End = TypeOf<typeof end>

/**
 * One log entry's share of a transaction. `changes` has the changed rows, for watches. `before` is
 * the XOR of the checksums that the pages had before, leaving out new pages. With `isPacked`,
 * `changes` is compressed by references to earlier bytes, including `pages` (`RecentBytes.ts`).
 */
const part = struct({ pages: bytes, before: count, changes: list(bytes) }, { end, isPacked: flag })
export type Part = TypeOf<typeof part>

export const parts = codecOf(1, part)

export const emptyPart: Part = { pages: new Uint8Array(), before: 0, changes: [] }

/**
 * SQLite leaves these bytes of the first page unused. Each server keeps its file's *stamp* there:
 * the log position of the last command that changed the file, and a checksum of all pages.
 */
export const stampAt = 72
export const stampBytes = 20

export const newPage = (): Buffer => Buffer.from(new ArrayBuffer(pageBytes))

export const zeros = newPage()

/** Removes the stamp of a page that was read from a file. */
export const unstamp = (number: number, page: Uint8Array): void => {
  if (number === 1) page.fill(0, stampAt, stampAt + stampBytes)
}

export const checksumOf = (page: Uint8Array): number => crc32(page)

/** Returns the page of an empty database in WAL mode (https://sqlite.org/fileformat.html). */
export const firstPage = (): Buffer => {
  const page = newPage()
  page.write("SQLite format 3\0")
  page.set([pageBytes >> 8, 0, 2, 2, 0, 64, 32, 32, 0, 0, 0, 1, 0, 0, 0, 1], 16)
  page.writeUInt32BE(1, 92)
  page.set([13, 0, 0, 0, 0, pageBytes >> 8], 100)
  return page
}

export const wordsOf = ({ buffer, byteOffset, length }: Uint8Array): Int32Array =>
  new Int32Array(buffer, byteOffset, length >> 2)

/**
 * The limits on the bytes and the pages of one part. A server needs a few milliseconds to apply a
 * part of that size.
 */
export const partBytes = 256 << 10
export const partPages = 256

const headBytes = 9
const pageWords = pageBytes / 4

/** Up to this many words, a loop copies faster than a call into Node's native code. */
const shortWords = 32

/** Collects the pages of one part. Pages must begin at a multiple of four bytes in their memory. */
export class PartWriter {
  readonly #out = Buffer.allocUnsafeSlow(partBytes + 2 * pageBytes)
  #at = 0
  #count = 0
  #before = 0

  get isFull(): boolean {
    return this.#at >= partBytes || this.#count >= partPages
  }

  #addRanges(a: Int32Array, b: Int32Array, page: Buffer): void {
    const out = this.#out
    for (let i = 0; i < pageWords; i++) {
      if (a[i] === b[i]) continue
      let end = i + 1
      // Continue the range across a single unchanged word, because the head of a new range would
      // take as many bytes as that word.
      while (end < pageWords && (a[end] !== b[end] || (end + 1 < pageWords && a[end + 1] !== b[end + 1]))) end++
      this.#at = out.writeUInt16LE(4 * i, out.writeUInt16LE(4 * (end - i), this.#at))
      if (end - i > shortWords) this.#at += page.copy(out, this.#at, 4 * i, 4 * end)
      else for (let at = 4 * i; at < 4 * end; at++) out[this.#at++] = page[at] as number
      i = end
    }
  }

  /**
   * Adds the bytes in which `page` differs from `previous`, and returns the page's checksum.
   * Without `previous`, the page is new.
   */
  add(number: number, page: Buffer, previous?: { readonly page: Buffer; readonly checksum: number }): number {
    const out = this.#out
    const checksum = checksumOf(page)
    this.#at = out.writeUInt32LE(checksum, out.writeUInt32LE(number, this.#at))
    out[this.#at++] = Number(previous === undefined)
    this.#addRanges(wordsOf(previous?.page ?? zeros), wordsOf(page), page)
    this.#at = out.writeUInt16LE(0, this.#at)
    this.#count++
    this.#before ^= previous?.checksum ?? 0
    return checksum
  }

  /** Returns the part, whose `pages` are valid until the next `add`, and begins the next one. */
  takePart(changes: Part["changes"] = [], end?: End): Part {
    const part = { pages: this.#out.subarray(0, this.#at), before: this.#before >>> 0, changes, ...(end && { end }) }
    this.#at = this.#count = this.#before = 0
    return part
  }

  /** Like `takePart`, but returns the part in encoded form. */
  take(changes?: Part["changes"], end?: End): Uint8Array {
    return parts.encode(this.takePart(changes, end))
  }
}

export interface Patch {
  readonly number: number
  readonly checksum: number
  readonly isNew: boolean
  /** The offset in `pages` at which this page's ranges of changed bytes begin. */
  readonly at: number
}

const u16 = (from: Uint8Array, at: number): number => (from[at] ?? 0) | (from[at + 1] ?? 0) << 8
const u32 = (from: Uint8Array, at: number): number => (u16(from, at) | u16(from, at + 2) << 16) >>> 0

export const patchesOf = (pages: Uint8Array): ReadonlyArray<Patch> => {
  const patches: Array<Patch> = []
  for (let at = 0; at < pages.length; at += 2) {
    patches.push({
      number: u32(pages, at),
      checksum: u32(pages, at + 4),
      isNew: pages[at + 8] === 1,
      at: at + headBytes
    })
    for (at += headBytes; u16(pages, at) > 0;) at += 4 + u16(pages, at)
  }
  return patches
}

export const applyPatch = (pages: Uint8Array, patch: Patch, page: Uint8Array): void => {
  for (let { at } = patch, length; (length = u16(pages, at)) > 0; at += 4 + length) {
    page.set(pages.subarray(at + 4, at + 4 + length), u16(pages, at + 2))
  }
}
