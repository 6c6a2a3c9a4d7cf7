/**
 * A map for keys that are whole numbers and mostly increase, such as request numbers. It keeps
 * the values of a range of keys, the *window*, side by side in an array.
 *
 * The built-in `Map` replaces its table again and again while entries come and go, and each old
 * table refers to the next one. Once a table has reached V8's old generation, it keeps all later
 * tables and their values alive until a full garbage collection. The collector's copying of all
 * that would take a quarter of a busy server's time.
 */
import { LinkedMap } from "./LinkedMap.ts"

const slotsMin = 16

/**
 * Decides when the map begins a new window instead of enlarging its array. It does so if the window
 * would need more than `slotsKept` slots, and less than the fraction `sparse` of them would hold a
 * value. The few values of the old window then move to `#early`.
 */
const sparse = 1 / 8
const slotsKept = 4096

export class NumberedMap<V extends {}> {
  /** A ring buffer. Slots outside of the window are empty. */
  #slots: Array<V | undefined> = Array.from({ length: slotsMin }, () => undefined)
  /** The index in `#slots` of the window's first key, `#from`. */
  #head = 0
  /** The window has the keys from `#from` on, up to but not including `#from + #span`. */
  #from = 0
  #span = 0
  /** The number of values in the window. */
  #count = 0
  /** The few values whose keys are far below the window. */
  readonly #early = new LinkedMap<number, V>()

  constructor(entries: Iterable<readonly [number, V]> = []) {
    for (const [key, value] of entries) this.set(key, value)
  }

  get size(): number {
    return this.#count + this.#early.size
  }

  /** The value of the lowest key, if keys were only added in increasing order. */
  get first(): V | undefined {
    return this.#early.first ?? this.#slots[this.#head]
  }

  get(key: number): V | undefined {
    const at = key - this.#from
    const value = at >= 0 && at < this.#span ? this.#slots[(this.#head + at) & (this.#slots.length - 1)] : undefined
    return value ?? (this.#early.size === 0 ? undefined : this.#early.get(key))
  }

  has(key: number): boolean {
    return this.get(key) !== undefined
  }

  set(key: number, value: V): this {
    if (this.#count === 0) {
      this.#from = key
      this.#span = 0
    }
    const at = key - this.#from
    if (at < 0 || (this.#early.size > 0 && this.#early.has(key))) {
      this.#early.set(key, value)
      return this
    }
    if (at >= this.#slots.length) {
      this.#enlarge(at + 1)
      return this.set(key, value)
    }
    if (at >= this.#span) this.#span = at + 1
    const slot = (this.#head + at) & (this.#slots.length - 1)
    if (this.#slots[slot] === undefined) this.#count++
    this.#slots[slot] = value
    return this
  }

  delete(key: number): boolean {
    const at = key - this.#from
    const slots = this.#slots
    const last = slots.length - 1
    const slot = (this.#head + at) & last
    if (at < 0 || at >= this.#span || slots[slot] === undefined) return this.#early.size > 0 && this.#early.delete(key)
    slots[slot] = undefined
    this.#count--
    // Advance the window past empty slots, because its first slot must always hold a value.
    while (this.#count > 0 && slots[this.#head] === undefined) {
      this.#head = (this.#head + 1) & last
      this.#from++
      this.#span--
    }
    return true
  }

  clear(): void {
    this.#slots = Array.from({ length: slotsMin }, () => undefined)
    this.#head = 0
    this.#span = 0
    this.#count = 0
    this.#early.clear()
  }

  /** Makes room for `span` keys, or begins a new window if the present one has only few values. */
  #enlarge(span: number): void {
    const inWindow = [...this.#window()]
    const isSparse = span > slotsKept && this.#count < span * sparse
    const length = isSparse ? slotsMin : 2 ** Math.ceil(Math.log2(span))
    this.#slots = Array.from({ length }, () => undefined)
    this.#head = 0
    if (isSparse) {
      this.#count = 0
      for (const [key, value] of inWindow) this.#early.set(key, value)
    } else for (const [key, value] of inWindow) this.#slots[key - this.#from] = value
  }

  *#window(): Generator<[number, V], undefined> {
    // The caller may delete entries between two yields, which moves the start of the window. So
    // `#from` is read again for each key.
    for (let key = this.#from; key < this.#from + this.#span; key++) {
      key = Math.max(key, this.#from)
      const value = this.#slots[(this.#head + key - this.#from) & (this.#slots.length - 1)]
      if (value !== undefined) yield [key, value]
    }
  }

  /** Iterates in the order of the keys, if they were only added in that order. */
  *[Symbol.iterator](): Generator<[number, V], undefined> {
    yield* this.#early
    yield* this.#window()
  }

  *keys(): Generator<number, undefined> {
    for (const [key] of this) yield key
  }

  *values(): Generator<V, undefined> {
    for (const [, value] of this) yield value
  }
}
