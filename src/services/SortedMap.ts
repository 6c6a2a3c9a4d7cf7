/**
 * An immutable map that keeps its keys in order, for the state of a machine. Use it for paging, for
 * secondary indexes, and for questions such as "which lots end soonest?".
 *
 * The order must be the same in every process and release, so a program can't supply its own.
 * Numbers and times are ordered by size, text by UTF-16 code units, and tuples part by part.
 *
 * @since 0.7.0
 */
import type * as DateTime from "effect/DateTime"
import type * as Equal from "effect/Equal"
import { dual } from "effect/Function"
import type * as Inspectable from "effect/Inspectable"
import * as Option from "effect/Option"
import type * as Pipeable from "effect/Pipeable"
import type * as Schema from "effect/Schema"
import * as MapSchema from "./machine/encoding/MapSchema.ts"
import { hasTransformation } from "./machine/encoding/SchemaLayout.ts"
import { watch } from "./machine/sorted/GrowthWatch.ts"
import { checked, compare, endOfText, endOfTuple, owned } from "./machine/sorted/KeyOrder.ts"
import * as RangeChecks from "./machine/sorted/RangeChecks.ts"
import * as SortedTree from "./machine/sorted/SortedTree.ts"

/**
 * The types of keys. `NaN` and invalid dates have no place in the order, so every function of this
 * module throws a `TypeError` for them.
 *
 * @category models
 * @since 0.7.0
 */
export type Key = boolean | number | bigint | Date | DateTime.Utc | string | ReadonlyArray<Key>

/**
 * A map from `K` to `V`. Iterating over it yields its entries in ascending order of their keys.
 *
 * @category models
 * @since 0.7.0
 */
export interface SortedMap<out K, out V>
  extends Iterable<readonly [K, V]>, Equal.Equal, Pipeable.Pipeable, Inspectable.Inspectable
{
  readonly "~titan/SortedMap": "~titan/SortedMap"
}

const treeOf = <K, V>(self: SortedMap<K, V>): SortedTree.Tree<K, V> => SortedTree.SortedMap.treeOf(self)

/**
 * Returns true if a value is a `SortedMap`.
 *
 * @category operations
 * @since 0.7.0
 */
export const isSortedMap = (value: unknown): value is SortedMap<unknown, unknown> => SortedTree.isSorted(value)

/**
 * Returns a map without entries.
 *
 * **Example** (An index of lots by their end)
 *
 * ```ts
 * import { SortedMap } from "titan-raft"
 *
 * export const byEnd = SortedMap.empty<readonly [endsAtMs: number, lot: string], null>()
 * ```
 *
 * @category constructors
 * @since 0.7.0
 */
export const empty = <K extends Key = never, V = never>(): SortedMap<K, V> => SortedTree.builder<K, V>().end()

/**
 * Makes a map from entries in any order. If a key occurs twice, its last value counts.
 *
 * **Example** (Prices by name)
 *
 * ```ts
 * import { SortedMap } from "titan-raft"
 *
 * export const prices = SortedMap.fromIterable([["fig", 3], ["apple", 1]])
 * ```
 *
 * @category constructors
 * @since 0.7.0
 */
export const fromIterable = <K extends Key, V>(entries: Iterable<readonly [K, V]>): SortedMap<K, V> => {
  const { add, end } = SortedTree.builder<K, V>()
  for (const [key, value] of entries) add(owned(key), value)
  return end()
}

/**
 * Returns the number of entries in constant time.
 *
 * @category operations
 * @since 0.7.0
 */
export const size = <K, V>(self: SortedMap<K, V>): number => treeOf(self).size

/**
 * Returns true if the map has the key.
 *
 * @category operations
 * @since 0.7.0
 */
export const has: {
  <K>(key: K): <V>(self: SortedMap<K, V>) => boolean
  <K, V>(self: SortedMap<K, V>, key: NoInfer<K>): boolean
} = dual(2, <K, V>(self: SortedMap<K, V>, key: K) => treeOf(self).has(checked(key)))

/**
 * Returns the value of a key.
 *
 * @category operations
 * @since 0.7.0
 */
