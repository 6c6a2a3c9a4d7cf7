/**
 * Implements `Table`. A table is one version of a `RowStore`: it has the store's rows as they were
 * before a certain write. So `set` changes the store in place, and the old table still has its old
 * rows, for as long as a program keeps it.
 *
 * An old table looks for a row among the later writes first (`LaterWrites.ts`). Before it is
 * written, as after a failed command, it undoes them. If there are many, it does that in a copy of
 * the store. These paths differ only in speed, so servers agree whichever they take.
 */
import * as Equal from "effect/Equal"
import * as Hash from "effect/Hash"
import * as Inspectable from "effect/Inspectable"
import * as Pipeable from "effect/Pipeable"
import * as Predicate from "effect/Predicate"
import type { Kind } from "../encoding/MapSchema.ts"
import { tableId } from "../encoding/SchemaLayout.ts"
import { watch } from "../sorted/GrowthWatch.ts"
import { tally } from "../sorted/SortedTree.ts"
import * as LaterWrites from "./LaterWrites.ts"
import { missing, RowStore, type Visit, type Write } from "./RowStore.ts"

const TypeId = "~titan/Table"

/** A table that is more writes behind than this gets a store of its own when it is written. */
const behindMax = 64

/** The number of rows that `pages` yields at a time. */
export const pageRows = 1024

export type Page<K, V> = readonly [keys: ReadonlyArray<K>, values: ReadonlyArray<V>]

/** Is no part of the generator, because V8 optimizes a plain loop better. */
const pageOf = <K, V>(
  store: RowStore,
  first: number,
  count: number,
  later?: ReadonlyMap<number, Write>
): Page<K, V> => {
  const keys = Array<K>(count)
  const values = Array<V>(count)
  for (let i = 0; i < count; i++) {
    const write = later?.get(first + i)
    keys[i] = (write === undefined ? store.keyAt(first + i) : write.oldKey) as K
    values[i] = (write === undefined ? store.valueAt(first + i) : write.oldValue) as V
  }
  return [keys, values]
}

/**
 * The handler and target of a proxy whose only property is a `Map` with a table's rows. Deep
 * comparisons, such as `assert.deepStrictEqual`, look only at own properties, and an own getter
 * would make each write to a table take twice as long.
 */
class ShownRows implements ProxyHandler<ShownRows> {
  readonly #table: Iterable<readonly [unknown, unknown]>
  /** Is kept only once the proxy is frozen, because a frozen property must have one value. */
  byKey: ReadonlyMap<unknown, unknown> | undefined

  private constructor(table: Iterable<readonly [unknown, unknown]>) {
    this.#table = table
  }

  static of(table: Iterable<readonly [unknown, unknown]>): object {
    const rows = new ShownRows(table)
    return new Proxy(rows, rows)
  }

