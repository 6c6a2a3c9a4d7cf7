/** A heap, by default of 1 MB, whose live bytes a test sets. The rest is garbage. */
import type { Heap } from "../../../../src/services/node/memory/Heap.ts"

export class FakeHeap implements Heap {
  readonly max: { heap: number; process: number }
  readonly atStart = { heap: 0, process: 0 }
  #outside = 0
  #collected = this.atStart
  usedShare = 0.99
  measurements = 0
  readonly used = () => {
    this.measurements++
    return { heap: this.usedShare * this.max.heap, process: this.usedShare * this.max.heap + this.#outside }
  }

  littered = 0
  readonly litter = () => void this.littered++

  constructor(bytes = 1_000_000) {
    this.max = { heap: bytes, process: 4 * bytes }
  }

  collect(live: number, outside = 0): void {
    this.#collected = { heap: live, process: live + outside }
    this.#outside = outside
  }

  /** If true, every look finds a new collection that has freed nothing. */
  isExhausted = false
  readonly collected = () => this.isExhausted ? this.used() : this.#collected
}