export const get: {
  <K>(key: K): <V>(self: SortedMap<K, V>) => Option.Option<V>
  <K, V>(self: SortedMap<K, V>, key: NoInfer<K>): Option.Option<V>
} = dual(2, <K>(self: SortedMap<K, unknown>, key: K) => {
  // Ask `has` to tell a missing key from an `undefined` value. Passing a default to `get` wouldn't
  // work, because the tree ignores it for keys above its highest one.
  const value = treeOf(self).get(checked(key))
  return value !== undefined || treeOf(self).has(key) ? Option.some(value) : Option.none()
})

/**
 * Returns a map in which the key has the value. It shares most of its memory with the old map.
 *
 * @category operations
 * @since 0.7.0
 */
export const set: {
  <K, V>(key: K, value: V): (self: SortedMap<K, V>) => SortedMap<K, V>
  <K, V>(self: SortedMap<K, V>, key: NoInfer<K>, value: NoInfer<V>): SortedMap<K, V>
} = dual(3, <K, V>(self: SortedMap<K, V>, key: K, value: V) => {
  watch.onEntry?.()
  const tree = treeOf(self).clone()
  if (tree.set(owned(key), value)) SortedTree.tally.entries++
  return new SortedTree.SortedMap(tree)
})

/**
 * Returns a map without the key, or the same map if it lacks the key.
 *
 * @category operations
 * @since 0.7.0
 */
export const remove: {
  <K>(key: K): <V>(self: SortedMap<K, V>) => SortedMap<K, V>
  <K, V>(self: SortedMap<K, V>, key: NoInfer<K>): SortedMap<K, V>
} = dual(2, <K, V>(self: SortedMap<K, V>, key: K) => {
  const tree = treeOf(self).clone()
  if (!tree.delete(checked(key))) return self
  SortedTree.tally.entries--
  return new SortedTree.SortedMap(tree)
})

/**
 * Returns a map with the same keys and other values, for example in the conversion of an upgrade.
 *
 * @category operations
 * @since 0.7.0
 */
export const map: {
  <K, V, W>(change: (value: V, key: K) => W): (self: SortedMap<K, V>) => SortedMap<K, W>
  <K, V, W>(self: SortedMap<K, V>, change: (value: V, key: K) => W): SortedMap<K, W>
} = dual(2, <K, V, W>(self: SortedMap<K, V>, change: (value: V, key: K) => W) => {
  const { add, end } = SortedTree.builder<K, W>(size(self))
  for (const [key, value] of self) add(key, change(value, key))
  return end()
})

/**
 * The first parts of a key that is a tuple.
 *
 * @category models
 * @since 0.7.0
 */
export type FirstParts<K> = K extends readonly [...infer Head, unknown] ? Readonly<Head> | FirstParts<Head> : never

/**
 * Options for `range`. All bounds apply together, so an `after` cursor that a client sends can't
 * reach keys outside `prefix`.
 *
 * @category options
 * @since 0.7.0
 */
export interface Range<K> {
  /**
   * For text keys, the text with which a key must begin. For tuple keys, the parts with which a key
   * must begin; each of these parts must match in full.
   */
  readonly prefix?:
    | (K extends string ? string : K extends ReadonlyArray<unknown> ? K | FirstParts<K> : never)
    | undefined
  /** The lowest key, inclusive. */
  readonly min?: K | FirstParts<K> | undefined
  /**
   * The highest key, inclusive. If it is only the first parts of a tuple, the range includes all
   * keys that begin with these parts.
   */
  readonly max?: K | FirstParts<K> | undefined
  /**
   * The last key of the previous page, also with `reverse`. The range continues after this key,
   * even if the key has been removed from the map.
   */
  readonly after?: K | undefined
  /** Starts at the highest key. Default: false. */
  readonly reverse?: boolean | undefined
  /** The most entries to return. Default: all. */
  readonly limit?: number | undefined
}

/** One end of a range. An open end excludes its key. */
interface End {
  readonly key: unknown
  readonly isOpen: boolean
}

type AnyRange = Pick<Range<unknown>, "after" | "limit" | "max" | "min" | "reverse"> & { readonly prefix?: unknown }

const endsOf = ({ after, max, min, prefix, reverse }: AnyRange): Record<"starts" | "stops", ReadonlyArray<End>> => {
  const lows: Array<End> = []
  const highs: Array<End> = []
  if (min !== undefined) lows.push({ key: checked(min), isOpen: false })
  if (max !== undefined) highs.push({ key: Array.isArray(checked(max)) ? endOfTuple(max) : max, isOpen: false })
  if (prefix !== undefined) {
    lows.push({ key: checked(prefix), isOpen: false })
    highs.push({ key: typeof prefix === "string" ? endOfText(prefix) : endOfTuple(prefix), isOpen: true })
  }
  const [starts, stops] = reverse ? [highs, lows] : [lows, highs]
  if (after !== undefined) starts.push({ key: checked(after), isOpen: true })
  return { starts, stops }
}

