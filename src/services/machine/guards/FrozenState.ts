/**
 * Keeps a machine's whole state frozen, so that a handler which changes it in place fails on every
 * server, and changes nothing. After each command, a walk compares the new state with the previous
 * one, and freezes only the new parts.
 *
 * Freezing a sample would not do, because a restarted server would have other frozen objects than
 * its peers. Dates, byte arrays and instances of other classes stay changeable, since freezing
 * either has no effect on them, or breaks their caches.
 */
import * as Chunk from "effect/Chunk"
import * as Data from "effect/Data"
import * as HashMap from "effect/HashMap"
import * as HashSet from "effect/HashSet"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import type { Steps } from "../../scheduling/SlicedWork.ts"
import { isSorted } from "../sorted/SortedTree.ts"
import * as TreeChanges from "../sorted/TreeChanges.ts"
import { isTable, type Page, pageRows } from "../table/TableVersion.ts"
import { GuardError } from "./HandlerGlobals.ts"

type Fields = Readonly<Record<string, unknown>>

/** A node of Effect's `HashMap`. */
interface Node {
  readonly children?: ReadonlyArray<Node | undefined>
  /** Marks the slots in use, if `children` omits the empty ones. */
  readonly bitmap?: number
  readonly hash?: number
  readonly key?: unknown
  readonly value?: unknown
  readonly entries?: ReadonlyArray<ReadonlyArray<unknown>>
}

const none: ReadonlyArray<never> = []

/** A walk begins to remember its objects after this many, so that it ends even in a cycle. */
const unrememberedMax = 10_000

const sliceObjects = 5000

const longArray = 32

/** Each level of a `HashMap` uses this many bits of a hash. */
const slotBits = 5

const slots = 1 << slotBits

/** After this many unmatched items in a row, a comparison of arrays looks items up in an index. */
const missesMax = 4

const delegating = (name: "concat" | "filter" | "toSpliced" | "with"): PropertyDescriptor => ({
  value(this: Array<unknown>, ...given: Array<unknown>): unknown {
    return Reflect.apply(Array.prototype[name], [...this], given)
  }
})

/**
 * V8 runs these methods up to 70 times slower on a frozen array, but spreads one at full speed. So
 * a long array gets hidden methods of its own, which work on a copy.
 */
const quickMethods: PropertyDescriptorMap = {
  concat: delegating("concat"),
  filter: delegating("filter"),
  toSpliced: delegating("toSpliced"),
  with: delegating("with"),
  slice: {
    value(this: Array<unknown>, start = 0, end: number = this.length): Array<unknown> {
      const count = (end < 0 ? end + this.length : end) - (start < 0 ? start + this.length : start)
      return Array.prototype.slice.call(count * 50 < this.length ? this : [...this], start, end)
    }
  }
}

const refuse = (): never => {
  throw new GuardError("a handler must not change a Map or a Set of the state; change a copy, as in new Map(old)")
}

/** `Object.freeze` doesn't protect the entries of a `Map` or `Set`, so these hide its methods. */
const readOnly: PropertyDescriptorMap = Object.fromEntries(
  ["add", "clear", "delete", "getOrInsert", "getOrInsertComputed", "set"].map((name) => [name, { value: refuse }])
)

/** The parts of a `Chunk` move when it is balanced, so a comparison would not find them again. */
const frozenChunks = new WeakSet<object>()

const rootOf = (tree: object): Node => (tree as { readonly _root: Node })._root

/** A leaf stands for all slots, because it moves down when it gets a neighbour. */
const childAt = (node: Node | undefined, slot: number): Node | undefined => {
  if (node?.children === undefined) return node
  if (node.bitmap === undefined) return node.children[slot]
  if ((node.bitmap & (1 << slot)) === 0) return undefined
  let at = 0
  for (let lower = node.bitmap & ~(-1 << slot); lower !== 0; lower &= lower - 1) at++
  return node.children[at]
}

const isObject = (value: unknown): value is Fields => typeof value === "object" && value !== null

/** Calls `each` for the items that `old` lacks, and for some that have moved. */
const forNew = <A>(next: ReadonlyArray<A>, old: ReadonlyArray<A>, each: (next: A, old: A) => void): void => {
  let places: Map<A, number> | undefined
  for (let i = 0, at = 0, misses = 0; i < next.length; i++) {
    const item = next[i] as A
    // `Object.is` compares the pointers first, while `===` fetches each item from memory.
    if (at < old.length && Object.is(item, old[at])) at++
    else if (i < old.length && Object.is(item, old[i])) at = i + 1
    else if (at + 1 < old.length && Object.is(item, old[at + 1])) at += 2
    else {
      // New items are seldom frozen, so these have probably moved, as after `filter` or `toSorted`.
      if (misses >= missesMax && isObject(item) && Object.isFrozen(item)) {
        places ??= new Map(Array.from(old, (one, place) => [one, place]))
      }
      const place = places?.get(item)
      if (place === undefined) {
        // Several items in a row may have changed.
        each(item, old[at + misses++] as A)
        continue
      }
      at = place + 1
    }
    misses = 0
  }
}

/** The rows of a table that a walk has yet to visit. */
class UnvisitedRows {
  readonly pages: Iterator<Page<unknown, unknown>, void>

  constructor(pages: UnvisitedRows["pages"]) {
    this.pages = pages
  }
}

export class Freezer {
  /** Pairs of a value and the one that it has replaced. A state may be too deep for recursion. */
  readonly #waiting: Array<unknown> = []
  #count = 0
  #seen: Set<unknown> | undefined