  get(_: ShownRows, name: PropertyKey): unknown {
    return name === "byKey" ? this.byKey ?? new Map(this.#table) : Reflect.get(this, name)
  }

  getOwnPropertyDescriptor(_: ShownRows, name: PropertyKey): PropertyDescriptor | undefined {
    const own = Reflect.getOwnPropertyDescriptor(this, name)
    return own && { ...own, value: this.get(this, name) }
  }

  preventExtensions(): boolean {
    this.byKey ??= new Map(this.#table)
    return Reflect.preventExtensions(this)
  }
}

/** Has the name of the public type, because error messages show the name of the class. */
export class Table<K, V> extends Inspectable.Class {
  #store: RowStore
  /** The first write that this table lacks. */
  #next: Write
  #later: LaterWrites.ByKey | undefined
  readonly #size: number
  readonly rows: object = ShownRows.of(this)

  constructor(store: RowStore) {
    super()
    this.#store = store
    this.#next = store.head
    this.#size = store.size
  }

  get [TypeId](): typeof TypeId {
    return TypeId
  }

  get size(): number {
    return this.#size
  }

  get #isFarBehind(): boolean {
    return this.#store.head.number - this.#next.number > behindMax
  }

  /** Returns a store that has exactly this table's rows, until another table is written. */
  #settled(): RowStore {
    const old = this.#store
    if (this.#next === old.head) return old
    const store = old.isOpen && !this.#isFarBehind ? old : new RowStore(old)
    store.undo(this.#next)
    this.#store = store
    this.#next = store.head
    this.#later = undefined
    return store
  }

  #writable(): RowStore {
    const store = this.#settled()
    return store.isOpen ? store : new RowStore(store).opened()
  }

  /** Returns the value of a checked key, or `missing`. */
  find(key: K): V | typeof missing {
    const old = this.#isFarBehind
      ? (this.#later ??= new LaterWrites.ByKey(this.#next)).find(key)
      : LaterWrites.valueBefore(this.#next, key)
    if (old !== LaterWrites.untouched) return old as V
    const slot = this.#store.slotOf(key)
    return slot < 0 ? missing : this.#store.valueAt(slot) as V
  }

  with(key: K, value: V): Table<K, V> {
    watch.onEntry?.()
    const store = this.#writable()
    const slot = store.slotOf(key)
    if (slot < 0) tally.entries++
    store.put(slot < 0 ? store.size : slot, key, value)
    return new Table(store)
  }

  without(key: K): Table<K, V> {
    if (this.find(key) === missing) return this
    const store = this.#writable()
    store.remove(store.slotOf(key))
    tally.entries--
    return new Table(store)
  }

  /** Yields all rows in order, in new arrays. Only the last page has fewer than `pageRows`. */
  *pages(): Generator<Page<K, V>, void> {
    const store = this.#store
    const later = new LaterWrites.BySlot(this.#next)
    for (let first = 0; first < this.#size; first += pageRows) {
      yield pageOf(store, first, Math.min(pageRows, this.#size - first), later.from(first))
    }
  }

  /**
   * Calls `visit` at least once for each value that `old` lacks, with the value that `old` has in
   * that slot. Returns false, and calls nothing, if `old` can't be compared.
   */
  forNew(old: unknown, visit: Visit): boolean {
    if (!Predicate.isObjectKeyword(old) || !(#store in old)) return false
    const store = this.#settled()
    if (old.#store === store) store.forWritten(old.#next, visit)
    else store.forUnshared(old.#settled(), visit)
    return true
  }

  *[Symbol.iterator](): Generator<[K, V], void> {
    for (const [keys, values] of this.pages()) {
      for (let i = 0; i < keys.length; i++) yield [keys[i] as K, values[i] as V]
    }
  }

  [Equal.symbol](that: unknown): boolean {
    return isTable(that) && areEqual<unknown, unknown>(this, that, Equal.equals)
  }

  /** Hashes only the size, because the hash of a row may differ between processes. */
  [Hash.symbol](): number {
    return Hash.number(this.#size)
  }

  toJSON(): unknown {
    return { _id: "Table", values: Array.from(this, (row) => row.map(Inspectable.toJson)) }
  }

  pipe() {
    return Pipeable.pipeArguments(this, arguments)
  }
}

export const isTable = (value: unknown): value is Table<unknown, unknown> => Predicate.hasProperty(value, TypeId)

/** Ignores the order of the rows, as Effect does for its maps. */
export const areEqual = <K, V>(a: Table<K, V>, b: Table<K, V>, isSame: (a: V, b: V) => boolean): boolean => {
  if (a.size !== b.size) return false
  for (const [key, value] of a) {
    const other = b.find(key)
    if (other === missing || !isSame(value, other)) return false
  }
  return true
}

const noKey = "a key of a Table must be text, a number other than NaN, a bigint or a boolean; "
  + "for other keys, use a HashMap"

const isKey = (key: unknown): boolean =>
  typeof key === "string" || (typeof key === "number" ? !Number.isNaN(key) : typeof key === "bigint")
  || typeof key === "boolean"

/** Throws for a value that `===` doesn't compare by content, and turns `-0` into `0`. */
export const checked = <K>(key: K): K => {
  if (!isKey(key)) throw new TypeError(noKey)
  return key === 0 ? 0 as K : key
}

export interface Builder<K, V> {
  /** Adds a row, or replaces its value. Throws for an invalid key. */
  readonly add: (key: K, value: V) => void
  /**
   * Adds a row, or returns an error message if its key is invalid or already in the table. Decoding
   * uses this, because it must not silently drop a row.
   */
  readonly addNew: (key: K, value: V) => string | undefined
  /** Returns the table. The builder must not be used after that. */
  readonly end: () => Table<K, V>
}

/**
 * Returns a builder, each of whose steps takes a short time. If the new table is derived from
 * another, pass that table's size as `replaced`, so that `tally` counts only the difference.
 */
export const builder = <K, V>(replaced = 0): Builder<K, V> => {
  // The store stays closed, so that a machine's `initial` holds on to no later write.
  const store = new RowStore()
  const add = (key: K, value: V): void => {
    watch.onEntry?.()
    const slot = store.slotOf(checked(key))
    store.put(slot < 0 ? store.size : slot, checked(key), value)
  }
  return {
    add,
    addNew: (key, value) =>
      !isKey(key) ? noKey : store.slotOf(key) >= 0 ? "a Table has a key twice" : void add(key, value),
    end: () => {
      tally.entries += store.size - replaced
      return new Table(store)
    }
  }
}

/** Makes a table with a `builder`, which explains `replaced`. */
export const fromRows = <K, V>(rows: Iterable<readonly [K, V]>, replaced = 0): Table<K, V> => {
  const { add, end } = builder<K, V>(replaced)
  for (const [key, value] of rows) add(key, value)
  return end()
}

export const kind: Kind<Table<unknown, unknown>> = { id: tableId, name: "Table", is: isTable, areEqual, builder }
