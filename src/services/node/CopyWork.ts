/** Runs work that copies a state and may give up, and stops it if memory runs short. */
import * as Effect from "effect/Effect"
import type { Limit } from "../status/Limit.ts"
import type { Heap, Usage } from "./memory/Heap.ts"
import { reserveShare } from "./memory/MemoryPlan.ts"

/** V8 ends a process after a few collections in a row that leave more of its heap in use. */
const heapShareMax = 0.8

export class CopyWork {
  readonly #heap: Heap | undefined
  readonly #isIgnored: boolean
  readonly #stopped = new Set<string>()
  #running = 0
  #shortages = 0
  #latest: { readonly collected?: Usage; readonly hasWorked?: boolean } = {}

  constructor(heap: Heap | undefined, isIgnored: boolean) {
    this.#heap = heap
    this.#isIgnored = isIgnored
  }

  /** Returns the number of collections so far that have left too little room. */
  #measure(): number {
    const collected = this.#heap?.takeCollected()
    if (this.#heap === undefined || collected === undefined) return this.#shortages
    const { max } = this.#heap
    this.#latest = { collected, hasWorked: this.#running > 0 }
    if (collected.heap > heapShareMax * max.heap || collected.process > reserveShare * max.process) this.#shortages++
    return this.#shortages
  }

  /** Returns the collection since the last call, and whether it has counted the copies of work. */
  takeCollected(): { readonly collected?: Usage; readonly hasWorked?: boolean } {
    this.#measure()
    const latest = this.#latest
    this.#latest = {}
    return latest
  }

  report(): Pick<Limit, "stopped"> {
    return this.#stopped.size === 0 ? {} : { stopped: [...this.#stopped] }
  }

  /** Returns `undefined` if the work was stopped. The status names it until it has succeeded. */
  run<A>(name: string, work: Effect.Effect<A>): Effect.Effect<A | undefined> {
    if (this.#heap === undefined || this.#isIgnored) return work
    return Effect.gen({ self: this }, function*() {
      const before = this.#measure()
      const shortage = Effect.gen({ self: this }, function*() {
        while (this.#measure() === before) yield* Effect.sleep(1)
        return undefined
      })
      this.#running++
      const result = yield* Effect.ensuring(Effect.raceFirst(work, shortage), Effect.sync(() => this.#running--))
      if (result !== undefined) this.#stopped.delete(name)
      else if (!this.#stopped.has(name)) {
        this.#stopped.add(name)
        yield* Effect.logWarning(
          `${name} has stopped for lack of memory, and is tried again later: raise --max-old-space-size or the container's limit`
        )
      }
      return result
    })
  }
}
