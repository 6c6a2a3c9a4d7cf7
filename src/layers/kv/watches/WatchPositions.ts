/**
 * Positions in the change log, in ascending order. Consecutive positions are stored as one run, so
 * that a watch of everything needs only two numbers.
 */
export class WatchPositions {
  /** One pair for each run: its first position, and the position after its last. */
  #runs: Array<number> = []
  /** The index in `#runs` of the first pair that `shift` has not removed. */
  #head = 0

  /** The number of pairs. */
  get runs(): number {
    return (this.#runs.length - this.#head) / 2
  }

  get first(): number | undefined {
    return this.#runs[this.#head]
  }

  /** The position after the end of the first run. */
  get firstEnd(): number {
    return this.#runs[this.#head + 1] ?? 0
  }

  get second(): number | undefined {
    const next = (this.#runs[this.#head] ?? 0) + 1
    return next < (this.#runs[this.#head + 1] ?? 0) ? next : this.#runs[this.#head + 2]
  }

  push(position: number): void {
    const last = this.#runs.length - 1
    if (this.runs > 0 && this.#runs[last] === position) this.#runs[last] = position + 1
    else this.#runs.push(position, position + 1)
  }

  /** Removes the first `count` positions, which must belong to the first run. */
  shift(count = 1): void {
    const next = (this.#runs[this.#head] ?? 0) + count
    if (next < this.firstEnd) {
      this.#runs[this.#head] = next
      return
    }
    this.#head += 2
    if (this.#head >= this.#runs.length) this.clear()
    else if (this.#head >= 64 && this.#head * 2 > this.#runs.length) {
      this.#runs = this.#runs.slice(this.#head)
      this.#head = 0
    }
  }

  clear(): void {
    if (this.#runs.length > 0) this.#runs = []
    this.#head = 0
  }
}
