/**
 * A timeline is the life of a cluster from one creation, restore or recovery to the next. Each
 * timeline has a random id. Clients store that id with every revision or lease id that outlives a
 * connection, because revisions, lease ids and even the cluster's id can repeat in another
 * timeline.
 *
 * The first leader that finds no timeline of its cluster in the state writes `BeginTimeline` before
 * the first command of a client (`services/node/own-entries/Timelines.ts`). An upgrade from a
 * version without timelines also begins one, but loses no data, so earlier revisions stay valid.
 */
import type { LogIndex } from "../../../domain/Entry.ts"
import { lostIndicesMax } from "../../../domain/Numbering.ts"
import type { Steps } from "../../../services/scheduling/SlicedWork.ts"
import type { Timeline } from "../full-path/Messages.ts"
import type { State } from "./State.ts"

/**
 * Returns true if `revision` may belong to changes that a restore or a recovery has lost, or to a
 * cluster that no longer exists.
 */
export const isLost = (timeline: Timeline | undefined, revision: LogIndex): boolean =>
  timeline !== undefined && revision > timeline.previousRevision && revision < timeline.revision

/** Returns the failure for a read at `revision` if that revision is lost (see `isLost`). */
export const lossAt = (
  timeline: Timeline | undefined,
  revision: LogIndex
): { readonly _tag: "Compacted"; readonly revision: LogIndex } | undefined =>
  timeline !== undefined && isLost(timeline, revision)
    ? { _tag: "Compacted", revision: timeline.revision - 1 }
    : undefined

/**
 * Returns true if `revision` is so close to `index` that no restore or recovery lies between them.
 * A restore or a recovery skips at least `lostIndicesMax` log indices.
 */
export const isRecent = (revision: LogIndex, index: LogIndex): boolean =>
  revision > 0 && index - revision < lostIndicesMax

/**
 * Returns true if this cluster produced the state itself, instead of getting it from a backup, so
 * that its revisions and lease ids stay valid. It infers this from a change or a lease grant at a
 * revision close to `index`. A restore, a recovery or the creation of a cluster leaves none that
 * close, because each skips at least `lostIndicesMax` indices.
 */
function* isContinued({ grants, pace, revision }: State, index: LogIndex): Steps<boolean> {
  if (isRecent(revision, index)) return true
  for (const [, grant] of grants.all()) {
    if (isRecent(grant.revision, index)) return true
    if (pace.isDue()) yield
  }
  return false
}

const clusterIdMax = 1024

export const isValid = ({ clusterId, id }: Pick<Timeline, "id" | "clusterId">): boolean =>
  /^[0-9a-f]{16}$/.test(id) && clusterId.length <= clusterIdMax

/** Begins the timeline of a cluster at entry `index`, or returns the present one. */
export function* begin(
  state: State,
  { clusterId, id, timeMs }: Pick<Timeline, "id" | "clusterId" | "timeMs">,
  index: LogIndex
): Steps<Timeline> {
  const { revision: previousRevision, timeline } = state
  if (timeline?.clusterId === clusterId) return timeline
  const isUpgraded = timeline === undefined && (yield* isContinued(state, index))
  const begun = { id, clusterId, timeMs, ...(isUpgraded ? upgraded : { revision: index, previousRevision }) }
  state.timeline = begun
  return begun
}

const upgraded = { revision: 0, previousRevision: 0 }
