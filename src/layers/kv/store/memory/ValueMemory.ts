/**
 * The memory of the values, outside of Node's heap. Many short values share a page of 64 KiB, and a
 * longer one has a page of its own. Node frees a page when nothing refers to a value in it: no key,
 * no change in the history, and no snapshot that is being written.
 *
 * ```
 * key ──► StoredValue { page, at, length } ──► page: │ value │ value │ value │ …
 * ```
 *
 * A single value in use prevents its whole page from being freed. So when the pages are less than
 * half used, each change of a key checks a few values, and moves those in sparse pages to the page
 * that is being filled. All references to a value see its new place.
 *
 * Strings in the heap would take more memory, and cost about a microsecond more for each put,
 * because the garbage collector would copy each string twice.
 */
import { Buffer } from "node:buffer"
import { type Meta, type Page, sizeOf, type StoredValue, write } from "../StoredValue.ts"

const pageBytes = 1 << 16

/** Longer values have pages of their own, so that little of a page is wasted. */
const sharedBytesMax = pageBytes / 8

/** This many unused bytes in pages are tolerated before values are moved. */
const wasteBytesMax = 16 << 20

/**
 * While pages are sparse, each change checks whether one value should move, and checks one more
 * value for every `bytesPerLook` bytes that it writes or removes.
 */
const bytesPerLook = 256

/**
 * The cost of skipping the empty slot of a deleted key, relative to checking a value. It is low
 * because most slots are empty after most keys were deleted.
 */
const freeSlotLooks = 1 / 32

const makePage = (bytes: number, usedBytes = 0): Page => ({ bytes: Buffer.allocUnsafeSlow(bytes), usedBytes })

/**
 * All stored values are made by this class, so that they have the same object shape, which makes
 * reading their fields faster.
 */
class Placed implements StoredValue {
  page: Page
  at: number
  readonly length: number

  constructor(page: Page, at: number, length: number) {
    this.page = page
    this.at = at
    this.length = length
  }
}

/** A placeholder for a value that is not known yet, such as while a history is being restored. */
export const unknown: StoredValue = new Placed(makePage(0), 0, 0)

/** The values of all keys, indexed by slot (see `KeyTable`). */
interface Slots {
  readonly slots: number
  readonly valueAt: (slot: number) => StoredValue | undefined
}

export class ValueMemory {
  /** The page for the next short values, and how much of it is taken. */
  #page = makePage(0)
  #taken = 0
  /**
   * `#usedBytes` is the total size of the short values that belong to a key. `#heldBytes` is the
   * total size of the pages that contain at least one such value.
   */
  #usedBytes = 0
  #heldBytes = 0
  /** The slot that `tidy` checked last. Its next call goes on from there. */
  #slot = 0

  get heldBytes(): number {
    return this.#heldBytes
  }

  #place(length: number): StoredValue {
    if (length > sharedBytesMax) return new Placed(makePage(length, length), 0, length)
    if (this.#taken + length > this.#page.bytes.length) {
      this.#page = makePage(pageBytes)
      this.#taken = 0
    }
    const at = this.#taken
    this.#taken += length
    return new Placed(this.#page, at, length)
  }

  /**
   * Stores a copy of `value` with its metadata. The copy is needed because `value` belongs to the
   * caller, and may be a view on a buffer that holds many log entries.
   */
  make(value: Uint8Array, meta: Meta): StoredValue {
    const stored = this.#place(sizeOf(value, meta))
    write(stored.page.bytes, stored.at, value, meta)
    return stored
  }

  /** Copies the bytes of a stored value from a snapshot. */
  copy(bytes: Uint8Array): StoredValue {
    const stored = this.#place(bytes.length)
    stored.page.bytes.set(bytes, stored.at)
    return stored
  }

  /** Counts a value as used, because a key has it now. */
  use({ length, page }: StoredValue): void {
    if (length > sharedBytesMax) return
    if (page.usedBytes === 0) this.#heldBytes += page.bytes.length
    page.usedBytes += length
    this.#usedBytes += length
  }

  /** Stops counting a value as used, because its key no longer has it. */
  leave({ length, page }: StoredValue): void {
    if (length > sharedBytesMax) return
    page.usedBytes -= length
    this.#usedBytes -= length
    if (page.usedBytes === 0) this.#heldBytes -= page.bytes.length
  }

  /**
   * Moves a few values out of sparse pages, so that these can be freed. It is called for each
   * change of a key, and does more work the larger `changedBytes` is.
   */
  tidy(keys: Slots, changedBytes: number): void {
    if (this.#heldBytes <= 2 * this.#usedBytes + wasteBytesMax) return
    // Cap `changedBytes`. A long value has its own page, and so makes no shared page sparse.
    // Without the cap, it would cause thousands of checks, which would block the process.
    const looks = 1 + Math.ceil(Math.min(changedBytes, sharedBytesMax) / bytesPerLook)
    for (let left = looks; left > 0;) {
      this.#slot = this.#slot < keys.slots ? this.#slot + 1 : 0
      const stored = keys.valueAt(this.#slot)
      left -= stored === undefined ? freeSlotLooks : 1
      const isSparse = stored !== undefined && stored.page !== this.#page
        && 2 * stored.page.usedBytes < stored.page.bytes.length
      if (isSparse) this.#move(stored)
    }
  }

  #move(stored: StoredValue): void {
    const { at, length, page } = stored
    const copy = this.#place(length)
    copy.page.bytes.set(page.bytes.subarray(at, at + length), copy.at)
    this.leave(stored)
    stored.page = copy.page
    stored.at = copy.at
    this.use(stored)
  }
}
