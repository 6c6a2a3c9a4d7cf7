/**
 * Lets an old table read its rows from a store that has changed since. The first later write to a
 * key or a slot has recorded the table's row. Reading copies no page, because a replay may hold
 * thousands of old tables.
 */
import { missing, type Write } from "./RowStore.ts"

/** Stands for a key that no later write has touched, so that the store has its value. */
export const untouched: unique symbol = Symbol("untouched")

/** Returns the value that a key had before `first`, or `missing`, or `untouched`. */
export const valueBefore = (first: Write, key: unknown): unknown => {
  for (let write = first; write.next !== undefined; write = write.next) {
    if (write.oldKey === key) return write.oldValue
    if (write.key === key) return missing
  }
  return untouched
}

/** Filling a map takes about as long as this many searches through the writes. */
const searchesMax = 16

/** Does what `valueBefore` does, but quickly for many keys. */
export class ByKey {
  readonly #values = new Map<unknown, unknown>()
  #unread: Write
  #searches = 0

  constructor(first: Write) {
    this.#unread = first
  }

  find(key: unknown): unknown {
    if (++this.#searches <= searchesMax) return valueBefore(this.#unread, key)
    const values = this.#values
    for (let write = this.#unread; write.next !== undefined; write = this.#unread = write.next) {
      if (!values.has(write.oldKey)) values.set(write.oldKey, write.oldValue)
      if (!values.has(write.key)) values.set(write.key, missing)
    }
    return values.has(key) ? values.get(key) : untouched
  }
}

/** Serves one iteration over a table, during which the store may go on changing. */
export class BySlot {
  readonly #writes = new Map<number, Write>()
  #unread: Write

  constructor(first: Write) {
    this.#unread = first
  }

  /** Returns each slot's first write, except for slots below `slotMin`. Never an empty map. */
  from(slotMin: number): ReadonlyMap<number, Write> | undefined {
    const writes = this.#writes
    for (let write = this.#unread; write.next !== undefined; write = this.#unread = write.next) {
      if (write.slot >= slotMin && !writes.has(write.slot)) writes.set(write.slot, write)
    }
    return writes.size === 0 ? undefined : writes
  }
}
