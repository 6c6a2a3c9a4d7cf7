/**
 * Measures for how long each member has been silent, so that `Replacements.ts` can replace it (rule
 * M9). A voter that answers but stores no entries counts as silent too, because it helps no commit.
 *
 * Only a leader can measure that, because followers don't hear each other. Its heartbeats carry the
 * result, so that the next leader can continue the measurement. Otherwise regular elections would
 * keep a dead voter in the cluster forever.
 */
import * as Configuration from "./Configuration.ts"
import * as DiskWaits from "./DiskWaits.ts"
import type { AppendEntries, Silence } from "./Message.ts"
import type { NodeId } from "./NodeId.ts"
import { type LeaderState, listPeers, type NodeState } from "./NodeState.ts"
import type { Progress } from "./Progress.ts"

/** Returns the members that are silent, as far as this server knows. */
export const list = ({ silences }: NodeState): ReadonlyArray<Silence> => silences?.members ?? []

/** Returns for how long the member `id` has been silent, or `undefined` if it isn't. */
export const msOf = (state: NodeState, id: NodeId): number | undefined => list(state).find((one) => one.id === id)?.ms

const withSilences = <State extends NodeState>(state: State, members: ReadonlyArray<Silence>, atMs: number): State => ({
  ...state,
  silences: members.length === 0 ? undefined : { members, atMs }
})

/** Returns true if a voter has stored entries since the previous measurement, or lacked none. */
const isStoring = ({ role }: LeaderState, id: NodeId, { matchIndex }: Progress): boolean => {
  const { measured, termStartIndex } = role
  const knownIndex = measured?.progress.get(id)?.matchIndex ?? 0
  // The first answer to a new leader may only tell it what the voter has stored long ago.
  if (measured === undefined || knownIndex === 0) return matchIndex >= termStartIndex
  return matchIndex > knownIndex || matchIndex >= measured.lastIndex
}

/**
 * Returns true if a member is getting a snapshot. It stores no entries meanwhile, however long that
 * takes, so only its own report can tell that its disk has failed.
 */
const isGettingSnapshot = ({ role }: LeaderState, id: NodeId, { _tag, needsState }: Progress): boolean =>
  (_tag === "Snapshot" || needsState) && role.troubles?.failingDisks.includes(id) !== true

/** Returns true if a member has done its job lately. That ends its silence. */
const isWorking = (state: LeaderState, id: NodeId, progress: Progress, nowMs: number): boolean => {
  const { configuration: { latest }, role, settings } = state
  const isRecent = nowMs - progress.lastContactMs < settings.electionTimeoutMsMax
    || progress.lastContactMs > (role.measured?.progress.get(id)?.lastContactMs ?? Infinity)
  if (!progress.hasAnswered || !isRecent) return false
  // A learner only has to answer. Its failed disk costs the cluster nothing, and can be repaired.
  if (!latest.voters.includes(id)) return true
  return isStoring(state, id, progress) || isGettingSnapshot(state, id, progress)
}

/**
 * Updates for how long each member has been silent. Called when a heartbeat is due. If the leader's
 * own process has paused, the pause adds at most one election timeout, because the leader could
 * hear no member meanwhile.
 */
export const measure = (state: LeaderState, nowMs: number): LeaderState => {
  const { configuration: { latest }, role, settings: { electionTimeoutMsMax, heartbeatIntervalMs, keepVoters } } = state
  if (keepVoters === 0) return state
  const passedMs = Math.min(heartbeatIntervalMs + nowMs - state.deadlineMs, electionTimeoutMsMax)
  const members = Configuration.members(latest).flatMap((id): ReadonlyArray<Silence> => {
    const progress = role.progress.get(id)
    if (id === state.id || progress === undefined || isWorking(state, id, progress, nowMs)) return []
    const beforeMs = msOf(state, id)
    if (beforeMs !== undefined) return [{ id, ms: beforeMs + passedMs }]
    if (nowMs - progress.lastContactMs >= electionTimeoutMsMax) return [{ id, ms: electionTimeoutMsMax }]
    return DiskWaits.isStalled(state, id, nowMs) ? [{ id, ms: 0 }] : []
  })
  const measured = { progress: role.progress, lastIndex: state.log.lastIndex }
  return withSilences({ ...state, role: { ...role, measured } }, members, nowMs)
}

/** Adopts the leader's measurement from its heartbeat. A message with entries doesn't have one. */
export const onAppendEntries = (state: NodeState, { entries, silences }: AppendEntries, nowMs: number): NodeState =>
  entries.length > 0 || (silences === undefined && state.silences === undefined)
    ? state
    : withSilences(state, silences ?? [], nowMs)

/**
 * A new leader calls each member itself for this many of the longest election timeouts before it
 * replaces that member. The member may have returned while there was no leader.
 */
export const ownTimeoutsMin = 2

/**
 * Continues the latest known measurement on a new leader. A member may have answered another leader
 * since then, so the age of the measurement is subtracted. An old one then counts for nothing.
 */
export const inherit = (state: NodeState, nowMs: number): NodeState => {
  if (state.silences === undefined) return state
  const { electionTimeoutMsMax, keepVoters, replaceAfterMs } = state.settings
  const ageMs = nowMs - state.silences.atMs
  const msMax = replaceAfterMs - ownTimeoutsMin * electionTimeoutMsMax
  const members = list(state)
    .map(({ id, ms }) => ({ id, ms: Math.min(ms - ageMs, msMax) }))
    .filter(({ id, ms }) => keepVoters > 0 && ms > 0 && listPeers(state).includes(id))
  return withSilences(state, members, nowMs)
}
