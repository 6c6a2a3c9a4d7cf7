/** The timers of a simulated clock. */
import { Heap } from "../../support/Heap.ts"

interface Timer {
  readonly atMs: number
  /** Timers of the same instant fire in the order in which they were set. */
  readonly number: number
  readonly fire: () => void
  place: number
  isSet: boolean
}

const isBefore = (a: Timer, b: Timer): boolean => a.atMs < b.atMs || (a.atMs === b.atMs && a.number < b.number)

export class Timers {
  readonly #heap = new Heap(isBefore)
  #added = 0

  /** Sets a timer. Returns a function that cancels it. */
  add(atMs: number, fire: () => void): () => void {
    const timer: Timer = { atMs, number: this.#added++, fire, place: this.#heap.size, isSet: true }
    this.#heap.settle(timer)
    return () => this.#remove(timer)
  }

  /** The time of the first timer, or Infinity. */
  get firstMs(): number {
    return this.#heap.first?.atMs ?? Infinity
  }

  /** The times of all timers, in order. */
  get allMs(): ReadonlyArray<number> {
    return this.#heap.entries.map(({ atMs }) => atMs).toSorted((a, b) => a - b)
  }

  /** Removes the timer of `firstMs`, and calls it. */
  fireFirst(): void {
    const { first } = this.#heap
    if (first === undefined || first.atMs === Infinity) return
    this.#remove(first)
    first.fire()
  }

  #remove(timer: Timer): void {
    if (timer.isSet) this.#heap.delete(timer)
    timer.isSet = false
  }
}
