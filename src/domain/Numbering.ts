/**
 * Numbers the terms and entries of a new cluster so that no other cluster has used the same
 * numbers.
 *
 * Clients may keep numbers for longer than a cluster exists: the id of a session and a revision of
 * the key-value store are indices of entries, and a term is a fencing token. If a data directory
 * was deleted, a new cluster may answer at the old address. Its first term therefore comes from the
 * clock, and its log begins at an index that follows from that term (`Bootstrap.ts`):
 *
 * ```
 *   term   quarters of a second since 2026-01-01, then + 1 with every election
 *   index  32,768 for each term: a cluster would have to write 131,072 entries a second, for as long as it exists, to reach
 *          the first index of a later cluster
 * ```
 *
 * Terms and indices that come from the clock stay within their limits until the year 2060. A clock
 * that shows an earlier time than 2026, or a later one than 2060, is ignored. Terms and indices
 * then count from 1.
 */
import type { LogIndex, Term } from "./Entry.ts"

/**
 * Determines the first term and the first index of a new cluster. `clockTermMin` and
 * `indicesPerTerm` must be the same on all servers, even across versions of Titan, because each
 * leader must begin the log at the same index.
 */
export interface Numbering {
  /** The lowest term in which a sole voter, or a server with an empty log, stands for election. */
  readonly firstTerm: Term
  /**
   * Terms from this number on were taken from the clock. Lower terms belong to clusters that count
   * from 1.
   */
  readonly clockTermMin: Term
  /** The log of a new cluster begins at this number times its first term. */
  readonly indicesPerTerm: number
}

/** 2026-01-01, 0:00 UTC. */
const epochMs = 1_767_225_600_000
const termMs = 250
const clockTermMin = 2 ** 16
/**
 * The limit for a term that comes from the clock. Other servers would reject a higher first term
 * (`Step.ts`), and the first index that follows from it would be too large.
 */
const clockTermMax = 2 ** 32 - 2 ** 16

/**
 * Returns the term for the time `nowMs`, in milliseconds since 1970, or 0 if the clock cannot be
 * right.
 */
export const termAt = (nowMs: number): Term => {
  const term = Math.floor((nowMs - epochMs) / termMs)
  return term >= clockTermMin && term <= clockTermMax ? term : 0
}

export const indicesPerTerm = 2 ** 15

export const indicesPerMs = indicesPerTerm / termMs

/** Returns the first index of a cluster that is created at `nowMs`, or 0 if the clock is wrong. */
export const firstIndexAt = (nowMs: number): LogIndex => termAt(nowMs) * indicesPerTerm

/** Returns the numbering of a cluster that is created at `nowMs`, in milliseconds since 1970. */
export const at = (nowMs: number): Numbering => ({ firstTerm: termAt(nowMs), clockTermMin, indicesPerTerm })

/**
 * Returns true if a log that ends at `index` has already skipped ahead to its cluster's first index
 * (`Bootstrap.ts`). This applies only to a cluster whose terms came from the clock.
 */
export const hasBegun = ({ clockTermMin, indicesPerTerm }: Numbering, index: LogIndex): boolean =>
  index >= clockTermMin * indicesPerTerm

/** The numbering in which terms and indices count from 1. */
export const countingFromOne: Numbering = { firstTerm: 0, clockTermMin: Infinity, indicesPerTerm }

/**
 * An upper bound for the number of entries that are missing when a cluster is rebuilt after losing
 * its data: those written after its backup, or after the last entry that a surviving server has. It
 * is enough for a day at 10,000 writes a second.
 */
export const lostIndicesMax = 1_000_000_000

/**
 * Assigns new indices to the last entries of a log after `titan recover`. Wherever the state
 * machine has stored one of the old indices, it must store the new one instead.
 *
 * @category models
 * @since 0.2.0
 */
export interface Renumbering {
  /** The last entry that the lost servers certainly had, too. Lower indices stay as they are. */
  readonly after: LogIndex
  /** Must be added to each index above `after`. */
  readonly by: number
}

/** Returns `index`, or its new number if it has one. */
export const renumbered = ({ after, by }: Renumbering, index: LogIndex): LogIndex => index > after ? index + by : index

/**
 * Returns how many entries follow `index` in a log that begins after `prevIndex` and ends at
 * `lastIndex`. The log of a new cluster skips ahead over many indices (`Bootstrap.ts`), which have
 * no entries. So if `index` is more than `lostIndicesMax` behind, the count starts at `prevIndex`.
 */
export const entriesAfter = (index: LogIndex, prevIndex: LogIndex, lastIndex: LogIndex): number =>
  Math.max(0, lastIndex - (lastIndex - index > lostIndicesMax ? prevIndex : index))
