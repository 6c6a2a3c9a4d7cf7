/**
 * A map and a set that find their oldest entry in constant time.
 *
 * The built-in `Map` and `Set` keep insertion order too. But V8 leaves a hole for each deleted
 * entry until the next rehash, and every new iterator walks over the holes at the front. So it
 * takes up to n steps to read the head of a queue of n entries.
 */

interface Link<K, V> {
  readonly key: K
  value: V
  previous: Link<K, V> | undefined
  next: Link<K, V> | undefined
  isRemoved: boolean
}

/**
 * Iterates in insertion order, as `Map` does. Entries may be added and removed during an iteration.
 */
export class LinkedMap<K, V> {
  readonly #links = new Map<K, Link<K, V>>()
  #first: Link<K, V> | undefined
  #last: Link<K, V> | undefined

  get size(): number {
    return this.#links.size
  }

  /** The value of the oldest entry. */
  get first(): V | undefined {
    return this.#first?.value
  }

  /** The value of the newest entry. */
  get last(): V | undefined {
    return this.#last?.value
  }

  has(key: K): boolean {
    return this.#links.has(key)
  }

  get(key: K): V | undefined {
    return this.#links.get(key)?.value
  }

  /** Adds a new key at the end. A known key keeps its place. */
  set(key: K, value: V): this {
    const known = this.#links.get(key)
    if (known !== undefined) {
      known.value = value
      return this
    }
    const link: Link<K, V> = { key, value, previous: undefined, next: undefined, isRemoved: false }
    this.#links.set(key, link)
    this.#append(link)
    return this
  }

  /**
   * Makes the entry of `key` the newest one. If an iteration is at this entry, it ends early,
   * because no entry follows it any more.
   */
  moveToEnd(key: K): void {
    const link = this.#links.get(key)
    if (link === undefined || link === this.#last) return
    this.#unlink(link)
    this.#append(link)
  }

  delete(key: K): boolean {
    const link = this.#links.get(key)
    if (link === undefined) return false
    this.#links.delete(key)
    this.#unlink(link)
    return true
  }

  clear(): void {
    for (let link = this.#first; link !== undefined; link = this.#first) this.#unlink(link)
    this.#links.clear()
  }

  #append(link: Link<K, V>): void {
    link.isRemoved = false
    link.previous = this.#last
    if (this.#last === undefined) this.#first = link
    else this.#last.next = link
    this.#last = link
  }

  #unlink(link: Link<K, V>): void {
    const { next, previous } = link
    if (previous === undefined) this.#first = next
    else previous.next = next
    if (next === undefined) this.#last = previous
    else next.previous = previous
    link.isRemoved = true
    // Clear the pointer. A removed link in V8's old generation would otherwise keep newer links
    // alive until a full garbage collection.
    link.next = undefined
  }

  /**
   * Returns the link after `link`, even if `link` has been removed. In that case it continues after
   * the nearest remaining predecessor, because everything between the two was removed as well.
   */
  #after(link: Link<K, V>): Link<K, V> | undefined {
    let left: Link<K, V> | undefined = link
    while (left !== undefined && left.isRemoved) left = left.previous
    return left === undefined ? this.#first : left.next
  }

  /** Returns all values in order, faster than an iterator does. */
  toArray(): Array<V> {
    const values: Array<V> = []
    for (let link = this.#first; link !== undefined; link = link.next) values.push(link.value)
    return values
  }

  /** Returns the number of values at the end for which `isCounted` holds. */
  countLast(isCounted: (value: V) => boolean): number {
    let count = 0
    for (let link = this.#last; link !== undefined && isCounted(link.value); link = link.previous) count++
    return count
  }

  *[Symbol.iterator](): Generator<[K, V], undefined> {
    for (let link = this.#first; link !== undefined; link = this.#after(link)) yield [link.key, link.value]
  }

  *keys(): Generator<K, undefined> {
    for (let link = this.#first; link !== undefined; link = this.#after(link)) yield link.key
  }

  *values(): Generator<V, undefined> {
    for (let link = this.#first; link !== undefined; link = this.#after(link)) yield link.value
  }
}

/** A set that finds its oldest element in constant time, like `LinkedMap`. */
export class LinkedSet<T> {
  readonly #entries = new LinkedMap<T, T>()

  get size(): number {
    return this.#entries.size
  }

  /** The oldest element. */
  get first(): T | undefined {
    return this.#entries.first
  }

  has(element: T): boolean {
    return this.#entries.has(element)
  }

  add(element: T): this {
    this.#entries.set(element, element)
    return this
  }

  delete(element: T): boolean {
    return this.#entries.delete(element)
  }

  [Symbol.iterator](): Generator<T, undefined> {
    return this.#entries.keys()
  }
}
