/** A growable list of 32-bit numbers, compact enough to hold one for each of millions of pages. */
export class Uint32List {
  #all: Uint32Array
  /**
   * The highest position that was set, plus one. Lowering it doesn't erase the values beyond it.
   */
  length: number

  constructor(all = new Uint32Array()) {
    this.#all = all
    this.length = all.length
  }

  /** Returns 0 for a position that was never set. */
  get(at: number): number {
    return this.#all[at] ?? 0
  }

  set(at: number, value: number): void {
    if (at >= this.#all.length) {
      const larger = new Uint32Array(at + (at >> 1) + 16)
      larger.set(this.#all)
      this.#all = larger
    }
    this.#all[at] = value
    if (at >= this.length) this.length = at + 1
  }

  push(value: number): void {
    this.set(this.length, value)
  }

  copy(): Uint32List {
    return new Uint32List(this.#all.slice(0, this.length))
  }
}
