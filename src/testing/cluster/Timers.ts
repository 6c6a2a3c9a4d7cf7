/** The timers of a simulated clock. */

interface Timer {
  readonly atMs: number
  /** Timers of the same instant fire in the order in which they were set. */
  readonly number: number
  readonly fire: () => void
  isCancelled: boolean
}

const isBefore = (a: Timer, b: Timer): boolean => a.atMs < b.atMs || (a.atMs === b.atMs && a.number < b.number)

/** Smaller heaps keep their cancelled timers until these are due. */
const sweepLengthMin = 256

export class Timers {
  /** A binary heap: the timer at position `i` is before those at `2 * i + 1` and `2 * i + 2`. */
  #heap: Array<Timer> = []
  #added = 0
  #sweepLength = sweepLengthMin

  /** Sets a timer. Returns a function that cancels it. */
  add(atMs: number, fire: () => void): () => void {
    const timer: Timer = { atMs, number: this.#added++, fire, isCancelled: false }
    if (this.#heap.length >= this.#sweepLength) this.#sweep()
    let at = this.#heap.length
    this.#heap.push(timer)
    while (at > 0) {
      const parent = (at - 1) >> 1
      const above = this.#heap[parent]
      if (above === undefined || isBefore(above, timer)) break
      this.#heap[at] = above
      at = parent
    }
    this.#heap[at] = timer
    return () => void (timer.isCancelled = true)
  }

  /** The time of the first timer, or Infinity. */
  get firstMs(): number {
    while (this.#heap[0]?.isCancelled === true) this.#pop()
    return this.#heap[0]?.atMs ?? Infinity
  }

  /** The times of all timers, in order. */
  get allMs(): ReadonlyArray<number> {
    return this.#heap.filter(({ isCancelled }) => !isCancelled).map(({ atMs }) => atMs).toSorted((a, b) => a - b)
  }

  /** Removes the timer of `firstMs`, and calls it. */
  fireFirst(): void {
    if (this.firstMs < Infinity) this.#pop()?.fire()
  }

  /** Drops cancelled timers, which hold their fibers. A sorted array is a heap. */
  #sweep(): void {
    this.#heap = this.#heap.filter(({ isCancelled }) => !isCancelled).toSorted((a, b) => isBefore(a, b) ? -1 : 1)
    this.#sweepLength = Math.max(sweepLengthMin, 2 * this.#heap.length)
  }

  #pop(): Timer | undefined {
    const [first] = this.#heap
    const last = this.#heap.pop()
    if (first === undefined || last === undefined || first === last) return first
    let at = 0
    for (;;) {
      const left = this.#heap[2 * at + 1]
      const right = this.#heap[2 * at + 2]
      if (left === undefined) break
      const isRight = right !== undefined && isBefore(right, left)
      const least = isRight ? right : left
      if (isBefore(last, least)) break
      this.#heap[at] = least
      at = 2 * at + (isRight ? 2 : 1)
    }
    this.#heap[at] = last
    return first
  }
}
