/**
 * Finds the slot of a table's row by its key. It is a hash table in *shards* of at most 4 KiB
 * (extendible hashing). A full shard splits alone, and copies of the index share the shards that
 * neither has changed. So no write takes long, however large the table is.
 *
 * A `Map` would be slower, pause for its whole size when it grows, and hold only 2^24 keys.
 */

/** Differs between processes, so that no client can choose keys that collide. No order uses it. */
const seed = Math.floor(Math.random() * 2 ** 30)

/**
 * An *entry* is a row's slot times `hashes`, plus its key's hash. That fills the 53 bits of a
 * number. Typed arrays would be simpler, but V8 answers the copying of many with a long pause.
 */
const hashBits = 27
const hashes = 2 ** hashBits

export const rowsMax: number = 2 ** 53 / hashes

/** Marks a free place. It is a fraction, so that V8 stores every shard as unboxed numbers. */
const free = -0.5

const hashIn = (entry: number): number => entry & hashes - 1

const slotIn = (entry: number): number => entry / hashes | 0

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
  return (hash ^ hash >>> 13) & hashes - 1
}

const placesMin = 8
const placesMax = 512
/** A shard of this depth grows instead of splitting, because the other bits choose its places. */
const depthMax = hashBits - Math.log2(placesMax)

/** A hash table with linear probing. */
class Shard {
  readonly places: Array<number>
  /** The number of leading bits that the hashes in the shard have in common. */
  readonly depth: number
  /** The generation of the index that has made the shard. Only that index may change it. */
  readonly generation: number
  count: number

  constructor(places: Array<number>, depth: number, generation: number, count: number) {
    this.places = places
    this.depth = depth
    this.generation = generation
    this.count = count
  }

  add(entry: number): void {
    const { places } = this
    const mask = places.length - 1
    let place = entry & mask
    while (places[place] !== free) place = place + 1 & mask
    places[place] = entry
    this.count++
  }

  remove(entry: number): void {
    const { places } = this
    const mask = places.length - 1
    let gap = entry & mask
    while (places[gap] !== entry) gap = gap + 1 & mask
    // Close the gap, so that no search ends too early.
    for (let place = gap + 1 & mask; places[place] !== free; place = place + 1 & mask) {
      const moved = places[place] as number
      if ((place - (moved & mask) & mask) < (place - gap & mask)) continue
      places[gap] = moved
      gap = place
    }
    places[gap] = free
    this.count--
  }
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
    return new Shard(Array<number>(places).fill(free), depth, this.#generation, 0)
  }

  #shardOf(hash: number): Shard {
    return this.#shards[hash >> hashBits - this.#depth] as Shard
  }

  /** Makes `shard` the one for `hash`, and for all hashes with the same leading bits. */
  #install(shard: Shard, hash: number): Shard {
    const width = 1 << this.#depth - shard.depth
    const first = hash >> hashBits - this.#depth & -width
    this.#shards.fill(shard, first, first + width)
    return shard
  }

  #ownShardOf(hash: number): Shard {
    const shard = this.#shardOf(hash)
    if (shard.generation === this.#generation) return shard
    return this.#install(new Shard(shard.places.slice(), shard.depth, this.#generation, shard.count), hash)
  }

  /** Adds the entries of a shard that has been replaced. */
  #addAll({ places }: Shard): void {
    for (const entry of places) if (entry !== free) this.#shardOf(hashIn(entry)).add(entry)
  }

  /** Replaces a full shard with a larger one, or with two. */
  #grow(old: Shard, hash: number): void {
    const { depth, places: { length } } = old
    if (length < placesMax || depth === depthMax) this.#install(this.#emptyShard(2 * length, depth), hash)
    else {
      if (depth === this.#depth) {
        const shards = this.#shards
        this.#shards = Array.from({ length: 2 * shards.length }, (_, i) => shards[i >> 1] as Shard)
        this.#depth++
      }
      this.#install(this.#emptyShard(length, depth + 1), hash)
      this.#install(this.#emptyShard(length, depth + 1), hash ^ hashes >> depth + 1)
    }
    this.#addAll(old)
  }

  /** Joins a shard with the other half of its split if both are nearly empty, to free memory. */
  #shrink(shard: Shard, hash: number): void {
    const { count, depth } = shard
    if (depth === 0 || count > placesMax / 8) return
    const other = this.#shardOf(hash ^ hashes >> depth)
    if (other.depth !== depth || other.count > placesMax / 4) return
    this.#install(this.#emptyShard(placesMax, depth - 1), hash)
    this.#addAll(shard)
    this.#addAll(other)
  }

  /** Returns the slot of a key, or -1. */
  find(key: unknown, keys: Keys): number {
    const hash = hashOf(key)
    const { places } = this.#shardOf(hash)
    const mask = places.length - 1
    for (let place = hash & mask;; place = place + 1 & mask) {
      const entry = places[place] as number
      if (entry === free) return -1
      if (hashIn(entry) === hash && keys.keyAt(slotIn(entry)) === key) return slotIn(entry)
    }
  }

  /** Adds a key that the index lacks. */
  add(key: unknown, slot: number): void {
    const hash = hashOf(key)
    const shard = this.#shardOf(hash)
    if (4 * shard.count < 3 * shard.places.length) return this.#ownShardOf(hash).add(slot * hashes + hash)
    this.#grow(shard, hash)
    this.add(key, slot)
  }

  /** Removes a key that the index has with this slot. */
  remove(key: unknown, slot: number): void {
    const hash = hashOf(key)
    const shard = this.#ownShardOf(hash)
    shard.remove(slot * hashes + hash)
    this.#shrink(shard, hash)
  }
}
