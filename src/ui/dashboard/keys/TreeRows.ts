/** The visible rows of the tree of keys, from top to bottom. */
import { type Key, ownPrefix } from "../state/KeyNames.ts"
import type { Entry, Listing } from "./Listing.ts"

export type Row =
  | {
    readonly kind: "entry"
    readonly id: string
    readonly level: number
    readonly entry: Entry
    readonly isOpen: boolean
  }
  /** Loads the next page of a prefix. */
  | { readonly kind: "more"; readonly id: string; readonly level: number; readonly prefix: Key }
  | { readonly kind: "loading"; readonly id: string; readonly level: number }
  | {
    readonly kind: "problem"
    readonly id: string
    readonly level: number
    readonly prefix: Key
    readonly message: string
  }

export interface Tree {
  readonly listings: ReadonlyMap<Key, Listing>
  readonly open: ReadonlySet<Key>
  readonly loading: ReadonlySet<Key>
  readonly problems: ReadonlyMap<Key, string>
}

/** Moves the prefix `_titan/`, which holds Titan's internal keys, to the end. */
const ownLast = (entries: ReadonlyArray<Entry>): ReadonlyArray<Entry> => {
  const own = entries.filter(({ path }) => path === ownPrefix)
  return own.length === 0 ? entries : [...entries.filter(({ path }) => path !== ownPrefix), ...own]
}

/**
 * Returns the id of a row. It includes the kind, because a key can have the same name as a prefix.
 */
export const idOf = ({ isPrefix, path }: Entry): string => `${isPrefix ? "prefix" : "key"} ${path}`

export const rowsOf = (tree: Tree, prefix: Key = "", level = 1): ReadonlyArray<Row> => {
  const listing = tree.listings.get(prefix)
  const problem = tree.problems.get(prefix)
  const rows: Array<Row> = []
  for (const entry of ownLast(listing?.entries ?? [])) {
    const isOpen = entry.isPrefix && tree.open.has(entry.path)
    rows.push({ kind: "entry", id: idOf(entry), level, entry, isOpen })
    if (isOpen) { for (const row of rowsOf(tree, entry.path, level + 1)) rows.push(row) }
  }
  if (problem !== undefined) {
    return [...rows, { kind: "problem", id: `problem ${prefix}`, level, prefix, message: problem }]
  }
  if (tree.loading.has(prefix) && (listing === undefined || listing.next !== undefined)) {
    return [...rows, { kind: "loading", id: `loading ${prefix}`, level }]
  }
  return listing?.next === undefined ? rows : [...rows, { kind: "more", id: `more ${prefix}`, level, prefix }]
}

export type Move =
  | { readonly _tag: "Focus"; readonly id: string }
  | { readonly _tag: "Expand" | "Collapse"; readonly prefix: Key }

const focus = (row: Row | undefined): Move | undefined => row === undefined ? undefined : { _tag: "Focus", id: row.id }

/** Returns the effect of a key press, as the ARIA pattern for trees defines it. */
export const moveBy = (rows: ReadonlyArray<Row>, id: string, pressed: string): Move | undefined => {
  const at = rows.findIndex((row) => row.id === id)
  const row = rows[at]
  switch (pressed) {
    case "ArrowDown":
      return focus(rows[at + 1])
    case "ArrowUp":
      return focus(rows[at - 1])
    case "Home":
      return focus(rows[0])
    case "End":
      return focus(rows.at(-1))
    case "ArrowRight":
      if (row?.kind !== "entry" || !row.entry.isPrefix) return undefined
      return row.isOpen ? focus(rows[at + 1]) : { _tag: "Expand", prefix: row.entry.path }
    case "ArrowLeft":
      if (row?.kind === "entry" && row.isOpen) return { _tag: "Collapse", prefix: row.entry.path }
      return focus(rows.slice(0, Math.max(at, 0)).findLast((before) => before.level < (row?.level ?? 1)))
    default:
      return undefined
  }
}
