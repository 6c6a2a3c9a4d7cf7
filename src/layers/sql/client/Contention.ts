/** Decides whether a client's transactions take the write lock in their first attempt. */

/** Under contention, one of so many transactions tries without the lock, to see if it has ended. */
const probeEvery = 32

export class Contention {
  /** The share of recent attempts without the lock that have met a conflict. */
  #share = 0
  #locked = 0

  /** Call it once for each attempt that could do without the lock. */
  needsLock(): boolean {
    return this.#share > 0.5 && ++this.#locked % probeEvery !== 0
  }

  /** Notes the end of an attempt without the lock. Probes are rare, so they count more. */
  note(hasConflict: boolean): void {
    const weight = this.#share > 0.5 ? 0.25 : 0.1
    this.#share += weight * (Number(hasConflict) - this.#share)
  }
}
