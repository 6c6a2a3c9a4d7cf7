/**
 * A hash index from a key to its slot (its number in `KeyTable`). Unlike a `Map`, it can look a key
 * up by its bytes. With a `Map`, each put would first make a new string of its key, and the history
 * would keep all those strings in memory.
 *
 * ```
 * bytes ── hash ──► one of 64 tables ──► hash, slot │ hash, slot │ …       the next free place after it
 * ```
 *
 * The index is split into 64 hash tables, because resizing a single table of a million keys would
 * stop the process for 70 ms.
 */
import type { ByteKey } from "../ChangeLog.ts"

const tables = 64
const placesMin = 16

/**
 * The seed of the hash. It is random in each process, so that a client can't choose keys whose
 * hashes collide on every server.
 */
const seed = crypto.getRandomValues(new Int32Array(1))[0] ?? 0

const mix = (hash: number, byte: number): number => Math.imul(hash ^ byte, 0x01000193)

/** Mixes the bits of a hash once more, so that each bit depends on all bytes of the key. */
const finish = (hash: number): number => {
  const half = Math.imul(hash ^ (hash >>> 15), 0x2c1b3c6d)
  return half ^ (half >>> 13)
}

const hashOfBytes = (bytes: Uint8Array, from: number, to: number): number => {
  let hash = seed
  for (let i = from; i < to; i++) hash = mix(hash, bytes[i] ?? 0)
  return finish(hash)
}

const hashOfKey = (key: ByteKey): number => {
  let hash = seed
  for (let i = 0; i < key.length; i++) hash = mix(hash, key.charCodeAt(i))
  return finish(hash)
}

/**
 * Returns true if `key` equals the bytes from `from` to `to`. Compares from the end, because most
 * keys begin with the same characters.
 */
const hasBytes = (key: ByteKey, bytes: Uint8Array, from: number, to: number): boolean => {
  if (key.length !== to - from) return false
  for (let i = key.length - 1; i >= 0; i--) if (key.charCodeAt(i) !== bytes[from + i]) return false
  return true
}

/**
 * A hash table with linear probing. Each place holds a pair of a hash and a slot. A free place has
 * the slot -1.
 */
class Table {
  #places = new Int32Array(2 * placesMin).fill(-1)
  #used = 0

  /** Returns the place at which the search for a hash begins. */
  first(hash: number): number {
    return 2 * hash & this.#places.length - 1
  }

  next(place: number): number {
    return place + 2 & this.#places.length - 1
  }

  hashAt(place: number): number {
    return this.#places[place] ?? 0
  }

  /** Returns -1 for a free place. */
  slotAt(place: number): number {
    return this.#places[place + 1] ?? -1
  }

  add(hash: number, slot: number): void {
    if (4 * ++this.#used > this.#places.length) this.#enlarge()
    let place = this.first(hash)
    while (this.slotAt(place) !== -1) place = this.next(place)
    this.#places[place] = hash
    this.#places[place + 1] = slot
  }

  #enlarge(): void {
    const before = this.#places
    this.#places = new Int32Array(2 * before.length).fill(-1)
    this.#used = 1
    for (let at = 0; at < before.length; at += 2) {
      const slot = before[at + 1] ?? -1
      if (slot !== -1) this.add(before[at] ?? 0, slot)
    }
  }

  /**
   * Removes a pair, and moves later pairs into the gap, because a search stops at the first free
   * place and would miss them.
   */
  delete(hash: number, slot: number): void {
    let free = this.first(hash)
    while (this.slotAt(free) !== slot) free = this.next(free)
    const last = this.#places.length - 1
    for (let place = this.next(free); this.slotAt(place) !== -1; place = this.next(place)) {
      // Leave a pair in place if the search for it begins after the gap, and so never meets the
      // gap.
      const searched = place - this.first(this.hashAt(place)) & last
      if (searched < (place - free & last)) continue
      this.#places.copyWithin(free, place, place + 2)
      free = place
    }
    this.#places[free + 1] = -1
    this.#used--
  }
}

const blockBits = 12
const blockMask = (1 << blockBits) - 1

/**
 * An array that grows in blocks, because growing a plain array of 400,000 items blocks the process
 * for 15 ms.
 */
export class LongArray<A> {
  readonly #blocks: Array<Array<A>> = []

  get(index: number): A | undefined {
    return this.#blocks[index >>> blockBits]?.[index & blockMask]
  }

  set(index: number, item: A): void {
    const block = this.#blocks[index >>> blockBits] ??= []
    block[index & blockMask] = item
  }
}

export class KeyIndex {
  readonly #tables = Array.from({ length: tables }, () => new Table())
  /** The key in each slot. */
  readonly #keys = new LongArray<ByteKey | undefined>()
  #hashedKey: ByteKey | undefined
  #hash = 0

  /**
   * Returns the hash of a key. Caches the last one, because a key is often added or deleted right
   * after it was looked up.
   */
  #hashOf(key: ByteKey): number {
    if (key !== this.#hashedKey) this.#hash = hashOfKey(key)
    this.#hashedKey = key
    return this.#hash
  }

  #table(hash: number): Table {
    return this.#tables[hash >>> 26] as Table
  }

  /** Returns the slot of the key whose bytes are between `from` and `to`. */
  findBytes(bytes: Uint8Array, from: number, to: number): number | undefined {
    const hash = hashOfBytes(bytes, from, to)
    const table = this.#table(hash)
    for (let place = table.first(hash);; place = table.next(place)) {
      const slot = table.slotAt(place)
      if (slot === -1) return undefined
      if (table.hashAt(place) === hash && hasBytes(this.#keys.get(slot) ?? "", bytes, from, to)) return slot
    }
  }

  find(key: ByteKey): number | undefined {
    const hash = this.#hashOf(key)
    const table = this.#table(hash)
    for (let place = table.first(hash);; place = table.next(place)) {
      const slot = table.slotAt(place)
      if (slot === -1) return undefined
      if (table.hashAt(place) === hash && this.#keys.get(slot) === key) return slot
    }
  }

  keyAt(slot: number): ByteKey | undefined {
    return this.#keys.get(slot)
  }

  /** Adds a key that is not there. */
  add(key: ByteKey, slot: number): void {
    const hash = this.#hashOf(key)
    this.#table(hash).add(hash, slot)
    this.#keys.set(slot, key)
  }

  delete(key: ByteKey, slot: number): void {
    const hash = this.#hashOf(key)
    this.#table(hash).delete(hash, slot)
    this.#keys.set(slot, undefined)
  }
}
