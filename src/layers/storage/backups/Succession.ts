/**
 * Chooses the index after which a restored or recovered cluster begins. Indices are fencing tokens,
 * so that index must be above all indices of the earlier clusters. A backup or a data directory
 * knows only its own cluster's indices, so the new index is derived from the wall clock.
 *
 * Normally, the cluster begins at the *clock's index*, which is computed from the present time
 * (`indexAt`). It must also leave a gap after the last index of the *source* (the backup or
 * directory), because the old cluster may have written up to `lostIndicesMax` further entries. If
 * the source comes from a cluster that was itself restored or recovered in the last hours, the
 * clock's index is too close to leave that gap. The new cluster then begins ahead of the clock:
 *
 * ```
 *   index
 *     │                    ╱   the clock's index
 *     │        __..--''''╱     a restore or recovery of B
 *     │      ┬         ╱
 *     │  gap │       ╱
 *     │      B─────╱────────   B, which began at the clock's index
 *     └──────┴───────────┴──── time
 *                     8.5 hours
 * ```
 *
 * In the picture, the source comes from cluster B. The later B is restored or recovered, the higher
 * the new cluster's first index is. That index rises more slowly than the clock's index, which
 * catches up after 8.5 hours. From then on a restore begins at the clock's index again, so that the
 * gaps of repeated restores don't add up forever.
 *
 * Suppose that cluster C replaced B, and began ahead of the clock. Until the clock has caught up
 * with C, restoring a source from before B gives lower indices than C has used. Such a source knows
 * nothing of C, and no rule of the clock alone can help: two restores of one source may be a minute
 * apart, with a whole gap between them. So C starts only with an archive, in which later clusters
 * find its indices (`FirstStart.ts`, `UsedRevisions.ts`).
 */
import type { EntryId, LogIndex } from "../../../domain/Entry.ts"
import { firstIndexAt, indicesPerMs, indicesPerTerm, lostIndicesMax, termAt } from "../../../domain/Numbering.ts"
import * as RestoredId from "../../wire/RestoredId.ts"

/**
 * The highest index at which a restored or recovered cluster may begin. Indices are stored in six
 * bytes, so half of their range is left for the cluster's own entries.
 */
export const indexMax = 2 ** 47

/**
 * A new, empty cluster begins this far below the clock's index, so that even an immediate restore
 * of it leaves a large enough gap. Servers of all versions must agree on the number.
 */
const aboveEmpty = 5 * lostIndicesMax

/**
 * Returns the clock's index: the lowest index at which a cluster that replaces another one at
 * `timeMs` may begin.
 */
export const indexAt = (timeMs: number): LogIndex => firstIndexAt(timeMs) + aboveEmpty

/**
 * The number of indices to skip after the source's last one. A recovery renumbers the last old
 * entries to the middle of this gap (`domain/Bootstrap.ts`), and their new indices must be
 * `lostIndicesMax` away from both ends of the gap. A restore leaves the same gap, because it may
 * follow a recovery of the same cluster.
 */
export const gap = 3 * lostIndicesMax

/**
 * The smallest gap after the source's last index that `indexAfter` accepts. It has `lostIndicesMax`
 * at each end, and between them room for 250,000,000 entries that a recovery renumbers (see `gap`).
 */
const gapMin = 2.25 * lostIndicesMax

/**
 * A restore or recovery that has to begin ahead of the clock's index still begins higher the later
 * it happens. Its first index rises at this fraction of the clock's rate (131,072 indices a
 * second), so that the clock eventually catches up.
 */
const pace = 1 / 4

/** The last entry of a backup or a directory, and the cluster that it belongs to. */
export interface Source {
  readonly clusterId: string
  readonly last: EntryId
}

/**
 * Returns the clock's index for the time at which the source's cluster began. The id of a restored
 * or recovered cluster has that time. Otherwise it is derived from the term of the source's last
 * entry, which gives a later time if a sole voter has restarted.
 */
const clockAtBeginning = ({ clusterId, last }: Source): LogIndex => {
  const beganMs = RestoredId.beganMs(clusterId)
  return beganMs === undefined ? last.term * indicesPerTerm + aboveEmpty : indexAt(beganMs)
}

/**
 * Returns the index after which the new cluster begins if `source` is restored or recovered at
 * `timeMs`. Returns `undefined` if that time is implausible: outside the years 2026 to 2060, or
 * hours before the beginning of the source's cluster.
 */
export const indexAfter = (source: Source, timeMs: number): LogIndex | undefined => {
  const present = indexAt(timeMs)
  const began = clockAtBeginning(source)
  // How far the source's cluster began ahead of the clock. Rounding removes the entries that it has
  // written since, so that an earlier backup of the same cluster doesn't lead to a lower index.
  const lead = Math.round((source.last.index - began) / lostIndicesMax) * lostIndicesMax
  const index = Math.max(present, began + lead + gap + (present - began) * pace)
  return termAt(timeMs) > 0 && index - source.last.index >= gapMin ? index : undefined
}

/**
 * Returns the lowest index after which a cluster may begin if an earlier cluster is known to have
 * reached `revision`. That cluster may have written more entries since.
 */
export const above = (revision: LogIndex): LogIndex => revision + lostIndicesMax

/** Returns the refusal of a time at which `indexAfter` has no result. */
export const describeWrongTime = ({ clusterId }: Source, timeMs: number): string =>
  `the time ${RestoredId.timeText(timeMs)} is ${
    termAt(timeMs) > 0 ? `before the beginning of cluster ${clusterId}` : "not between 2026 and 2060"
  }, so fencing tokens could go back or repeat. Correct the time, or pass --above-revision with the latest revision ` +
  "of the cluster that you replace"

/**
 * The time given for a restore may be this far in the future, because it may come from another
 * machine, whose clock differs a little.
 */
export const skewMsMax = 60_000

/**
 * Returns the time at which the clock's index reaches `index`, or `undefined` if it already has at
 * `timeMs`.
 */
export const aheadUntilMs = (index: LogIndex, timeMs: number): number | undefined =>
  index > indexAt(timeMs) ? 1000 * Math.ceil((timeMs + (index - indexAt(timeMs)) / indicesPerMs) / 1000) : undefined
