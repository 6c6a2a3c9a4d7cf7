/**
 * Finds the watchers of a key. The cost depends on how many watchers are found, and on how many
 * different lengths the watched prefixes have. A lookup does not go through all watchers.
 */
import type { Keys } from "../full-path/Operations.ts"
import { type KeySet, rangeOf } from "../rights/KeySet.ts"
import * as ByteKeys from "../store/ByteKeys.ts"
import type { ByteKey } from "../store/ChangeLog.ts"
import type { Range } from "../store/Reads.ts"
import { WatchIntervals } from "./WatchIntervals.ts"

/** A range of watched keys. `kind` decides in which of the index's three tables it is stored. */
export interface WatchedKeys {
  readonly range: Range
  readonly kind: "key" | "prefix" | "range"
}

const toWatched = (range: Range): WatchedKeys => ({
  range,
  kind: range.to === rangeOf(range.from).to ? "prefix" : "range"
})

const requestedKeys = (keys: Keys): WatchedKeys => {
  const from = ByteKeys.ofBytes(keys.from)
  if (keys.to === undefined) return { range: { from, to: `${from}\0` }, kind: "key" }
  const to = ByteKeys.ofBytes(keys.to)
  if (to !== "") return toWatched({ from, to })
  // Keys are not empty, so "\0" is the first one.
  return toWatched({ from: from === "\0" ? "" : from, to: ByteKeys.end })
}

/**
 * Returns the ranges of `keys` that the client may see. Only these are indexed, so changes of
 * hidden keys cause no work for the watcher.
 */
export const watchedKeys = (keys: Keys, visible?: KeySet): ReadonlyArray<WatchedKeys> => {
  const requested = requestedKeys(keys)
  return visible?.within(requested.range).map(toWatched) ?? [requested]
}

type Watchers<T> = Map<ByteKey, Set<T>>

const addTo = <T>(watchers: Watchers<T>, key: ByteKey, watcher: T): void => {
  const known = watchers.get(key)
  if (known === undefined) watchers.set(key, new Set([watcher]))
  else known.add(watcher)
}

const deleteFrom = <T>(watchers: Watchers<T>, key: ByteKey, watcher: T): void => {
  const known = watchers.get(key)
  known?.delete(watcher)
  if (known?.size === 0) watchers.delete(key)
}

/** Maps keys to their watchers. The `parts` of one watcher must not overlap. */
export class WatchIndex<T extends { readonly parts: ReadonlyArray<WatchedKeys> }> {
  readonly #keys: Watchers<T> = new Map()
  /** The watchers of prefixes, grouped by the length of the prefix. */
  readonly #prefixes = new Map<number, Watchers<T>>()
  readonly #ranges = new WatchIntervals<WatchedKeys>()
  /** The watcher of each part in `#ranges`. */
  readonly #watcherOf = new Map<WatchedKeys, T>()

  add(watcher: T): void {
    for (const part of watcher.parts) this.#addPart(watcher, part)
  }

  delete(watcher: T): void {
    for (const part of watcher.parts) this.#deletePart(watcher, part)
  }

  #addPart(watcher: T, part: WatchedKeys): void {
    const { kind, range } = part
    if (kind === "range") {
      this.#watcherOf.set(part, watcher)
      return this.#ranges.add(part)
    }
    if (kind === "key") return addTo(this.#keys, range.from, watcher)
    const { length } = range.from
    const known = this.#prefixes.get(length)
    const prefixes: Watchers<T> = known ?? new Map()
    if (known === undefined) this.#prefixes.set(length, prefixes)
    addTo(prefixes, range.from, watcher)
  }

  #deletePart(watcher: T, part: WatchedKeys): void {
    const { kind, range } = part
    if (kind === "range") {
      this.#watcherOf.delete(part)
      return this.#ranges.delete(part)
    }
    if (kind === "key") return deleteFrom(this.#keys, range.from, watcher)
    const { length } = range.from
    const prefixes = this.#prefixes.get(length)
    if (prefixes === undefined) return
    deleteFrom(prefixes, range.from, watcher)
    if (prefixes.size === 0) this.#prefixes.delete(length)
  }

  /** Calls `visit` for each watcher of `key`. `visit` may delete the watcher. */
  visit(key: ByteKey, visit: (watcher: T) => void): void {
    if (this.#keys.size > 0) this.#keys.get(key)?.forEach(visit)
    for (const [length, prefixes] of this.#prefixes) {
      if (length <= key.length) prefixes.get(key.slice(0, length))?.forEach(visit)
    }
    if (this.#ranges.size === 0) return
    this.#ranges.visit(key, (part) => {
      const watcher = this.#watcherOf.get(part)
      if (watcher !== undefined) visit(watcher)
    })
  }
}
