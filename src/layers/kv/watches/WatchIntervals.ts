/**
 * Finds the key ranges that contain a given key. A lookup takes time that grows with the logarithm
 * of the number of ranges, and with the number of matches.
 *
 * Most ranges are in a sorted array that is read as a balanced tree: the middle element of each
 * *part* (subarray) is the root of that part. The array is rebuilt after many additions and
 * deletions. Until then, new ranges are kept in a set, and deleted ones stay in the array.
 */
import type { ByteKey } from "../store/ChangeLog.ts"
import { contains, type Range } from "../store/Reads.ts"

interface Ranged {
  readonly range: Range
}

/**
 * The array is rebuilt once more than this many additions and deletions are pending, plus one for
 * every eight of its elements.
 */
const changesMin = 32

export class WatchIntervals<T extends Ranged> {
  /** The ranges, sorted by `from`. */
  #sorted: Array<T> = []
  /** For each element of `#sorted`, the largest `to` in its part of the tree. */
  #ends: Array<ByteKey> = []
  readonly #added = new Set<T>()
  readonly #removed = new Set<T>()

  get size(): number {
    return this.#sorted.length + this.#added.size - this.#removed.size
  }

  add(element: T): void {
    if (!this.#removed.delete(element)) this.#added.add(element)
  }

  delete(element: T): void {
    if (!this.#added.delete(element)) this.#removed.add(element)
  }

  /** Calls `visit` for each element whose range contains `key`. `visit` may delete the element. */
  visit(key: ByteKey, visit: (element: T) => void): void {
    if (this.#added.size + this.#removed.size > changesMin + this.#sorted.length / 8) this.#rebuild()
    for (const element of this.#added) if (contains(element.range, key)) visit(element)
    this.#visitPart(0, this.#sorted.length, key, visit)
  }

  #visitPart(low: number, high: number, key: ByteKey, visit: (element: T) => void): void {
    const middle = (low + high) >> 1
    const root = this.#sorted[middle]
    if (low >= high || root === undefined || (this.#ends[middle] ?? "") <= key) return
    this.#visitPart(low, middle, key, visit)
    if (root.range.from > key) return
    if (key < root.range.to && !this.#removed.has(root)) visit(root)
    this.#visitPart(middle + 1, high, key, visit)
  }

  #rebuild(): void {
    this.#sorted = [...this.#sorted.filter((element) => !this.#removed.has(element)), ...this.#added]
    this.#sorted.sort((a, b) => a.range.from < b.range.from ? -1 : a.range.from > b.range.from ? 1 : 0)
    this.#added.clear()
    this.#removed.clear()
    this.#ends = this.#sorted.map(() => "")
    this.#measure(0, this.#sorted.length)
  }

  /** Sets `#ends` for a part, and returns the largest `to` in it. */
  #measure(low: number, high: number): ByteKey {
    const middle = (low + high) >> 1
    const root = this.#sorted[middle]
    if (low >= high || root === undefined) return ""
    let end = root.range.to
    for (const other of [this.#measure(low, middle), this.#measure(middle + 1, high)]) if (other > end) end = other
    this.#ends[middle] = end
    return end
  }
}
