/**
 * The deadlines of leases, with the earliest one at hand: a binary heap in which each lease knows
 * its place.
 */
import type { Grant } from "../store/Replica.ts"

interface Entry {
  readonly lease: number
  grant: Grant
  deadlineMs: number
  place: number
}

/**
 * One table with a million leases stops the process for 70 ms when it is enlarged. Many small ones
 * don't. Their number is prime, because clients may choose multiples of a round number as ids.
 */
const shards = 61

export class LeaseDeadlines {
  readonly #shards = Array.from({ length: shards }, () => new Map<number, Entry>())
  /** The entry at place n is not later than those at 2n + 1 and 2n + 2. */
  readonly #heap: Array<Entry> = []

  get size(): number {
    return this.#heap.length
  }

  /** The lease with the earliest deadline. */
  get first(): Readonly<Omit<Entry, "place">> | undefined {
    return this.#heap[0]
  }

  #shard(lease: number): Map<number, Entry> | undefined {
    return this.#shards[lease % shards]
  }

  get(lease: number): Readonly<Omit<Entry, "place">> | undefined {
    return this.#shard(lease)?.get(lease)
  }

  /** Adds a lease, or changes its grant and its deadline. */
  set(lease: number, grant: Grant, deadlineMs: number): void {
    const known = this.#shard(lease)?.get(lease)
    const entry = known ?? { lease, grant, deadlineMs, place: this.#heap.length }
    if (known === undefined) this.#shard(lease)?.set(lease, entry)
    entry.grant = grant
    entry.deadlineMs = deadlineMs
    this.#settle(entry, entry.place)
  }

  delete(lease: number): void {
    const entry = this.#shard(lease)?.get(lease)
    if (entry === undefined) return
    this.#shard(lease)?.delete(lease)
    const last = this.#heap.pop()
    if (last !== undefined && last !== entry) this.#settle(last, entry.place)
  }

  #put(entry: Entry, place: number): void {
    entry.place = place
    this.#heap[place] = entry
  }

  /** Puts an entry into a free place, or the nearest one above or below that keeps the order. */
  #settle(entry: Entry, free: number): void {
    let place = free
    for (;;) {
      const above = this.#heap[(place - 1) >> 1]
      if (place === 0 || above === undefined || above.deadlineMs <= entry.deadlineMs) break
      this.#put(above, place)
      place = (place - 1) >> 1
    }
    for (let next = this.#earlierBelow(place); next !== undefined; next = this.#earlierBelow(place)) {
      if (next.deadlineMs >= entry.deadlineMs) break
      const { place: below } = next
      this.#put(next, place)
      place = below
    }
    this.#put(entry, place)
  }

  #earlierBelow(place: number): Entry | undefined {
    const left = this.#heap[2 * place + 1]
    const right = this.#heap[2 * place + 2]
    return right !== undefined && left !== undefined && right.deadlineMs < left.deadlineMs ? right : left
  }
}
