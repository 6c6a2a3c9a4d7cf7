/**
 * Runs work that needs a copy of a state in the heap, but can be tried again later, such as hashing
 * or a trial run of converting a state to a machine's next version. If memory runs short, it
 * interrupts the work, because V8 would otherwise end the process.
 */
import * as Effect from "effect/Effect"
import type { Heap, Usage } from "./Heap.ts"
import { reserveShare } from "./MemoryPlan.ts"

/**
 * V8 ends the process if several garbage collections in a row leave more than this share of the
 * heap in use.
 */
const heapShareMax = 0.8

const isShort = ({ heap, process }: Usage, max: Usage): boolean =>
  heap > heapShareMax * max.heap || process > reserveShare * max.process

/**
 * Waits until a garbage collection leaves too little room, or the work `mustStop`. It ignores the
 * last collection from before the work began, because that result may be outdated.
 *
 * A collection's result is read only at the work's next pause, so it may include much new garbage.
 * If the cluster waits for the work, a forced collection must confirm the shortage.
 */
const shortage = Effect.fnUntraced(function*(heap: Heap, isAwaited: boolean, mustStop: () => boolean) {
  const { collected, collectNow, max, used } = heap
  for (let known = collected(); !mustStop(); yield* Effect.sleep(1)) {
    if (collected() === known || !isShort(collected(), max)) continue
    if (!isAwaited || collectNow === undefined) break
    known = collected()
    collectNow()
    if (isShort(used(), max)) break
  }
  return undefined
})

const advice = "raise --max-old-space-size or the container's limit"

export class CopyWork {
  /** The names of the tasks that were stopped for lack of memory, and have not succeeded since. */
  readonly stopped: Set<string> = new Set()
  readonly #heap: Heap | undefined
  #running = 0
  #awaited = 0
  #stops = 0
  readonly isRunning = (): boolean => this.#running > 0
  /** Returns true while work runs that `stop` doesn't end. */
  readonly hasAwaited = (): boolean => this.#awaited > 0

  /**
   * Tests the heap for work that can't pause to learn the result of a collection. The usage
   * includes garbage. But V8 begins to collect halfway between the live objects and the limit,
   * so only a usage beyond that mark is worth a forced collection.
   */
  readonly isShortNow = (): boolean => {
    const heap = this.#heap
    if (heap === undefined || heap.used().heap <= (1 + heapShareMax) / 2 * heap.max.heap) return false
    heap.collectNow?.()
    return heap.used().heap > heapShareMax * heap.max.heap
  }

  constructor(heap: Heap | undefined) {
    this.#heap = heap
  }

  /** Stops the running work, as a shortage of memory does, unless it `isAwaited`. */
  stop(): void {
    this.#stops++
  }

  /**
   * Runs `work`, or returns `undefined` if it had to be stopped for lack of memory. The caller must
   * then try it again later. Set `isAwaited` if the cluster waits for the work, so that only a real
   * shortage stops it.
   */
  run<A>(
    name: string,
    work: Effect.Effect<A>,
    { isAwaited = false }: { readonly isAwaited?: boolean } = {}
  ): Effect.Effect<A | undefined> {
    return Effect.gen({ self: this }, function*() {
      const count = (change: number): void => {
        this.#running += change
        if (isAwaited) this.#awaited += change
      }
      count(1)
      const stops = this.#stops
      const mustStop = (): boolean => !isAwaited && this.#stops > stops
      const watched = this.#heap === undefined
        ? work
        : Effect.raceFirst(shortage(this.#heap, isAwaited, mustStop), work)
      const result = yield* Effect.ensuring(watched, Effect.sync(() => count(-1)))
      if (result !== undefined) this.stopped.delete(name)
      else if (!this.stopped.has(name)) {
        this.stopped.add(name)
        yield* Effect.logWarning(`${name} has stopped for lack of memory, and is tried again later: ${advice}`)
      }
      return result
    })
  }
}
