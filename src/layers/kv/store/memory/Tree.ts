/**
 * A sorted map. A clone costs nothing at first: the first write to a node of the tree copies that
 * node.
 */
import sortedBTree from "sorted-btree"

/**
 * `sorted-btree` is a CommonJS package. In Node, the import is its `module.exports`, whose
 * `default` is the class, as its types declare. With some bundlers, the import is the class itself,
 * which has no `default`.
 */
const BTree = "default" in sortedBTree ? sortedBTree.default : sortedBTree

export type Tree<K, V> = InstanceType<typeof BTree<K, V>>

const inOrder = <K extends string | number>(a: K, b: K): number => a < b ? -1 : a === b ? 0 : 1

export const makeTree = <K extends string | number, V>(): Tree<K, V> => new BTree<K, V>(undefined, inOrder)

/** A node of the tree. A leaf has no children. */
interface Node<K> {
  readonly keys: ReadonlyArray<K>
  /** The child nodes. `keys[i]` is the highest key under `children[i]`. */
  readonly children?: ReadonlyArray<Node<K>>
  readonly size: () => number
}

const firstNotBelow = <K extends string | number>(keys: ReadonlyArray<K>, key: K): number => {
  let low = 0
  let high = keys.length
  while (low < high) {
    const middle = (low + high) >> 1
    if ((keys[middle] ?? key) < key) low = middle + 1
    else high = middle
  }
  return low
}

/**
 * Returns the number of keys below `key`, by adding up the sizes that the tree's nodes already
 * store. The package's own way to count ignores those sizes, and visits every node of the range.
 */
export const countBelow = <K extends string | number, V>(tree: Tree<K, V>, key: K): number => {
  let count = 0
  let node: Node<K> | undefined = tree["_root"]
  while (node !== undefined) {
    const { children, keys } = node
    const at = firstNotBelow(keys, key)
    if (children === undefined) return count + at
    for (let i = 0; i < at; i++) count += children[i]?.size() ?? 0
    node = children[at]
  }
  return count
}
