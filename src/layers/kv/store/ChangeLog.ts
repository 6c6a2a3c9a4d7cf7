/** The changes since the last compaction, as the store offers them to watches. */
import type { LogIndex } from "../../../domain/Entry.ts"
import type { StoredValue } from "./StoredValue.ts"

/**
 * A key in memory: a string with one character per byte, so that comparing strings compares bytes.
 * For ASCII it equals the text.
 */
export type ByteKey = string

/** One change of one key. A command that changes several keys makes several with one revision. */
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
  /** The id of the timeline to which the revisions belong, if it has begun. */
  readonly timelineId?: string | undefined
  readonly firstPosition: number
  /**
   * The start of what `at` can still read: its first position, and the last revision of which some
   * changes are gone. This range can include changes that were compacted a moment ago, which only
   * watches that are already open may read.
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
   * Calls `listener` after commands were applied, once per batch, and after a restore, which
   * replaces everything: `firstPosition` is then the former `endPosition` or higher. Also calls it
   * before a compaction, so that the listener can still read every change that it has not seen. It
   * must be quick. Returns a function that removes it.
   */
  readonly onChanged: (listener: (isRestored: boolean) => void) => () => void
}