  readonly #visit = (next: unknown, old: unknown): void => {
    if (next !== old && isObject(next)) this.#waiting.push(next, old)
  }

  /** Matches nodes by their slots, so that a value is compared with the old one of the same key. */
  #visitNode(next: Node | undefined, old: Node | undefined, shift: number): void {
    if (next === undefined || next === old) return
    if (next.children !== undefined && old?.children !== undefined && next.bitmap === old.bitmap) {
      // Usually the same slots are in use, and only one child is new.
      for (let at = 0; at < next.children.length; at++) {
        const child = next.children[at]
        if (child !== old.children[at]) this.#visitNode(child, old.children[at], shift + slotBits)
      }
      return
    }
    if (next.children !== undefined) {
      for (let slot = 0; slot < slots; slot++) {
        const child = childAt(next, slot)
        if (child !== undefined) this.#visitNode(child, childAt(old, slot), shift + slotBits)
      }
      return
    }
    // A leaf moves up when its neighbours are removed.
    if (old?.children !== undefined) {
      return this.#visitNode(next, childAt(old, ((next.hash ?? 0) >>> shift) % slots), shift + slotBits)
    }
    this.#visit(next.key, old?.key)
    this.#visit(next.value, old?.value)
    for (const entry of next.entries ?? none) forNew(entry, none, this.#visit)
  }

  #visitFields(next: object, old: unknown): void {
    const before = isObject(old) ? old : undefined
    for (const name in next) {
      const value = (next as Fields)[name]
      if (typeof value === "object" && Object.hasOwn(next, name)) this.#visit(value, before?.[name])
    }
  }

  #freezeArray(next: Array<unknown>, old: unknown): void {
    // Compare copies, because one frozen array would make the loop slow for all arrays.
    forNew(Object.isFrozen(next) ? [...next] : next, Array.isArray(old) ? [...old] : none, this.#visit)
    if (next.length >= longArray && Object.isExtensible(next)) Object.defineProperties(next, quickMethods)
    Object.freeze(next)
  }

  #freezeCollection(next: Map<unknown, unknown> | Set<unknown>, old: unknown): void {
    const before = old instanceof Map || old instanceof Set ? old : new Set()
    if (next instanceof Map) forNew([...next.keys()], [...before.keys()], this.#visit)
    forNew([...next.values()], [...before.values()], this.#visit)
    if (!Object.hasOwn(next, "clear") && Object.isExtensible(next)) Object.defineProperties(next, readOnly)
    // Immer hides the same methods unless the object is frozen, and would fail on a restored state.
    Object.freeze(next)
  }

  /** Visits one page, so that a large table is frozen in slices. */
  #visitPage(rows: UnvisitedRows): void {
    const { done, value: page } = rows.pages.next()
    if (done === true) return
    this.#visit(rows, undefined)
    for (const value of page[1]) this.#visit(value, undefined)
  }

  #freezeOne(next: object, old: unknown): void {
    if (Array.isArray(next)) return this.#freezeArray(next, old)
    const prototype: { readonly constructor?: unknown } | null = Object.getPrototypeOf(next)
    if (prototype !== Object.prototype && prototype !== null) {
      if (isTable(next)) {
        if (!next.forNew(old, this.#visit)) this.#visitPage(new UnvisitedRows(next.pages()))
        return
      }
      if (HashMap.isHashMap(next)) {
        return this.#visitNode(rootOf(next), HashMap.isHashMap(old) ? rootOf(old) : undefined, 0)
      }
      if (isSorted(next)) return TreeChanges.forNew(next, isSorted(old) ? old : undefined, this.#visit)
      if (next instanceof Map || next instanceof Set) return this.#freezeCollection(next, old)
      if (Option.isOption(next) || Result.isResult(next) || HashSet.isHashSet(next)) return this.#visitFields(next, old)
      if (Chunk.isChunk(next) && !frozenChunks.has(next)) {
        frozenChunks.add(next)
        return this.#visitFields(next, undefined)
      }
      if (!(next instanceof Data.Class) && !Schema.isSchema(prototype.constructor)) return
    }
    this.#visitFields(next, old)
    Object.freeze(next)
  }

  #begin(next: unknown, previous: unknown): void {
    // An earlier walk may have ended with an exception.
    if (this.#waiting.length > 0) this.#waiting.length = 0
    this.#count = 0
    this.#visit(next, previous)
  }

  /** Freezes up to `objectsMax` objects. Returns true if the walk has ended. */
  #advance(objectsMax: number): boolean {
    for (let left = objectsMax; left > 0 && this.#waiting.length > 0; left--) {
      const old = this.#waiting.pop()
      const value = this.#waiting.pop() as object
      if (value instanceof UnvisitedRows) {
        this.#visitPage(value)
        left -= pageRows / 16
        continue
      }
      // Remember only objects that may have been met before, so that a restore needs no large set.
      const mayRepeat = ++this.#count > unrememberedMax && Object.isFrozen(value)
      if (mayRepeat && (this.#seen ??= new Set()).size === this.#seen.add(value).size) continue
      this.#freezeOne(value, old)
    }
    if (this.#waiting.length === 0) this.#seen = undefined
    return this.#waiting.length === 0
  }

  /** Freezes the parts of `next` that `previous` lacks. `previous` must be frozen. */
  freeze(next: unknown, previous: unknown): void {
    this.#seen = undefined
    this.#begin(next, previous)
    this.#advance(Infinity)
  }

  /** Freezes a whole state in slices. */
  static *whole(state: unknown): Steps<void> {
    const freezer = new Freezer()
    freezer.#begin(state, undefined)
    while (!freezer.#advance(sliceObjects)) yield
  }
}
