/** Stores the deadlines of leases in a heap, so that the earliest one is found quickly. */
import { Heap } from "../../../support/Heap.ts"
import type { Grant } from "../store/Replica.ts"

interface Entry {
  readonly lease: number
  grant: Grant
  deadlineMs: number
  place: number
}

/**
 * The number of maps over which the leases are spread. A single map with a million leases would
 * block the process for 70 ms when it grows. The number is prime so that the leases spread evenly
 * even if clients choose multiples of a round number as ids.
 */
const shards = 61

export class LeaseDeadlines {
  readonly #shards = Array.from({ length: shards }, () => new Map<number, Entry>())
  readonly #heap = new Heap<Entry>((a, b) => a.deadlineMs < b.deadlineMs)

  get size(): number {
    return this.#heap.size
  }

  /** The lease with the earliest deadline. */
  get first(): Readonly<Omit<Entry, "place">> | undefined {
    return this.#heap.first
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
    const entry = known ?? { lease, grant, deadlineMs, place: this.#heap.size }
    if (known === undefined) this.#shard(lease)?.set(lease, entry)
    entry.grant = grant
    entry.deadlineMs = deadlineMs
    this.#heap.settle(entry)
  }

  delete(lease: number): void {
    const entry = this.#shard(lease)?.get(lease)
    if (entry === undefined) return
    this.#shard(lease)?.delete(lease)
    this.#heap.delete(entry)
  }
}
