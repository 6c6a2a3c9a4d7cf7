/**
 * Holds the rows of a `Table`, and changes them in place. Each write is recorded with what it has
 * replaced, so that the tables from before it still find their rows (`TableVersion.ts`).
 *
 * Rows lie in *slots*. A new row gets the next slot, and the last row moves into the slot of a
 * removed one. So the order depends only on the writes, and a snapshot keeps it. It must never
 * change, because stored logs depend on it.
 */
import { RowIndex, rowsMax } from "./RowIndex.ts"

/** Stands for the key and the value of an empty slot. A program may load this module twice. */
export const missing: unique symbol = Symbol.for("titan/Table/missing")

/**
 * One write to a slot. The writes of a store form a list that leads from older to newer ones, and
 * ends with a blank. The store refers only to that blank, so a write is garbage unless a table from
 * before it is alive.
 */
export class Write {
  readonly number: number
  slot = 0
  key: unknown = missing
  oldKey: unknown = missing
  oldValue: unknown = missing
  next: Write | undefined = undefined

  constructor(number: number) {
    this.number = number
  }
}

export type Visit = (value: unknown, old: unknown) => void

/** Has the mark of the store that may change it, and then the key and the value of each row. */
type Page = Array<unknown>

const pageBits = 8
const pageMask = (1 << pageBits) - 1

const cellOf = (slot: number): number => 1 + 2 * (slot & pageMask)

const writesMin = 256

let captures = 0

/**
 * Closes all stores, so that the next write to each goes to a copy. Call it when slow work, such as
 * a snapshot, takes a state. Otherwise that work would have to read all writes since then, in one
 * long pause. No result depends on it.
 */
export const closeAll = (): void => void captures++

export class RowStore {
  size: number
  /** The blank for the next write. */
  head: Write = new Write(0)
  readonly #pages: Array<Page>
  #mark: object = {}
  /** Absent until it is needed, and while it changes, so that a stack overflow can't spoil it. */
  #index: RowIndex | undefined
  #captures: number = captures
  #writesMax = 0
  /** Caches the latest search, because a handler usually reads a row and then writes it. */
  #lastKey: unknown = missing
  #lastSlot = -1

  /** Makes an empty store, or a copy that shares the pages of `from`. The new store is closed. */
  constructor(from?: RowStore) {
    this.size = from?.size ?? 0
    this.#pages = from === undefined ? [] : from.#pages.slice()
    if (from === undefined) return
    from.#mark = {}
    this.#index = from.#index && new RowIndex(from.#index)
  }

  /**
   * True if a write may change this store. A store closes after about one write for each row. So a
   * table that a program keeps forever holds on to a limited number of writes.
   */
  get isOpen(): boolean {
    return this.head.number < this.#writesMax && this.#captures === captures
  }

  /** Opens a new store. */
  opened(): this {
    this.#writesMax = this.head.number + Math.max(writesMin, this.size)
    return this
  }

  keyAt(slot: number): unknown {
    return (this.#pages[slot >> pageBits] as Page)[cellOf(slot)]
  }

  valueAt(slot: number): unknown {
    return (this.#pages[slot >> pageBits] as Page)[cellOf(slot) + 1]
  }

  #indexed(): RowIndex {
    if (this.#index !== undefined) return this.#index
    const index = new RowIndex()
    for (let slot = 0; slot < this.size; slot++) index.add(this.keyAt(slot), slot)
    return this.#index = index
  }

  /** Returns -1 for a missing key. */
  slotOf(key: unknown): number {
    if (key === this.#lastKey) return this.#lastSlot
    this.#lastSlot = this.size === 0 ? -1 : this.#indexed().find(key, this)
    this.#lastKey = key
    return this.#lastSlot
  }

  #ownPage(number: number): Page {
    const page = this.#pages[number]
    if (page?.[0] === this.#mark) return page
    const copy = page?.slice() ?? []
    copy[0] = this.#mark
    return this.#pages[number] = copy
  }

  #reindex(slot: number, oldKey: unknown, key: unknown): void {
    if (slot >= rowsMax) throw new Error(`a Table holds at most ${rowsMax} rows; remove some, or use several tables`)
    const index = this.#indexed()
    this.#index = undefined
    this.#lastKey = missing
    if (oldKey !== missing) index.remove(oldKey, slot)
    if (key !== missing) index.add(key, slot)
    this.#index = index
  }

  /** Replaces a row, adds one at the end, or empties the last slot. No other row may have `key`. */
  put(slot: number, key: unknown, value: unknown): void {
    const write = this.head
    const next = new Write(write.number + 1)
    const page = this.#ownPage(slot >> pageBits)
    const cell = cellOf(slot)
    const oldKey = slot < this.size ? page[cell] : missing
    if (oldKey !== key) this.#reindex(slot, oldKey, key)
    // Call no function from here on, so that a stack overflow can't leave half of a write.
    write.slot = slot
    write.key = key
    write.oldKey = oldKey
    if (slot < this.size) write.oldValue = page[cell + 1]
    else this.size++
    this.head = write.next = next
    if (key === missing) {
      this.size--
      if (cell === 1) this.#pages.length--
      else page.length = cell
    } else {
      if (oldKey !== key) page[cell] = key
      page[cell + 1] = value
    }
  }

  remove(slot: number): void {
    const last = this.size - 1
    const key = this.keyAt(last)
    const value = this.valueAt(last)
    this.put(last, missing, missing)
    if (slot < last) this.put(slot, key, value)
  }

  /** Takes back `first` and all later writes, which this store or its original has recorded. */
  undo(first: Write): void {
    const writes: Array<Write> = []
    for (let write = first; write.next !== undefined; write = write.next) writes.push(write)
    for (const { oldKey, oldValue, slot } of writes.toReversed()) this.put(slot, oldKey, oldValue)
  }

  /**
   * Calls `visit` once for each slot that `first` or a later write has changed, with its value now
   * and before `first`. The values in between were never part of a state, so they aren't frozen.
   */
  forWritten(first: Write, visit: Visit): void {
    // Most commands have one or two writes, for which a set would only cost time.
    const visited = this.head.number - first.number > 2 ? new Set<number>() : undefined
    for (let write = first; write.next !== undefined; write = write.next) {
      const { slot } = write
      if (slot >= this.size || (write !== first && slot === first.slot) || visited?.has(slot)) continue
      visited?.add(slot)
      visit(this.valueAt(slot), write.oldValue)
    }
  }

  /** Calls `visit` for each value in a page that `old` doesn't share. */
  forUnshared(old: RowStore, visit: Visit): void {
    for (let number = 0; number < this.#pages.length; number++) {
      const page = this.#pages[number] as Page
      const before = old.#pages[number]
      if (page !== before) { for (let cell = 2; cell < page.length; cell += 2) visit(page[cell], before?.[cell]) }
    }
  }
}
