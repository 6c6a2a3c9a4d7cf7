/**
 * Timelines. Each creation, restore and recovery of a cluster begins one, with a random id. Clients
 * keep the id beside everything that outlives a connection, because revisions, ids of leases and
 * the id of the cluster can repeat.
 *
 * The first leader that finds no timeline of its cluster in the state writes `BeginTimeline` before
 * the first command of a client (`services/node/own-entries/Timelines.ts`). An upgrade in place
 * also begins a timeline, but nothing was lost there.
 */
import type { LogIndex } from "../../../domain/Entry.ts"
import { lostIndicesMax } from "../../../domain/Numbering.ts"
import type { Steps } from "../../../services/scheduling/SlicedWork.ts"
import type { Timeline } from "../v2/Messages.ts"
import type { State } from "./State.ts"

/**
 * Returns true if `revision` may belong to changes that a restore or a recovery has lost, or to a
 * cluster that no longer exists.
 */
export const isLost = (timeline: Timeline | undefined, revision: LogIndex): boolean =>
  timeline !== undefined && revision > timeline.previousRevision && revision < timeline.revision

/** Returns the failure of a read of a lost revision, if `revision` is one. */
export const lossAt = (
  timeline: Timeline | undefined,
  revision: LogIndex
): { readonly _tag: "Compacted"; readonly revision: LogIndex } | undefined =>
  timeline !== undefined && isLost(timeline, revision)
    ? { _tag: "Compacted", revision: timeline.revision - 1 }
    : undefined

/**
 * Returns true if `revision` is so close to `index` that no restore or recovery lies between them.
 * Those skip at least `lostIndicesMax` indices.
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
