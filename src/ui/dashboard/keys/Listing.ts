/**
 * A *listing* holds the keys and prefixes directly below a prefix, as a directory holds files and
 * subdirectories. It is built from pages of keys. Later changes of keys are applied to it in the
 * order of their revisions.
 */
import { endOf, type Key } from "../state/KeyNames.ts"

/** A change of one key, without its value. */
export interface Change {
  readonly type: "put" | "delete"
  readonly key: Key
  readonly revision: number
  /** The key's version after the change. It is 1 if the change has created the key. */
  readonly version: number
}

/** One item of a listing: a key, or a longer prefix that stands for all keys below it. */
export interface Entry {
  readonly path: Key
  readonly isPrefix: boolean
  /** The number of keys below a prefix, or 1 if the entry is a key. */
  readonly count: number
  /** When the last change arrived, in milliseconds since 1970. 0 if there was none. */
  readonly changedMs: number
}

export interface Listing {
  readonly prefix: Key
  /** The key at which this page begins. For a later page, that is the previous page's `next`. */
  readonly start: Key
  readonly entries: ReadonlyArray<Entry>
  /** The key from which the next page begins, or `undefined` if this is everything. */
  readonly next: Key | undefined
  /** The number of all keys below the prefix. */
  readonly count: number
}

/**
 * Returns the path of the entry that stands for `key` in the listing of `prefix`: the key up to and
 * including its next "/", or the whole key if it has no further one.
 */
const entryPath = (prefix: Key, key: Key): Key => {
  const end = key.indexOf("/", prefix.length)
  return end === -1 ? key : key.slice(0, end + 1)
}

const isPrefix = (prefix: Key, path: Key): boolean => path.length > prefix.length && path.endsWith("/")

/** Turns sorted keys, which all begin with `prefix`, into the entries of its listing. */
export const group = (prefix: Key, keys: ReadonlyArray<Key>): ReadonlyArray<Entry> => {
  const entries: Array<{ path: Key; isPrefix: boolean; count: number; changedMs: number }> = []
  for (const key of keys) {
    const path = entryPath(prefix, key)
    const last = entries.at(-1)
    if (last?.path === path) last.count++
    else entries.push({ path, isPrefix: isPrefix(prefix, path), count: 1, changedMs: 0 })
  }
  return entries
}

/** Returns the smallest key that sorts after an entry and everything below it. */
export const after = (entry: Entry): Key => entry.isPrefix ? endOf(entry.path) ?? entry.path : `${entry.path}\0`

const changed = (entry: Entry | undefined, change: Change, entryOf: () => Entry, nowMs: number): Entry | undefined => {
  if (change.type === "put") {
    if (entry === undefined) return entryOf()
    const added = entry.isPrefix && change.version === 1 ? 1 : 0
    return { ...entry, count: entry.count + added, changedMs: nowMs }
  }
  return entry === undefined || entry.count <= 1 ? undefined : { ...entry, count: entry.count - 1, changedMs: nowMs }
}

const countChange = ({ type, version }: Change): number => type === "delete" ? -1 : version === 1 ? 1 : 0

const compare = (a: Entry, b: Entry): number => a.path < b.path ? -1 : a.path > b.path ? 1 : 0

/**
 * Returns the listing with `changes` applied. The changes must be newer than the revision at which
 * the listing was read. Returns the same object if no change is below its prefix.
 */
export const apply = (listing: Listing, changes: ReadonlyArray<Change>, nowMs: number): Listing => {
  const { next, prefix, start } = listing
  const relevant = changes.filter(({ key }) => key.startsWith(prefix))
  if (relevant.length === 0) return listing
  const entries = new Map(listing.entries.map((entry) => [entry.path, entry]))
  let { count } = listing
  let isSorted = true
  for (const change of relevant) {
    count += countChange(change)
    const path = entryPath(prefix, change.key)
    if (path < start || (next !== undefined && path >= next)) continue
    const before = entries.get(path)
    const entry = changed(
      before,
      change,
      () => ({ path, isPrefix: isPrefix(prefix, path), count: 1, changedMs: nowMs }),
      nowMs
    )
    if (entry === undefined) entries.delete(path)
    else entries.set(path, entry)
    if (before === undefined) isSorted = false
  }
  const values = [...entries.values()]
  return { ...listing, count, entries: isSorted ? values : values.toSorted(compare) }
}

/** Adds the next page to a listing. The total count is taken from the page, which is newer. */
export const append = (listing: Listing, page: Listing): Listing => ({
  ...page,
  start: listing.start,
  entries: [...listing.entries, ...page.entries]
})
