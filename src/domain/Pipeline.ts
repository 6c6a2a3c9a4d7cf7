/**
 * Messages from a leader to its followers: entries, through a window of AppendEntries for each
 * follower (thesis §10.2), and heartbeats. The leader sends entries while it is still writing them
 * to its own disk (thesis §10.2.1).
 */
import * as Configuration from "./Configuration.ts"
import * as ConfigurationHistory from "./ConfigurationHistory.ts"
import { type Entry, type LogIndex, memoryBytes, sizeBytes, type Term } from "./Entry.ts"
import { broken } from "./Invariants.ts"
import * as Log from "./Log.ts"
import type { AppendEntries } from "./Message.ts"
import type { NodeId } from "./NodeId.ts"
import { configurationsIn, type LeaderState } from "./NodeState.ts"
import { becomeSnapshot, initial, type Progress } from "./Progress.ts"
import * as Turn from "./Turn.ts"

const countBytes = (entries: ReadonlyArray<Entry>): number => entries.reduce((sum, entry) => sum + sizeBytes(entry), 0)

/** Appends `entries` to the leader's log, writes them, and sends them to every follower. */
export const appendAndReplicate = (
  state: LeaderState,
  entries: ReadonlyArray<Entry>,
  turn: Turn.Turn
): LeaderState => {
  const last = entries[entries.length - 1]
  if (last === undefined) return state
  turn.appended = entries
  // The leader acknowledges entries to itself like a peer, so that its own copy counts once it is
  // durable (rule L6).
  Turn.sendAfterSync(turn, state.id, {
    _tag: "AppendEntriesResponse",
    term: state.term,
    round: 0,
    result: { _tag: "Matched", matchIndex: last.index }
  })
  const configurations = configurationsIn(entries)
  const added = entries.reduce((sum, entry) => sum + memoryBytes(entry), 0)
  let next: LeaderState = {
    ...state,
    log: Log.append(state.log, entries),
    role: { ...state.role, uncommittedBytes: state.role.uncommittedBytes + added, announceMs: Infinity }
  }
  if (configurations.length > 0) {
    const changed = { ...next, configuration: ConfigurationHistory.appended(state.configuration, configurations) }
    next = withNewcomers(changed, state.configuration.latest, turn)
  }
  for (const peer of followerIds(next)) next = replicateTo(next, peer, turn)
  return next
}

/**
 * Returns the servers to which this leader sends entries: the members, and removed servers that
 * have not heard of their removal yet.
 */
export const followerIds = (state: LeaderState): ReadonlyArray<NodeId> =>
  [...state.role.progress.keys()].filter((id) => id !== state.id)

/**
 * Starts sending to new members, because a configuration is in force on append (thesis §4.1). The
 * leader assumes nothing about their logs. It also resets the progress of an id that was just
 * removed and is added again, because the new server may have another disk. `Membership.ts` stops
 * sending to removed servers.
 */
const withNewcomers = (
  state: LeaderState,
  before: Configuration.Configuration,
  turn: Turn.Turn
): LeaderState => {
  const newcomers = Configuration.members(state.configuration.latest).filter((id) =>
    !Configuration.isMember(before, id) && id !== state.id
  )
  if (newcomers.length === 0) return state
  const progress = new Map(state.role.progress)
  for (const id of newcomers) progress.set(id, initial(state.log.lastIndex, turn.nowMs))
  return { ...state, role: { ...state.role, progress } }
}

/**
 * Returns the entries to send from `from` on. For entries that were just appended, it returns the
 * same array that is written to disk, so that they are encoded only once.
 */
const outgoing = (state: LeaderState, from: LogIndex, turn: Turn.Turn): ReadonlyArray<Entry> => {
  const { appendBytesMax, appendEntriesMax } = state.settings
  const { appended } = turn
  return appended[0]?.index === from && appended.length <= appendEntriesMax && countBytes(appended) <= appendBytesMax
    ? appended
    : Log.entriesFrom(state.log, from, { entriesMax: appendEntriesMax, bytesMax: appendBytesMax })
}

/**
 * Returns the term of the entry at `index`, for the `prev` of an AppendEntries. Throws if the
 * leader's log lacks that entry, because the message would then state a term that it can't know.
 */
const termAt = (state: LeaderState, index: LogIndex): Term => {
  const term = Log.termAt(state.log, index)
  if (term === undefined) throw broken("a leader refers only to its own log", `${state.id} has no entry ${index}`)
  return term
}

const sendAppendEntries = (
  state: LeaderState,
  to: NodeId,
  nextIndex: LogIndex,
  entries: ReadonlyArray<Entry>,
  turn: Turn.Turn
): void => {
  const index = nextIndex - 1
  const message: AppendEntries = {
    _tag: "AppendEntries",
    term: state.term,
    prev: { term: termAt(state, index), index },
    entries,
    leaderCommit: state.commitIndex,
    round: state.role.round
  }
  const silences = entries.length === 0 ? state.silences?.members : undefined
  Turn.send(turn, to, silences === undefined ? message : { ...message, silences })
}

