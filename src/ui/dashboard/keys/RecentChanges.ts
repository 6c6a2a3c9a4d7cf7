/**
 * Keeps the latest changes from the watch, to bring the answers of reads up to date. An answer can
 * arrive after the watch has delivered newer changes, and the dashboard then applies those changes
 * to it.
 */
import type { Change } from "./Listing.ts"

export class RecentChanges {
  readonly #max: number
  #changes: Array<Change> = []
  /** All changes after this revision are known. */
  #completeSince = 0

  constructor(max = 10_000) {
    this.#max = max
  }

  /** Forgets all changes, because a new watch now delivers everything after `revision`. */
  restart(revision: number): void {
    this.#changes = []
    this.#completeSince = revision
  }

  add(changes: ReadonlyArray<Change>): void {
    for (const change of changes) this.#changes.push(change)
    if (this.#changes.length <= 2 * this.#max) return
    const dropped = this.#changes.splice(0, this.#changes.length - this.#max)
    this.#completeSince = dropped.at(-1)?.revision ?? this.#completeSince
  }

  /** Returns the changes after `revision`, or `undefined` if some of them are unknown. */
  after(revision: number): ReadonlyArray<Change> | undefined {
    return revision < this.#completeSince ? undefined : this.#changes.filter((change) => change.revision > revision)
  }
}
