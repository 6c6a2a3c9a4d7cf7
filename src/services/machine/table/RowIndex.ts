/**
 * Finds the slot of a table's row by its key. It is a hash table in *shards* of at most 4 KiB
 * (extendible hashing). A full shard splits alone, and copies of the index share the shards that
 * neither has changed. So no write takes long, however large the table is.
 *
 * A `Map` would be slower, pause for its whole size when it grows, and hold only 2^24 keys.
 */

/** Differs between processes, so that no client can choose keys that collide. No order uses it. */
const seed = Math.floor(Math.random() * 2 ** 30)

const hashOf = (key: unknown): number => {
  let hash = seed
  if (typeof key === "number" && (key | 0) === key) hash = Math.imul(hash ^ key, 0x9e37_79b1)
  else {
    const text = typeof key === "string" ? key : String(key)
    for (let i = 0; i < text.length; i++) {
      hash = Math.imul(hash ^ text.charCodeAt(i), 0x9e37_79b1)
      hash ^= hash >>> 15
    }
  }
  hash = Math.imul(hash ^ hash >>> 16, 0x85eb_ca6b)
  return hash ^ hash >>> 13
}

/**
 * A shard begins with *places* for linear probing. Each has a key's hash, and its slot plus 1, or 0
 * if it is empty. Three numbers follow, which these constants count from the end.
 */
type Shard = Int32Array

const countAt = 3
/** The number of leading bits that the hashes in the shard have in common. */
const depthAt = 2
/** The generation of the index that has made the shard. Only that index may change it. */
const generationAt = 1

const placesMin = 4
const placesMax = 512
/** A shard of this depth grows instead of splitting, so that equal hashes can't fill the memory. */
const depthMax = 20

const read = (shard: Shard, fromEnd: number): number => shard[shard.length - fromEnd] as number

const placesOf = (shard: Shard): number => shard.length - countAt >> 1

const maskOf = (shard: Shard): number => shard.length - countAt - 2

const enter = (shard: Shard, hash: number, slotPlusOne: number): void => {
  const mask = maskOf(shard)
  let place = hash & mask
  while (shard[place + 1] !== 0) place = place + 2 & mask
  shard[place] = hash
  shard[place + 1] = slotPlusOne
  shard[shard.length - countAt] = read(shard, countAt) + 1
}

interface Keys {
  keyAt(slot: number): unknown
}

export class RowIndex {
  /** The shard for each value of a hash's first `#depth` bits. Neighbours may share a shard. */
  #shards: Array<Shard>
  #depth: number
  #generation: number

  /** Makes an empty index, or a copy of `from`. */
  constructor(from?: RowIndex) {
    this.#depth = from === undefined ? 0 : from.#depth
    this.#generation = from === undefined ? 0 : ++from.#generation
    this.#shards = from === undefined ? [this.#emptyShard(placesMin, 0)] : from.#shards.slice()
  }

  #emptyShard(places: number, depth: number): Shard {
    const shard = new Int32Array(2 * places + countAt)
    shard[shard.length - depthAt] = depth
    shard[shard.length - generationAt] = this.#generation
    return shard
  }

  /** Shifts twice, because a shift by 32 bits does nothing. */
  #numberOf(hash: number): number {
    return hash >>> 1 >>> 31 - this.#depth
  }

  #shardOf(hash: number): Shard {
    return this.#shards[this.#numberOf(hash)] as Shard
  }

  /** Makes `shard` the one for `hash`, and for all hashes with the same leading bits. */
  #install(shard: Shard, hash: number): Shard {
    const width = 1 << this.#depth - read(shard, depthAt)
    const first = this.#numberOf(hash) & -width
    this.#shards.fill(shard, first, first + width)
    return shard
  }

  #ownShardOf(hash: number): Shard {
    const shard = this.#shardOf(hash)
    if (read(shard, generationAt) === this.#generation) return shard
    const copy = shard.slice()
    copy[copy.length - generationAt] = this.#generation
    return this.#install(copy, hash)
  }

  /** Replaces the shard for `hash` with a larger one, or with two. */
  #grow(hash: number): void {
    const old = this.#shardOf(hash)
    const places = placesOf(old)
    const depth = read(old, depthAt)
    if (places < placesMax || depth === depthMax) this.#install(this.#emptyShard(2 * places, depth), hash)
    else {
      if (depth === this.#depth) {
        const shards = this.#shards
        this.#shards = Array.from({ length: 2 * shards.length }, (_, i) => shards[i >> 1] as Shard)
        this.#depth++
      }
      this.#install(this.#emptyShard(places, depth + 1), hash)
      this.#install(this.#emptyShard(places, depth + 1), hash ^ 1 << 31 - depth)
    }
    for (let place = 0; place < 2 * places; place += 2) {
      const moved = old[place] as number
      if (old[place + 1] !== 0) enter(this.#shardOf(moved), moved, old[place + 1] as number)
    }
  }

  /** Returns the slot of a key, or -1. */
  find(key: unknown, keys: Keys): number {
    const hash = hashOf(key)
    const shard = this.#shardOf(hash)
    const mask = maskOf(shard)
    for (let place = hash & mask;; place = place + 2 & mask) {
      const slot = (shard[place + 1] as number) - 1
      if (slot < 0 || (shard[place] === hash && keys.keyAt(slot) === key)) return slot
    }
  }

  /** Adds a key that the index lacks. */
  add(key: unknown, slot: number): void {
    const hash = hashOf(key)
    const shard = this.#shardOf(hash)
    if (4 * read(shard, countAt) < 3 * placesOf(shard)) return enter(this.#ownShardOf(hash), hash, slot + 1)
    this.#grow(hash)
    this.add(key, slot)
  }

  /** Removes a key that the index has with this slot. */
  remove(key: unknown, slot: number): void {
    const hash = hashOf(key)
    const shard = this.#ownShardOf(hash)
    const mask = maskOf(shard)
    let gap = hash & mask
    while (shard[gap + 1] !== slot + 1) gap = gap + 2 & mask
    // Close the gap, so that no search ends too early.
    for (let place = gap + 2 & mask; shard[place + 1] !== 0; place = place + 2 & mask) {
      if ((place - ((shard[place] as number) & mask) & mask) < (place - gap & mask)) continue
      shard[gap] = shard[place] as number
      shard[gap + 1] = shard[place + 1] as number
      gap = place
    }
    shard[gap + 1] = 0
    shard[shard.length - countAt] = read(shard, countAt) - 1
  }
}
