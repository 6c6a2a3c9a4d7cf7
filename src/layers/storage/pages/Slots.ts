/**
 * Tracks which page is in each slot of the file `pages`, and how many users (references) each slot
 * has. This table exists only in memory, and is rebuilt from the latest snapshot at each start.
 */
import * as Latch from "effect/Latch"
import { Buffer } from "node:buffer"
import { hash } from "node:crypto"
import { crc32 } from "node:zlib"
import { keyBytes } from "../../../services/snapshot-content/SharedPages.ts"

export const pageBytes = 4096

/** Returns the key of a page: its CRC, which verifies reads quickly, and most of its SHA-256. */
export const keyOf = (page: Uint8Array, crc: number = crc32(page)): Buffer => {
  const key = Buffer.allocUnsafe(keyBytes)
  hash("sha256", page, "buffer").copy(key, key.writeUInt32BE(crc))
  return key
}

/**
 * The states of a slot. `Unverified` and `Listed` both mean that this process has not yet written
 * or read the page. An `Unverified` slot has its key from a snapshot. A `Listed` slot has its key
 * from the list of pages that an interrupted snapshot transfer delivered (`KeptFile.ts`). That list
 * may be outdated.
 */
const states = ["Empty", "Unverified", "Listed", "Verified", "Damaged"] as const
export type State = typeof states[number]

/**
 * The number of buckets of the hash table that finds a slot by its key. It is fixed, because
 * rehashing millions of entries would block the server.
 */
const buckets = 1 << 20

/**
 * Slots are allocated in groups of 2^`groupBits`, because growing one large array would block the
 * server while it is copied.
 */
const groupBits = 14
const groupSlots = 1 << groupBits

/**
 * The positions of the four numbers that each slot has. `pin` is the number of the snapshot
 * transfer that keeps the page, or 0; a pin counts as one user. `next` is the next slot in the same
 * hash bucket plus 1, or 0 at the end of the chain.
 */
const fields = { state: 0, users: 1, pin: 2, next: 3 } as const
type Field = typeof fields[keyof typeof fields]

interface Group {
  readonly keys: Buffer
  readonly numbers: Uint32Array
}

const keyAt = (slot: number): number => (slot % groupSlots) * keyBytes

export class Slots {
  readonly #groups: Array<Group> = []
  /** For each hash bucket, its first slot plus 1, or 0 if the bucket is empty. */
  #first: Uint32Array | undefined
  /** No slot below `#lowestFree` is free, and no slot from `#end` on is in use. */
  #lowestFree = 0
  #end = 0
  readonly damaged = new Set<number>()
  /** Opens when a page turns out to be damaged. */
  readonly damageFound = Latch.makeUnsafe(false)
  usedCount = 0

