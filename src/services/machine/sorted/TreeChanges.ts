/**
 * Finds the entries of a `SortedMap` that an earlier one lacks, without entering the nodes that
 * both B-trees share. Nodes split and exchange children, so the same place in two trees may hold
 * different keys. The search therefore goes level by level, and matches nodes by their keys.
 */
import { compare } from "./KeyOrder.ts"
import { SortedMap } from "./SortedTree.ts"

/** A node of `sorted-btree`. An inner node has the highest key of each child in `keys`. */
interface Node {
  readonly keys: ReadonlyArray<unknown>
  readonly values: ReadonlyArray<unknown>
  readonly children?: ReadonlyArray<Node>
}

type Level = ReadonlyArray<Node>

/** Gets a key or a value, and the one that it has replaced, if any. */
type Each = (next: unknown, old: unknown) => void

type Entries = Iterable<readonly [unknown, unknown]>

const rootOf = (map: Entries): Node => (SortedMap.treeOf(map) as unknown as { readonly _root: Node })._root

const heightOf = (node: Node | undefined): number => node?.children === undefined ? 0 : 1 + heightOf(node.children[0])

const below = (level: Level): Level => level.flatMap(({ children = [] }) => children)

const itemAt = ({ children, values }: Node, at: number): unknown => (children ?? values)[at]

const ignore = (): void => {}

/**
 * Walks two levels in the order of their keys. Passes each key and item that differs to `onKey` and
 * `onItem`, with `undefined` for the side that lacks the key. The items are children or values.
 */
const merge = (nexts: Level, olds: Level, onKey: Each, onItem: Each): void => {
  let place = 0
  let old = olds[0]
  let at = 0
  for (const next of nexts) {
    for (let i = 0; i < next.keys.length;) {
      if (old !== undefined && at === old.keys.length) {
        old = olds[++place]
        at = 0
        continue
      }
      const key = next.keys[i]
      const oldKey = old?.keys[at]
      const isSameKey = Object.is(key, oldKey)
      const order = isSameKey ? 0 : old === undefined ? -1 : compare(key, oldKey)
      const item = order > 0 ? undefined : itemAt(next, i++)
      const oldItem = order < 0 || old === undefined ? undefined : itemAt(old, at++)
      if (!isSameKey && !(order > 0)) onKey(key, undefined)
      if (!Object.is(item, oldItem)) onItem(item, oldItem)
    }
  }
  // If the highest key is gone, the old child that had it may still share the rest.
  const rest = old?.children?.[at] ?? olds[place + 1]?.children?.[0]
  if (rest !== undefined) onItem(undefined, rest)
}

/** Calls `each` for the keys and values of `next` that `old` lacks. */
export const forNew = (next: Entries, old: Entries | undefined, each: Each): void => {
  let nexts: Level = [rootOf(next)]
  let olds: Level = old === undefined ? [] : [rootOf(old)]
  let height = heightOf(nexts[0])
  const oldHeight = heightOf(olds[0])
  for (let above = oldHeight; above > height; above--) olds = below(olds)
  for (; height > oldHeight; height--) nexts = below(nexts)
  for (; height > 0; height--) {
    const changed: Array<Node> = []
    const replaced: Array<Node> = []
    merge(nexts, olds, ignore, (child, oldChild) => {
      if (child !== undefined) changed.push(child as Node)
      if (oldChild !== undefined) replaced.push(oldChild as Node)
    })
    nexts = changed
    olds = replaced
  }
  merge(nexts, olds, each, each)
}
