/** Runs work that copies a state and may give up, and stops it if memory runs short. */
import * as Effect from "effect/Effect"
import type { Heap, Usage } from "./Heap.ts"
import { reserveShare } from "./MemoryPlan.ts"

/** V8 ends a process after a few collections in a row that leave more of its heap in use. */
const heapShareMax = 0.8

const isShort = ({ heap, process }: Usage, max: Usage): boolean =>
  heap > heapShareMax * max.heap || process > reserveShare * max.process

/** Ends when a new collection has left too little room. */
const shortage = Effect.fnUntraced(function*({ collected, max }: Heap) {
  const before = collected()
  while (collected() === before || !isShort(collected(), max)) yield* Effect.sleep(1)
  return undefined
})

const advice = "raise --max-old-space-size or the container's limit"

export class CopyWork {
  /** The names of the work that has stopped, and has not succeeded since. */
  readonly stopped: Set<string> = new Set()
  readonly #heap: Heap | undefined
  #running = 0
  readonly isRunning = (): boolean => this.#running > 0

  constructor(heap: Heap | undefined) {
    this.#heap = heap
  }

  /** Returns `undefined` if the work was stopped. The caller must try it again later. */
  run<A>(name: string, work: Effect.Effect<A>): Effect.Effect<A | undefined> {
    return Effect.gen({ self: this }, function*() {
      this.#running++
      const watched = this.#heap === undefined ? work : Effect.raceFirst(shortage(this.#heap), work)
      const result = yield* Effect.ensuring(watched, Effect.sync(() => this.#running--))
      if (result !== undefined) this.stopped.delete(name)
      else if (!this.stopped.has(name)) {
        this.stopped.add(name)
        yield* Effect.logWarning(`${name} has stopped for lack of memory, and is tried again later: ${advice}`)
      }
      return result
    })
  }
}