/**
 * Sends entries to `peer`. While the leader still searches for the point where their logs agree
 * (`Probe`), it sends one message at a time. Afterwards it sends up to a window of messages without
 * waiting for answers.
 */
export const replicateTo = (state: LeaderState, peer: NodeId, turn: Turn.Turn): LeaderState => {
  const progress = state.role.progress.get(peer)
  if (progress === undefined || progress.nextIndex > state.log.lastIndex || progress._tag === "Snapshot") return state
  if (progress.nextIndex <= state.log.prev.index) return sendSnapshot(state, peer, progress, turn)
  const next = progress._tag === "Probe" ? probe(state, peer, progress, turn) : fillWindow(state, peer, progress, turn)
  return next === progress ? state : withProgress(state, peer, next)
}

/**
 * "Leader must send snapshots to followers that lag behind" (paper §7): the log no longer has the
 * entries that `peer` needs.
 */
export const sendSnapshot = (state: LeaderState, peer: NodeId, progress: Progress, turn: Turn.Turn): LeaderState => {
  turn.commands.push({ _tag: "SendSnapshot", to: peer })
  return withProgress(state, peer, becomeSnapshot(progress, state.snapshot.last.index))
}

const probe = (
  state: LeaderState,
  peer: NodeId,
  progress: Extract<Progress, { _tag: "Probe" }>,
  turn: Turn.Turn
): Progress => {
  if (progress.awaitingResponse) return progress
  sendAppendEntries(state, peer, progress.nextIndex, outgoing(state, progress.nextIndex, turn), turn)
  return { ...progress, awaitingResponse: true }
}

const fillWindow = (
  state: LeaderState,
  peer: NodeId,
  progress: Extract<Progress, { _tag: "Replicate" }>,
  turn: Turn.Turn
): Progress => {
  const { inflightBytesMax, inflightMessagesMax } = state.settings
  const inflight = progress.inflight.slice()
  let { inflightBytes, nextIndex } = progress
  while (
    nextIndex <= state.log.lastIndex && inflight.length < inflightMessagesMax && inflightBytes < inflightBytesMax
  ) {
    const entries = outgoing(state, nextIndex, turn)
    const last = entries[entries.length - 1]
    if (last === undefined) break
    sendAppendEntries(state, peer, nextIndex, entries, turn)
    const bytes = countBytes(entries)
    inflight.push({ lastIndex: last.index, bytes })
    inflightBytes += bytes
    nextIndex = last.index + 1
  }
  return nextIndex === progress.nextIndex ? progress : { ...progress, inflight, inflightBytes, nextIndex }
}

/**
 * Sends an empty AppendEntries to every follower, with the entry before the follower's `nextIndex`
 * as `prev`. Heartbeats prevent elections, carry the commit index and the round number that
 * confirms reads, and detect losses: a follower that misses earlier entries rejects the heartbeat
 * (rule L7).
 */
export const sendHeartbeats = (state: LeaderState, turn: Turn.Turn): LeaderState => {
  for (const peer of followerIds(state)) sendHeartbeat(state, peer, turn)
  return { ...state, role: { ...state.role, announceMs: Infinity, readTargets: undefined } }
}

export const sendHeartbeat = (state: LeaderState, peer: NodeId, turn: Turn.Turn): void => {
  const progress = state.role.progress.get(peer)
  if (progress === undefined) return
  // The log knows no terms before its start. So if the follower's next entry has been compacted,
  // refer to the start of the log instead. That follower needs a snapshot, and the heartbeat only
  // has to tell it that there is a leader.
  sendAppendEntries(state, peer, Math.max(progress.nextIndex, Log.firstIndex(state.log)), [], turn)
}

/**
 * Sets how soon an idle leader announces a commit to its followers: after the heartbeat interval
 * divided by this number. Until then, a follower's clients don't see the change. Under load, the
 * next entry leaves sooner and carries the commit index, which saves the extra message.
 */
const announcementsPerHeartbeat = 25

export const announcementDelayMs = ({ heartbeatIntervalMs }: LeaderState["settings"]): number =>
  Math.ceil(heartbeatIntervalMs / announcementsPerHeartbeat)

/**
 * Sends the commit index to the server `to`, which must already hold all entries up to that index.
 */
export const sendCommitIndex = (state: LeaderState, to: NodeId, turn: Turn.Turn): void => {
  const progress = state.role.progress.get(to)
  if (progress === undefined) return
  sendAppendEntries(state, to, Math.max(progress.matchIndex + 1, Log.firstIndex(state.log)), [], turn)
}

export const withProgress = (state: LeaderState, id: NodeId, progress: Progress): LeaderState => ({
  ...state,
  role: { ...state.role, progress: new Map(state.role.progress).set(id, progress) }
})
