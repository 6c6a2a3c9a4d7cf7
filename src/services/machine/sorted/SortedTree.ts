/**
 * Implements `SortedMap` with a B-tree from the library `sorted-btree`. A snapshot stores only the
 * entries, and a restore builds a new tree from them. So neither the tree's shape nor the library's
 * version affects a handler or the hash of a state.
 */
import * as Equal from "effect/Equal"
import * as Hash from "effect/Hash"
import * as Inspectable from "effect/Inspectable"
import * as Pipeable from "effect/Pipeable"
import * as Predicate from "effect/Predicate"
import sortedBTree from "sorted-btree"
import type { Kind } from "../encoding/MapSchema.ts"
import { sortedMapId } from "../encoding/SchemaLayout.ts"
import { watch } from "./GrowthWatch.ts"
import { compare, isKey, noKey } from "./KeyOrder.ts"

// In Node, importing this CommonJS module gives its whole `exports` object. A bundler gives its
// default export instead.
const BTree = "default" in sortedBTree ? sortedBTree.default : sortedBTree

export type Tree<K, V> = InstanceType<typeof BTree<K, V>>

const TypeId = "~titan/SortedMap"

const treeKey = Symbol.for("titan/SortedMap/tree")

/**
 * Deep comparisons, such as `assert.deepStrictEqual`, look at own properties. They must see the
 * entries and not the tree, whose shape depends on the order of the updates.
 */
const shownEntries: PropertyDescriptor = {
  enumerable: true,
  get(this: Iterable<unknown>) {
    return [...this]
  }
}

/** Has the name of the public type, because error messages show the name of the class. */
export class SortedMap<K, V> extends Inspectable.Class {
  readonly #tree: Tree<K, V>

  constructor(tree: Tree<K, V>) {
    super()
    this.#tree = tree
    Object.defineProperty(this, "entries", shownEntries)
  }

  /** Returns the B-tree of a map, even if another copy of this module has created the map. */
  static treeOf<K, V>(map: Iterable<readonly [K, V]>): Tree<K, V> {
    return (map as SortedMap<K, V>)[treeKey]
  }

  get [treeKey](): Tree<K, V> {
    return this.#tree
  }

  get [TypeId](): typeof TypeId {
    return TypeId
  }

  [Symbol.iterator](): Iterator<readonly [K, V]> {
    return this.#tree.entries()
  }

  [Equal.symbol](that: unknown): boolean {
    return isSorted(that) && areEqual<unknown, unknown>(this, that, Equal.equals)
  }

  /** Hashes only the size, because the hash of an entry's value may differ between processes. */
  [Hash.symbol](): number {
    return Hash.number(this.#tree.size)
  }

  toJSON(): unknown {
    return { _id: "SortedMap", values: Array.from(this, (entry) => entry.map(Inspectable.toJson)) }
  }

  pipe() {
    return Pipeable.pipeArguments(this, arguments)
  }
}

export const isSorted = (value: unknown): value is SortedMap<unknown, unknown> => Predicate.hasProperty(value, TypeId)

export const areEqual = <K, V>(
  a: Iterable<readonly [K, V]>,
  b: Iterable<readonly [K, V]>,
  isSame: (a: V, b: V) => boolean
): boolean => {
  const others = b[Symbol.iterator]()
  for (const [key, value] of a) {
    const other = others.next()
    if (other.done || compare(key, other.value[0]) !== 0 || !isSame(value, other.value[1])) return false
  }
  return others.next().done === true
}

/**
 * Counts the entries that this process has added to sorted maps and tables, minus those it has
 * removed. `MemoryKeeper.ts` uses the count's change during a command to estimate how much the
 * machine grew.
 */
export const tally: { entries: number } = { entries: 0 }

export interface Builder<K, V> {
  /** Adds an entry. The caller must have validated the key. */
  readonly add: (key: K, value: V) => void
  /**
   * Adds an entry, or returns an error message if its key is invalid or already in the map.
   * Decoding uses this, because it must not silently drop an entry.
   */
  readonly addNew: (key: K, value: V) => string | undefined
  readonly end: () => SortedMap<K, V>
}

/**
 * Returns a builder for a map. If the new map is derived from another, pass that map's size as
 * `replaced`. The new map usually replaces the old one, so `tally` then counts only the difference
 * in size.
 */
export const builder = <K, V>(replaced = 0): Builder<K, V> => {
  const tree = new BTree<K, V>(undefined, compare)
  return {
    add: (key, value) => {
      watch.onEntry?.()
      tree.set(key, value)
    },
    addNew: (key, value) => !isKey(key) ? noKey : tree.set(key, value) ? undefined : "a SortedMap has a key twice",
    end: () => {
      tally.entries += tree.size - replaced
      return new SortedMap(tree)
    }
  }
}

export const kind: Kind<SortedMap<unknown, unknown>> = {
  id: sortedMapId,
  name: "SortedMap",
  is: isSorted,
  areEqual,
  builder
}

/**
 * Returns a problem if `key` is invalid or doesn't come after `previous`. That happens if a handler
 * has modified a key after reading it from the map. Such a map must not be written to a snapshot,
 * because a restore would give it another order, or fail.
 */
export const disorderAt = (key: unknown, previous: unknown): string | undefined =>
  isKey(key) && (previous === undefined || compare(previous, key) < 0)
    ? undefined
    : "a key of a SortedMap was modified; copy a Date or a tuple before you change it"
