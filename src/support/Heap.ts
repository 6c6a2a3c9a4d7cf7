/** A binary heap whose entries store their index in `place`, so they can be moved or deleted. */
export class Heap<Entry extends { place: number }> {
  /** The entry at index n never sorts after its children, which are at 2n + 1 and 2n + 2. */
  readonly #entries: Array<Entry> = []
  readonly #isBefore: (a: Entry, b: Entry) => boolean

  constructor(isBefore: (a: Entry, b: Entry) => boolean) {
    this.#isBefore = isBefore
  }

  get size(): number {
    return this.#entries.length
  }

  get first(): Entry | undefined {
    return this.#entries[0]
  }

  /** All entries, in no useful order. */
  get entries(): ReadonlyArray<Entry> {
    return this.#entries
  }

  /**
   * Moves a changed entry to its correct place. To insert an entry, first set its `place` to
   * `size`.
   */
  settle(entry: Entry): void {
    let { place } = entry
    while (place > 0) {
      const above = this.#entries[(place - 1) >> 1]
      if (above === undefined || !this.#isBefore(entry, above)) break
      this.#put(above, place)
      place = (place - 1) >> 1
    }
    for (let next = this.#firstBelow(place); next !== undefined; next = this.#firstBelow(place)) {
      if (!this.#isBefore(next, entry)) break
      const { place: below } = next
      this.#put(next, place)
      place = below
    }
    this.#put(entry, place)
  }

  delete(entry: Entry): void {
    const last = this.#entries.pop()
    if (last === undefined || last === entry) return
    last.place = entry.place
    this.settle(last)
  }

  #put(entry: Entry, place: number): void {
    entry.place = place
    this.#entries[place] = entry
  }

  #firstBelow(place: number): Entry | undefined {
    const left = this.#entries[2 * place + 1]
    const right = this.#entries[2 * place + 2]
    return right !== undefined && left !== undefined && this.#isBefore(right, left) ? right : left
  }
}
