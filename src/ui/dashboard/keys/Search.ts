/** Finds keys whose names contain a text. Values are not searched. */
import { endOf, type Key, ofText, ownPrefix, toText } from "../state/KeyNames.ts"
import type { Change } from "./Listing.ts"
import type { KeyPage } from "./StoreRequests.ts"

export interface Found {
  readonly keys: ReadonlyArray<Key>
  /** The number of keys that were compared so far. */
  readonly searched: number
  readonly isComplete: boolean
}

export const foundMax = 500
const pageKeys = 20_000

/** Returns a test for keys that contain the text, in upper or lower case. */
export const containing = (text: string): (key: Key) => boolean => {
  const wanted = text.toLowerCase()
  return (key) => toText(key)?.toLowerCase().includes(wanted) === true
}

type ReadKeys = (start: Key, end: Key | undefined, limit: number) => Promise<KeyPage>

/**
 * Yields the keys that begin with the text, and then those that contain it. Titan's own keys, below
 * `ownPrefix`, are searched only if the text begins with that prefix.
 */
export async function* search(text: string, readKeys: ReadKeys): AsyncGenerator<Found> {
  const prefix = ofText(text)
  const first = await readKeys(prefix, endOf(prefix), foundMax)
  const isOwn = text.startsWith(ownPrefix)
  const keys = isOwn ? [...first.keys] : first.keys.filter((key) => !key.startsWith(ownPrefix))
  const known = new Set(keys)
  const isFound = containing(text)
  let searched = 0
  yield { keys: [...keys], searched, isComplete: keys.length >= foundMax }
  const ranges: ReadonlyArray<readonly [Key, Key | undefined]> = isOwn
    ? [[ownPrefix, endOf(ownPrefix)]]
    : [["", ownPrefix], [endOf(ownPrefix) ?? "", undefined]]
  for (const [start, end] of ranges) {
    let next: Key | undefined = start
    while (next !== undefined && keys.length < foundMax) {
      const page: KeyPage = await readKeys(next, end, pageKeys)
      for (const key of page.keys) if (keys.length < foundMax && !known.has(key) && isFound(key)) keys.push(key)
      searched += page.keys.length
      next = page.more ? `${page.keys.at(-1) ?? ""}\0` : undefined
      yield { keys: [...keys], searched, isComplete: false }
    }
  }
  yield { keys: [...keys], searched, isComplete: true }
}

/** Adds keys that were created after the search, and removes deleted ones. */
export const update = (
  keys: ReadonlyArray<Key>,
  changes: ReadonlyArray<Change>,
  isFound: (key: Key) => boolean
): ReadonlyArray<Key> => {
  const relevant = changes.filter(({ key, type, version }) => (type === "delete" || version === 1) && isFound(key))
  if (relevant.length === 0) return keys
  const updated = new Set(keys)
  for (const { key, type } of relevant) {
    if (type === "delete") updated.delete(key)
    else updated.add(key)
  }
  return [...updated]
}
