/**
 * Estimates how long ago a log index was applied. That gives the age of a key in the store, which
 * has a revision (a log index) but no timestamp.
 *
 * Each server records marks, which pair an index with the time at which the server had applied it.
 * Followers do so too, so that a new leader knows the ages. An age is never overestimated, and all
 * ages begin at 0 when the server starts.
 */
import { firstAfter } from "../../layers/kv/store/History.ts"

interface Mark {
  readonly index: number
  readonly atMs: number
}

/** Old marks are thinned out until the time between them is about this share of their age. */
const precision = 1 / 50

/** The number of new marks after which old ones are thinned out. */
const thinEvery = 256

export class IndexAges {
  /** The marks, in ascending order of index and time. */
  #marks: Array<Mark> = []
  #added = 0

  /** Records that all entries up to `index` are applied at this time of a monotonic clock. */
  mark(index: number, atMs: number): void {
    if (index <= (this.#marks.at(-1)?.index ?? -1)) return
    this.#marks.push({ index, atMs })
    if (++this.#added % thinEvery !== 0) return
    let keptMs = -Infinity
    this.#marks = this.#marks.filter((mark, i, all) => {
      // Drop a mark if the next one is close enough in time to stand in for it.
      const nextMs = all[i + 1]?.atMs ?? Infinity
      if (nextMs - keptMs <= (atMs - nextMs) * precision) return false
      keptMs = mark.atMs
      return true
    })
  }

  ageMs(index: number, nowMs: number): number {
    const marks = this.#marks
    const position = firstAfter(0, marks.length, (at) => marks[at]?.index ?? 0, index - 1)
    return nowMs - (marks[position]?.atMs ?? nowMs)
  }

  get size(): number {
    return this.#marks.length
  }
}
