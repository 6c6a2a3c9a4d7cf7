/**
 * Reads that wait for entries that aren't applied yet. There may be many, so the list is scanned
 * only when one of them is due, or when its length has doubled. Each scan also removes reads whose
 * callers have given up, because a stalled disk may delay entries for longer than callers wait.
 */
import type { LogIndex } from "../../../domain/Entry.ts"
import type { RequestId } from "../../../domain/Event.ts"

export interface Read {
  readonly _tag: "Read"
  readonly requestIds: ReadonlyArray<RequestId>
  readonly index: LogIndex
  /** True if a majority has confirmed the leader since the read arrived. False for a stale read. */
  readonly isConfirmed: boolean
}

export class WaitingReads {
  #reads: Array<Read> = []
  #lowest: LogIndex = Infinity
  #scanAt = 100
  readonly #isAwaited: (id: RequestId) => boolean

  constructor(isAwaited: (id: RequestId) => boolean) {
    this.#isAwaited = isAwaited
  }

  add(read: Read): void {
    this.#reads.push(read)
    this.#lowest = Math.min(this.#lowest, read.index)
  }

  /** Removes and returns the reads that can be served at `lastApplied`. */
  takeReady(lastApplied: LogIndex): ReadonlyArray<Read> {
    if (this.#lowest > lastApplied && this.#reads.length < this.#scanAt) return []
    const ready = this.#reads.filter((read) => read.index <= lastApplied)
    this.#reads = this.#reads.filter((read) => read.index > lastApplied && read.requestIds.some(this.#isAwaited))
    this.#lowest = this.#reads.reduce((lowest, read) => Math.min(lowest, read.index), Infinity)
    this.#scanAt = 2 * this.#reads.length + 100
    return ready
  }
}
