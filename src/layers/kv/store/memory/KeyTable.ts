/**
 * The keys of the store with their values. Each key has a *slot*: the index of its value in an
 * array that is split into blocks. A hash table finds single keys, and a sorted tree finds ranges.
 * With a million keys, the tree is ten times slower than the hash table for a single key, because
 * it compares the key with 20 others that are scattered in memory.
 *
 * ```
 * key ── hash table ──► slot ──► value          a put of a known key changes nothing else
 * from, to ── tree ──► keys and slots, in order
 * ```
 *
 * A view is a copy-on-write snapshot of the table. After one is taken, the first write to a block
 * of slots, or to a node of the tree, copies that block or node.
 */
import type { ByteKey } from "../ChangeLog.ts"
import type { StoredValue } from "../StoredValue.ts"
import { KeyIndex, LongArray } from "./KeyIndex.ts"
import { countBelow, makeTree, type Tree } from "./Tree.ts"
import { unknown } from "./ValueMemory.ts"

const blockSlots = 256

type Block = Array<StoredValue | undefined>

/** The keys and values at one moment. */
export class KeyView {
  protected readonly order: Tree<ByteKey, number>
  protected readonly blocks: Array<Block>

  constructor(order: Tree<ByteKey, number>, blocks: Array<Block>) {
    this.order = order
    this.blocks = blocks
  }

  get size(): number {
    return this.order.size
  }

  /** Returns `undefined` for a free slot. */
  valueAt(slot: number): StoredValue | undefined {
    return this.blocks[Math.floor(slot / blockSlots)]?.[slot % blockSlots]
  }

  protected at(slot: number): StoredValue {
    return this.valueAt(slot) ?? unknown
  }

  has(key: ByteKey): boolean {
    return this.order.get(key) !== undefined
  }

  get(key: ByteKey): StoredValue | undefined {
    const slot = this.order.get(key)
    return slot === undefined ? undefined : this.at(slot)
  }

  /** Returns the number of keys from `from` to `to`, which is not part of the range. */
  count(from: ByteKey, to: ByteKey): number {
    return from < to ? countBelow(this.order, to) - countBelow(this.order, from) : 0
  }

  /** Returns the keys from `from` on, in order, with their values. */
  *entries(from?: ByteKey): Generator<[ByteKey, StoredValue], void> {
    for (const [key, slot] of this.order.entries(from, ["", 0])) yield [key, this.at(slot)]
  }

  /** Returns the keys before `to`, the last one first, with their values. */
  *entriesBefore(to: ByteKey): Generator<[ByteKey, StoredValue], void> {
    for (const [key, slot] of this.order.entriesReversed(to, ["", 0], true)) yield [key, this.at(slot)]
  }

  /** Returns the last key before `key`. */
  nextLowerKey(key: ByteKey): ByteKey | undefined {
    return this.order.nextLowerKey(key)
  }
}

/** The methods that reads use. */
export type ReadableKeys = Pick<KeyView, "has" | "get" | "count" | "entries" | "entriesBefore" | "nextLowerKey">

export class KeyTable extends KeyView {
  readonly #index = new KeyIndex()
  /** Slots of deleted keys. */
  readonly #free = new LongArray<number>()
  #freeCount = 0
  #next = 0
  /** Caches the last lookup, because a write usually comes right after a read of the same key. */
  #latestKey: ByteKey | undefined
  #latestSlot: number | undefined
  /**
   * For each block, the value of `#viewCount` when the block was created or copied. If the count
   * has grown since, a view shares the block, and a write must copy it first.
   */
  readonly #views: Array<number> = []
  #viewCount = 0

  constructor() {
    super(makeTree<ByteKey, number>(), [])
  }

  /** Returns the slot of a key. The key keeps that slot until it is deleted. */
  slotOf(key: ByteKey): number | undefined {
    if (key === this.#latestKey) return this.#latestSlot
    this.#latestKey = key
    this.#latestSlot = this.#index.find(key)
    return this.#latestSlot
  }

  /** Returns the key whose bytes are between `from` and `to`, if the table has it. */
  findBytes(bytes: Uint8Array, from: number, to: number): ByteKey | undefined {
    const slot = this.#index.findBytes(bytes, from, to)
    if (slot === undefined) return undefined
    this.#latestKey = this.#index.keyAt(slot)
    this.#latestSlot = slot
    return this.#latestKey
  }

  override has(key: ByteKey): boolean {
    return this.slotOf(key) !== undefined
  }

  override get(key: ByteKey): StoredValue | undefined {
    const slot = this.slotOf(key)
    return slot === undefined ? undefined : this.at(slot)
  }

  set(key: ByteKey, value: StoredValue): void {
    const slot = this.slotOf(key) ?? this.#add(key)
    this.#write(slot, value)
  }

  /** Sets a key that the table doesn't have, without searching for it. */
  add(key: ByteKey, value: StoredValue): void {
    this.#write(this.#add(key), value)
  }

  delete(key: ByteKey): void {
    const slot = this.slotOf(key)
    if (slot === undefined) return
    this.#latestKey = undefined
    this.#index.delete(key, slot)
    this.order.delete(key)
    this.#write(slot, undefined)
    this.#free.set(this.#freeCount++, slot)
  }

  #add(key: ByteKey): number {
    const slot = (this.#freeCount > 0 ? this.#free.get(--this.#freeCount) : undefined) ?? this.#next++
    this.#latestKey = undefined
    this.#index.add(key, slot)
    this.order.set(key, slot)
    return slot
  }

  #write(slot: number, value: StoredValue | undefined): void {
    const at = Math.floor(slot / blockSlots)
    let block = this.blocks[at]
    if (block === undefined || this.#views[at] !== this.#viewCount) {
      block = block?.slice() ?? []
      this.blocks[at] = block
      this.#views[at] = this.#viewCount
    }
    block[slot % blockSlots] = value
  }

  /** The number of slots. Some may be free. */
  get slots(): number {
    return this.#next
  }

  /** Returns the values of all slots in order, block by block. */
  get valuesBySlot(): Iterable<ReadonlyArray<StoredValue | undefined>> {
    return this.blocks
  }

  /** Returns the present keys and values, which later writes don't change. */
  view(): KeyView {
    this.#viewCount++
    return new KeyView(this.order.clone(), this.blocks.slice())
  }
}
