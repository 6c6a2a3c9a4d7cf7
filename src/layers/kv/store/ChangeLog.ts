/** The changes since the last compaction, as the store offers them to watches. */
import type { LogIndex } from "../../../domain/Entry.ts"
import type { StoredValue } from "./StoredValue.ts"

/**
 * A key in memory: a string with one character per byte, so that comparing strings compares bytes.
 * For ASCII it equals the text.
 */
export type ByteKey = string

/** One change of one key. All changes that one command makes have the same revision. */
export interface KeyChange {
  readonly revision: LogIndex
  readonly key: ByteKey
  /** The key before the change, or `undefined` if it did not exist. */
  readonly previous: StoredValue | undefined
  /** The key after the change, or `undefined` if it was deleted. */
  readonly current: StoredValue | undefined
}

/**
 * Gives access to changes by position. Positions number the changes since the process started, and
 * only grow. A change keeps its position until it is compacted.
 */
export interface ChangeLog {
  /**
   * The last revision whose changes are all in this log. The changes of a large command appear only
   * when the command has finished.
   */
  readonly revision: LogIndex
  /** Changes up to and including this revision no longer exist. */
  readonly compactedRevision: LogIndex
  /**
   * The id of the timeline to which the revisions belong, once that timeline has begun. Each
   * creation, restore or recovery of a cluster begins a new timeline.
   */
  readonly timelineId?: string | undefined
  readonly firstPosition: number
  /**
   * Says how far back `at` can read. `firstPosition` is the oldest readable position, and
   * `lostRevision` is the last revision whose changes are not all readable. The readable changes
   * can include some that were compacted a moment ago. Only watches that are already open may read
   * those.
   */
  readonly readable: { readonly firstPosition: number; readonly lostRevision: LogIndex }
  /**
   * Keeps just-compacted changes readable (see `readable`) as long as `isNeeded` returns true.
   * Otherwise a compaction frees them at once.
   */
  readonly keepCompactedWhile?: (isNeeded: () => boolean) => void
  /** One past the position of the last change. */
  readonly endPosition: number
  readonly at: (position: number) => KeyChange | undefined
  /** Returns the position of the first readable change after `revision`, found by binary search. */
  readonly positionAfter: (revision: LogIndex) => number
  /**
   * Calls `listener` after each batch of commands that changed something, and before a compaction,
   * so that the listener can still read every change that it has not seen. Also calls it after a
   * snapshot has replaced all changes: `firstPosition` is then the former `endPosition` or higher.
   * The listener must be quick. Returns a function that removes the listener.
   */
  readonly onChanged: (listener: (isRestored: boolean) => void) => () => void
}
