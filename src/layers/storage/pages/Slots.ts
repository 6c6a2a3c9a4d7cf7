/**
 * Knows which page is in each slot of the file `pages`, and who needs it. It lives in memory: each
 * start fills it from the latest snapshot.
 */
import { Buffer } from "node:buffer"
import { hash } from "node:crypto"
import { crc32 } from "node:zlib"
import { keyBytes } from "../../../services/SharedPages.ts"

export const pageBytes = 4096

/** Returns the key of a page: its CRC, which verifies reads quickly, and most of its SHA-256. */
export const keyOf = (page: Uint8Array, crc: number = crc32(page)): Buffer => {
  const key = Buffer.allocUnsafe(keyBytes)
  hash("sha256", page, "buffer").copy(key, key.writeUInt32BE(crc))
  return key
}

/** `Unverified` is a page that this process has neither written nor read. */
const states = ["Empty", "Unverified", "Verified", "Damaged"] as const
export type State = typeof states[number]

/** The number is fixed, because enlarging a hash table of millions would block the server. */
const buckets = 1 << 20

const bucketOf = (key: Buffer): number => key.readUInt32BE(4) % buckets

const enlarged = (numbers: Uint32Array, length: number): Uint32Array => {
  const larger = new Uint32Array(length)
  larger.set(numbers)
  return larger
}

export class Slots {
  #keys = Buffer.alloc(0)
  #states: Uint32Array = new Uint32Array()
  #users: Uint32Array = new Uint32Array()
  /** The number of the transfer for which a page stays, or 0. A pin counts as one user. */
  #pins: Uint32Array = new Uint32Array()
  /** The chains of a hash table. They have each slot plus 1, and end with 0. */
  #first: Uint32Array | undefined
  #next: Uint32Array = new Uint32Array()
  /** No slot below this one is free. */
  #lowestFree = 0
  readonly damaged = new Set<number>()
  usedCount = 0

  #reach(slot: number): void {
    if (slot < this.#users.length) return
    const length = slot + (slot >> 1) + 64
    this.#keys = Buffer.concat([this.#keys], length * keyBytes)
    this.#states = enlarged(this.#states, length)
    this.#users = enlarged(this.#users, length)
    this.#pins = enlarged(this.#pins, length)
    this.#next = enlarged(this.#next, length)
  }

  /** Returns the slot after the last one in use. */
  get end(): number {
    return this.#users.findLastIndex((users) => users > 0) + 1
  }

  isFree(slot: number): boolean {
    return (this.#users[slot] ?? 0) === 0
  }

  stateOf(slot: number): State {
    return states[this.#states[slot] ?? 0] ?? "Empty"
  }

  /** The result is valid while the slot is in use. */
  keyOf(slot: number): Buffer {
    return this.#keys.subarray(slot * keyBytes, (slot + 1) * keyBytes)
  }

  crcOf(slot: number): number {
    return this.#keys.readUInt32BE(slot * keyBytes)
  }

  /** Returns a slot below `limit` with this page, unless it is known to be damaged. */
  find(key: Buffer, limit = Infinity): number | undefined {
    for (let slot = (this.#first?.[bucketOf(key)] ?? 0) - 1; slot >= 0; slot = (this.#next[slot] ?? 0) - 1) {
      const isSame = key.compare(this.#keys, slot * keyBytes, (slot + 1) * keyBytes) === 0
      if (isSame && slot < limit && !this.damaged.has(slot)) return slot
    }
    return undefined
  }

  /** Notes the page of an empty slot that is in use. */
  fill(slot: number, key: Buffer, state: "Unverified" | "Verified"): void {
    const first = this.#first ??= new Uint32Array(buckets)
    this.#keys.set(key, slot * keyBytes)
    this.#states[slot] = states.indexOf(state)
    this.#next[slot] = first[bucketOf(key)] ?? 0
    first[bucketOf(key)] = slot + 1
  }

  /** Notes the result of reading a slot. Damage lasts until the slot is free. */
  judge(slot: number, isIntact: boolean): void {
    if (this.stateOf(slot) === "Empty" || this.damaged.has(slot)) return
    this.#states[slot] = states.indexOf(isIntact ? "Verified" : "Damaged")
    if (!isIntact) this.damaged.add(slot)
  }

  #empty(slot: number): void {
    const first = this.#first
    if (first === undefined || this.stateOf(slot) === "Empty") return
    let links = first
    let at = bucketOf(this.keyOf(slot))
    while (links[at] !== slot + 1) {
      at = (links[at] ?? 0) - 1
      links = this.#next
    }
    links[at] = this.#next[slot] ?? 0
    this.#states[slot] = states.indexOf("Empty")
    this.damaged.delete(slot)
  }

  hold(slot: number): void {
    this.#reach(slot)
    if (this.isFree(slot)) this.usedCount++
    this.#users[slot] = (this.#users[slot] ?? 0) + 1
  }

  release(slot: number): void {
    this.#users[slot] = (this.#users[slot] ?? 0) - 1
    if (!this.isFree(slot)) return
    this.usedCount--
    this.#empty(slot)
    this.#lowestFree = Math.min(this.#lowestFree, slot)
  }

  /** Holds the lowest free slot. */
  allocate(): number {
    while (!this.isFree(this.#lowestFree)) this.#lowestFree++
    this.hold(this.#lowestFree)
    return this.#lowestFree
  }

  pin(slot: number, transfer: number): void {
    if ((this.#pins[slot] ?? 0) === 0) this.hold(slot)
    this.#pins[slot] = transfer
  }

  /** Ends the pins of all transfers before this one. */
  unpinBefore(transfer: number): void {
    for (let slot = 0; slot < this.#pins.length; slot++) {
      const pin = this.#pins[slot] ?? 0
      if (pin === 0 || pin >= transfer) continue
      this.#pins[slot] = 0
      this.release(slot)
    }
  }
}
