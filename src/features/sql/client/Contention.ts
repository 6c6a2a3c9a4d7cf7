/**
 * Decides whether a transaction takes the write lock in its first attempt, or runs optimistically
 * without it. A client tells kinds of transactions apart by the SQL text of their first statement,
 * and keeps one `Contention` for each kind. Conflicts between writing transactions then don't make
 * read-only ones take the lock.
 */

/**
 * Under contention, one transaction in this many still runs without the lock, as a *probe* of
 * whether conflicts have become rare again.
 */
const probeEvery = 32

export class Contention {
  /** The share of recent attempts without the lock that have met a conflict. */
  #share = 0
  #locked = 0
  /**
   * True once a transaction of this kind has succeeded without a write. Later ones may only read
   * too, so none of them takes the lock in its first attempt.
   */
  hasReaders = false

  /**
   * Returns true if an attempt should take the lock, because most recent ones had conflicts. It
   * counts its calls to schedule probes, so call it once for each attempt that has the choice.
   */
  needsLock(): boolean {
    return !this.hasReaders && this.#share > 0.5 && ++this.#locked % probeEvery !== 0
  }

  /**
   * Records whether an attempt without the lock has met a conflict. Under contention, only the rare
   * probes run without it, so each of them gets more weight.
   */
  note(hasConflict: boolean): void {
    const weight = this.#share > 0.5 ? 0.25 : 0.1
    this.#share += weight * (Number(hasConflict) - this.#share)
  }
}
