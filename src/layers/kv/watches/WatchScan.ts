/**
 * Scans the store's change log once for a whole group of watchers, and finds the changes that each
 * watcher wants. A scan does a limited amount of work at a time, because a single command may
 * change a million keys.
 */
import type { LogIndex } from "../../../domain/Entry.ts"
import { lostIndicesMax } from "../../../domain/Numbering.ts"
import type { ChangeLog, KeyChange } from "../store/ChangeLog.ts"
import type { Watcher } from "./Watcher.ts"
import { WatchIndex } from "./WatchIndex.ts"

/**
 * Returns true if the client knows a revision that `titan recover` or `titan snapshot restore` has
 * lost. Both commands leave a gap of at least `lostIndicesMax` between `previous` and `next`, two
 * consecutive revisions of the change log. `revision` is the one before the first that the client
 * asks for, and is lost if it lies in that gap. A client that asks for exactly `next` is accepted.
 */
export const isSkipped = (revision: LogIndex, previous: LogIndex, next: LogIndex): boolean =>
  next - previous >= lostIndicesMax && revision > previous && revision < next - 1

export class WatchScan {
  readonly #changes: ChangeLog
  readonly #index = new WatchIndex<Watcher>()
  readonly #watchers = new Set<Watcher>()
  /** The watchers that have found changes since the last call of `takeFound`. */
  readonly #found = new Set<Watcher>()
  /** The position of the next change to look at. */
  next: number
  /** The last revision whose changes have all been looked at. */
  revision: LogIndex
  /**
   * The last revision that the scan has passed. A jump of `lostIndicesMax` or more from it to the
   * next change reveals a restore or a recovery (see `isSkipped`).
   */
  #seen: LogIndex

  constructor(changes: ChangeLog, next: number) {
    this.#changes = changes
    this.next = next
    this.revision = this.#completeRevision()
    this.#seen = this.revision
  }

  get size(): number {
    return this.#watchers.size
  }

  [Symbol.iterator](): Iterator<Watcher> {
    return this.#watchers.values()
  }

  has(watcher: Watcher): boolean {
    return this.#watchers.has(watcher)
  }

  /** Adds a watcher whose search continues at or after the position of this scan. */
  add(watcher: Watcher): void {
    this.#watchers.add(watcher)
    this.#index.add(watcher)
    if (watcher.found.first !== undefined) this.#found.add(watcher)
  }

  /** Removes a watcher, which may later continue in another scan. */
  delete(watcher: Watcher): void {
    if (!this.#watchers.delete(watcher)) return
    this.#index.delete(watcher)
    this.#found.delete(watcher)
    watcher.next = Math.max(watcher.next, this.next)
  }

  /**
   * Makes the next `takeFound` return this watcher again. The watcher holds back its last change
   * until the scan shows whether more changes of that revision follow.
   */
  await(watcher: Watcher): void {
    this.#found.add(watcher)
  }

  #completeRevision(): LogIndex {
    const next = this.#changes.at(this.next)
    return next === undefined ? this.#changes.revision : next.revision - 1
  }

  /**
   * Removes and returns the watchers that miss changes, because these were compacted before the
   * scan reached them.
   */
  takeOutdated(): ReadonlyArray<Watcher> {
    const { firstPosition, lostRevision } = this.#changes.readable
    if (this.next >= firstPosition) return []
    const outdated = [...this.#watchers].filter(({ next, revision }) => next < firstPosition && revision < lostRevision)
    for (const watcher of outdated) this.#remove(watcher)
    this.next = firstPosition
    return outdated
  }

  #remove(watcher: Watcher): void {
    this.delete(watcher)
    watcher.next = -1
  }

  /**
   * Looks at changes up to position `end`, or until `steps` are used up. A change costs one step,
   * plus one for each watcher of its key. A watcher stores the positions that it finds as runs of
   * consecutive positions. Once it has `runsMax` runs, it leaves the scan until its client has read
   * them, which bounds its memory.
   */
  advance(end: number, steps: number, runsMax: number): void {
    let left = steps
    let position = this.next
    let change: KeyChange | undefined
    const visit = (watcher: Watcher): void => {
      left--
      if (change === undefined || position < watcher.next || !watcher.wants(change)) return
      watcher.found.push(position)
      if (watcher.found.runs >= runsMax) {
        this.delete(watcher)
        watcher.next = position + 1
      }
      this.#found.add(watcher)
    }
    for (; position < end && left > 0 && this.#watchers.size > 0; position++) {
      change = this.#changes.at(position)
      if (change === undefined) break
      if (change.revision - this.#seen >= lostIndicesMax) this.#endSkipped(this.#seen, change.revision)
      this.#seen = change.revision
      this.#index.visit(change.key, visit)
      left--
    }
    this.next = this.#watchers.size === 0 ? end : position
    this.revision = this.#completeRevision()
    if (this.next === this.#changes.endPosition) this.#seen = this.revision
  }

  /**
   * Ends the watches whose revision lies in the gap between `previous` and `next`. A restore or a
   * recovery has lost those revisions (see `isSkipped`).
   */
  #endSkipped(previous: LogIndex, next: LogIndex): void {
    for (const watcher of this.#watchers) {
      if (watcher.origin === "here" || !isSkipped(watcher.revision, previous, next)) continue
      this.#remove(watcher)
      this.#found.add(watcher)
    }
  }

  /** Returns the watchers that have found changes since the last call. */
  takeFound(): ReadonlyArray<Watcher> {
    const found = [...this.#found]
    this.#found.clear()
    return found
  }
}
