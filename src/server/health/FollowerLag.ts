/** Calculates the lag of a follower, for the command line and the metrics. */
import type { LogIndex } from "../../domain/Entry.ts"
import { entriesAfter } from "../../domain/Numbering.ts"

/** Operators are warned if a follower lacks at least this many entries. */
export const lagEntriesWarn = 10_000

interface Follower {
  readonly matchIndex: LogIndex
  readonly contactAgeMs: number | null | undefined
}

interface Leader {
  readonly prevLogIndex: LogIndex
  readonly lastLogIndex: LogIndex
}

/**
 * Returns how many entries of the leader's log a follower lacks. Returns `undefined` until the
 * follower has answered this leader, because a new leader doesn't know what its followers hold.
 */
export const measureLag = (
  { contactAgeMs, matchIndex }: Follower,
  { lastLogIndex, prevLogIndex }: Leader
): number | undefined =>
  contactAgeMs === null || contactAgeMs === undefined
    ? undefined
    : entriesAfter(matchIndex, prevLogIndex, lastLogIndex)
