/** A heap of 1 MB whose live bytes a test sets. The rest is garbage. */
import type { Heap } from "../../../../src/services/node/memory/Heap.ts"

export class FakeHeap implements Heap {
  readonly max = { heap: 1_000_000, process: 4_000_000 }
  readonly atStart = { heap: 0, process: 0 }
  #outside = 0
  #collected: number | undefined
  readonly used = () => ({ heap: 990_000, process: 990_000 + this.#outside })

  littered = 0
  readonly litter = () => void this.littered++

  collect(live: number, outside = 0): void {
    this.#collected = live
    this.#outside = outside
  }

  readonly takeCollected = () => {
    const heap = this.#collected
    this.#collected = undefined
    return heap === undefined ? undefined : { heap, process: heap + this.#outside }
  }
}
