/**
 * Decides when idle watches are told the latest revision. A client that loses its connection
 * resumes after the last revision that it knows, which fails if that revision has been compacted.
 * The history is the list of recent changes that the store keeps for watches (`ChangeLog`).
 */
import type { LogIndex } from "../../../domain/Entry.ts"
import type { ChangeLog } from "../store/ChangeLog.ts"

/**
 * Idle watches are notified each time that new changes make up `1 / perHistory` of the history. So
 * the revision that a client knows is renewed well before it is compacted.
 */
const perHistory = 3

/**
 * Until the first compaction, at least this many new changes must arrive between two notifications.
 * No revision has been dropped from the history yet, so rare notifications are enough.
 */
const changesMin = 4096

export class WatchProgress {
  readonly #changes: ChangeLog
  /**
   * The history's `firstPosition` when this object was created, or when the history was last found
   * empty. If `firstPosition` still has this value, nothing has been compacted since.
   */
  #first: number
  #position: number
  #revision: LogIndex

  constructor(changes: ChangeLog) {
    this.#changes = changes
    this.#first = changes.firstPosition
    this.#position = changes.endPosition
    this.#revision = changes.revision
  }

  #isDue(): boolean {
    const { compactedRevision, endPosition, firstPosition } = this.#changes
    if (compactedRevision > this.#revision) return true
    const news = endPosition - this.#position
    const newsMin = firstPosition === this.#first ? changesMin : 1
    return news >= newsMin && news * perHistory >= endPosition - firstPosition
  }

  /**
   * Returns `undefined` if no notification is due. Otherwise returns a threshold: each client whose
   * last known revision is at or below it must be notified. The others can wait for the next
   * notification.
   */
  takeDue(): LogIndex | undefined {
    if (!this.#isDue()) return undefined
    const { compactedRevision, endPosition, firstPosition, revision } = this.#changes
    const due = Math.max(this.#revision, compactedRevision - 1)
    this.#position = endPosition
    this.#revision = revision
    if (firstPosition === endPosition) this.#first = firstPosition
    return due
  }
}