/**
 * Returns the entries within the bounds, in order. Its time depends on the number of entries that
 * it returns, and hardly on the size of the map.
 *
 * Throws a `TypeError` for an unknown option, and for one of the wrong type, such as the `prefix`
 * `"ann"` if the keys are tuples.
 *
 * **Example** (Two pages of a search)
 *
 * ```ts
 * import { SortedMap } from "titan-raft"
 *
 * const prices = SortedMap.fromIterable([["fig", 3], ["apple", 1], ["apricot", 2]])
 * const page = SortedMap.range(prices, { prefix: "ap", limit: 1 }) // [["apple", 1]]
 * SortedMap.range(prices, { prefix: "ap", limit: 1, after: page.at(-1)?.[0] }) // [["apricot", 2]]
 * ```
 *
 * @category operations
 * @since 0.7.0
 */
export const range: {
  <K>(bounds?: Range<NoInfer<K>>): <V>(self: SortedMap<K, V>) => Array<readonly [K, V]>
  <K, V>(self: SortedMap<K, V>, bounds?: Range<NoInfer<K>>): Array<readonly [K, V]>
} = dual((args) => isSortedMap(args[0]), <V>(self: SortedMap<unknown, V>, bounds: AnyRange = {}) => {
  const { limit = Infinity, reverse = false } = bounds
  const { starts, stops } = endsOf(bounds)
  RangeChecks.check(treeOf(self), bounds)
  const inOrder = (a: unknown, b: unknown): number => reverse ? compare(b, a) : compare(a, b)
  const start = starts.toSorted((a, b) => inOrder(a.key, b.key) || Number(a.isOpen) - Number(b.isOpen)).at(-1)
  const stop = stops.toSorted((a, b) => inOrder(a.key, b.key) || Number(b.isOpen) - Number(a.isOpen)).at(0)
  const found: Array<readonly [unknown, V]> = []
  for (const entry of reverse ? treeOf(self).entriesReversed(start?.key) : treeOf(self).entries(start?.key)) {
    const beyond = stop === undefined ? -1 : inOrder(entry[0], stop.key)
    if (!(found.length + 1 <= limit) || beyond > 0 || (beyond === 0 && stop?.isOpen)) break
    if (found.length > 0 || !start?.isOpen || compare(entry[0], start.key) !== 0) found.push(entry)
  }
  return found
})

/**
 * The type of the result of `schema`.
 *
 * @category schemas
 * @since 0.7.0
 */
export interface SortedMapSchema<K extends Schema.Constraint, V extends Schema.Constraint>
  extends
    Schema.declareConstructor<SortedMap<K["Type"], V["Type"]>, SortedMap<K["Encoded"], V["Encoded"]>, readonly [K, V]>
{}

/**
 * Returns the schema of a map. In snapshots and in JSON, the map is a list of `[key, value]` pairs.
 *
 * Throws a `TypeError` if the schema of the key has a transformation, because another release of
 * the program could then decode other keys from the same bytes.
 *
 * **Example** (A state with an index)
 *
 * ```ts
 * import { Schema } from "effect"
 * import { SortedMap } from "titan-raft"
 *
 * export const State = Schema.Struct({
 *   titles: SortedMap.schema(Schema.Int, Schema.String),
 *   byEnd: SortedMap.schema(Schema.Tuple([Schema.Date, Schema.Int]), Schema.Null)
 * })
 * ```
 *
 * @category schemas
 * @since 0.7.0
 */
export const schema = <
  K extends Schema.Constraint & { readonly Type: Key; readonly Encoded: Key },
  V extends Schema.Constraint
>(key: K, value: V): SortedMapSchema<K, V> => {
  if (hasTransformation(key.ast)) {
    throw new TypeError(
      "The schema of a SortedMap's key has a transformation, which could change the order. "
        + "Use a schema without one, such as Schema.Date instead of Schema.DateFromMillis"
    )
  }
  return MapSchema.make(SortedTree.kind, key, value)
}