  #groupOf(slot: number): Group {
    return this.#groups[slot >> groupBits] ??= {
      keys: Buffer.alloc(groupSlots * keyBytes),
      numbers: new Uint32Array(groupSlots * 4)
    }
  }

  #get(slot: number, field: Field): number {
    return this.#groups[slot >> groupBits]?.numbers[(slot % groupSlots) * 4 + field] ?? 0
  }

  #set(slot: number, field: Field, value: number): void {
    this.#groupOf(slot).numbers[(slot % groupSlots) * 4 + field] = value
  }

  /** The slot after the last one in use. */
  get end(): number {
    return this.#end
  }

  isFree(slot: number): boolean {
    return this.#get(slot, fields.users) === 0
  }

  stateOf(slot: number): State {
    return states[this.#get(slot, fields.state)] ?? "Empty"
  }

  /**
   * Returns the key of the page in `slot`. It is a view, which is valid only while the slot is in
   * use.
   */
  keyOf(slot: number): Buffer {
    return this.#groupOf(slot).keys.subarray(keyAt(slot), keyAt(slot) + keyBytes)
  }

  crcOf(slot: number): number {
    return this.#groupOf(slot).keys.readUInt32BE(keyAt(slot))
  }

  #bucketOf(slot: number): number {
    return this.#groupOf(slot).keys.readUInt32BE(keyAt(slot) + 4) % buckets
  }

  /**
   * Returns a slot below `limit` whose page has this key. Skips slots that are known to be damaged.
   */
  find(key: Buffer, limit = Infinity): number | undefined {
    const first = this.#first?.[key.readUInt32BE(4) % buckets] ?? 0
    for (let slot = first - 1; slot >= 0; slot = this.#get(slot, fields.next) - 1) {
      const isSame = key.compare(this.#groupOf(slot).keys, keyAt(slot), keyAt(slot) + keyBytes) === 0
      if (isSame && slot < limit && !this.damaged.has(slot)) return slot
    }
    return undefined
  }

  /** Records which page an allocated, empty slot now has, so that `find` can find it. */
  fill(slot: number, key: Buffer, state: "Unverified" | "Listed" | "Verified"): void {
    const first = this.#first ??= new Uint32Array(buckets)
    this.#groupOf(slot).keys.set(key, keyAt(slot))
    this.#set(slot, fields.state, states.indexOf(state))
    this.#set(slot, fields.next, first[this.#bucketOf(slot)] ?? 0)
    first[this.#bucketOf(slot)] = slot + 1
  }

  /**
   * Returns true if `page` matches the slot's key. The CRC is enough, except for a `Listed` slot,
   * whose key may be outdated and is therefore compared in full.
   */
  matches(slot: number, page: Uint8Array): boolean {
    if (page.length !== pageBytes) return false
    return this.stateOf(slot) === "Listed" ? keyOf(page).equals(this.keyOf(slot)) : crc32(page) === this.crcOf(slot)
  }

  isUnread(slot: number): boolean {
    return this.stateOf(slot) === "Unverified" || this.stateOf(slot) === "Listed"
  }

  /**
   * Records whether a read found the slot intact. A slot that is marked as damaged stays so until
   * it is freed.
   */
  judge(slot: number, isIntact: boolean): void {
    if (this.stateOf(slot) === "Empty" || (isIntact && this.damaged.has(slot))) return
    this.#set(slot, fields.state, states.indexOf(isIntact ? "Verified" : "Damaged"))
    if (isIntact) return
    this.damaged.add(slot)
    this.damageFound.openUnsafe()
  }

  #empty(slot: number): void {
    const first = this.#first
    if (first === undefined || this.stateOf(slot) === "Empty") return
    const next = this.#get(slot, fields.next)
    let before = (first[this.#bucketOf(slot)] ?? 0) - 1
    if (before === slot) first[this.#bucketOf(slot)] = next
    else {
      while (this.#get(before, fields.next) !== slot + 1) before = this.#get(before, fields.next) - 1
      this.#set(before, fields.next, next)
    }
    this.#set(slot, fields.state, states.indexOf("Empty"))
    this.damaged.delete(slot)
  }

  hold(slot: number): void {
    if (this.isFree(slot)) this.usedCount++
    this.#set(slot, fields.users, this.#get(slot, fields.users) + 1)
    this.#end = Math.max(this.#end, slot + 1)
  }

  release(slot: number): void {
    this.#set(slot, fields.users, this.#get(slot, fields.users) - 1)
    if (!this.isFree(slot)) return
    this.usedCount--
    this.#empty(slot)
    this.#lowestFree = Math.min(this.#lowestFree, slot)
    while (this.#end > 0 && this.isFree(this.#end - 1)) this.#end--
  }

  /** Takes the lowest free slot for the caller, and returns it. */
  allocate(): number {
    while (!this.isFree(this.#lowestFree)) this.#lowestFree++
    this.hold(this.#lowestFree)
    return this.#lowestFree
  }

  isPinned(slot: number): boolean {
    return this.#get(slot, fields.pin) !== 0
  }

  pin(slot: number, transfer: number): void {
    if (!this.isPinned(slot)) this.hold(slot)
    this.#set(slot, fields.pin, transfer)
  }

  /** Unpins a slot if it was pinned for a transfer with a lower number than `transfer`. */
  unpinBefore(slot: number, transfer: number): void {
    const pin = this.#get(slot, fields.pin)
    if (pin === 0 || pin >= transfer) return
    this.#set(slot, fields.pin, 0)
    this.release(slot)
  }
}
