/**
 * Appends client commands to the log in batches (paper §5.3, §8). The leader refuses commands while
 * it has too many uncommitted bytes, or is transferring the leadership.
 */
import { firstLevel } from "../support/Features.ts"
import * as Compaction from "./Compaction.ts"
import { isJoint } from "./Configuration.ts"
import { command, type Entry, type EntryId, memoryBytes, noop, type Payload } from "./Entry.ts"
import * as EntryLimit from "./EntryLimit.ts"
import type { Proposal, RequestId } from "./Event.ts"
import * as Levels from "./Levels.ts"
import { isLeader, knownLeader, type LeaderState, mustMove, type NodeState } from "./NodeState.ts"
import * as Pipeline from "./Pipeline.ts"
import type * as Turn from "./Turn.ts"

/**
 * Returns the timestamp that a leader gives to entries (rule R5), in whole milliseconds. It never
 * decreases within a leadership.
 */
export const logTimeMs = ({ logTime }: LeaderState, nowMs: number): number =>
  Math.floor(logTime.ms + Math.max(0, nowMs - logTime.atMs))

const makePayload = (state: LeaderState, { bytes, sequenced }: Proposal, nowMs: number): Payload =>
  sequenced === undefined
    ? command(bytes)
    : { _tag: "SessionCommand", timeMs: logTimeMs(state, nowMs), sequenced, bytes }

/**
 * Copies the bytes of each command into a new buffer. Commands that are proposed together may share
 * one buffer, so the accepted ones would keep the bytes of the refused ones in memory.
 */
const withOwnMemory = (entries: ReadonlyArray<Entry>): ReadonlyArray<Entry> =>
  entries.map((entry) => {
    const { payload } = entry
    return "bytes" in payload ? { ...entry, payload: { ...payload, bytes: new Uint8Array(payload.bytes) } } : entry
  })

/**
 * Returns true if this leadership is about to end. Either it is being handed over (rule M7), or it
 * ends once a configuration without this leader is committed. The leader must then accept no more
 * requests, because it would not learn their outcome (rule M6).
 */
const isEnding = ({ configuration: { latest }, id, role }: LeaderState): boolean =>
  role.transfer !== undefined || !(isJoint(latest) || latest.voters.includes(id))

/**
 * Refuses requests because this leadership is ending. The refusal names no leader, because the
 * successor is not elected yet.
 */
const refuseAtTheEnd = (state: NodeState, requestIds: ReadonlyArray<RequestId>, turn: Turn.Turn): NodeState => {
  turn.commands.push({ _tag: "Refuse", requestIds, refusal: { _tag: "NotLeader", leaderId: undefined } })
  return state
}

/**
 * Refuses requests because the log of a new or recovered cluster has not skipped ahead to its first
 * index yet (`Bootstrap.ts`). The node normally holds requests back until then.
 */
const refuseAtTheBeginning = (
  state: NodeState,
  requestIds: ReadonlyArray<RequestId>,
  turn: Turn.Turn
): NodeState => {
  turn.commands.push({ _tag: "Refuse", requestIds, refusal: { _tag: "Overloaded" } })
  return state
}

const fits = ({ bytes }: Proposal): boolean => EntryLimit.fits(bytes)

/**
 * Refuses commands that are too large for a message between servers, and returns the others. A
 * cluster of one server refuses them too, because it may get more members later.
 */
const refuseTooLarge = (proposals: ReadonlyArray<Proposal>, turn: Turn.Turn): ReadonlyArray<Proposal> => {
  for (const { bytes, requestId } of proposals.filter((proposal) => !fits(proposal))) {
    const refusal = { _tag: "TooLarge", sizeBytes: bytes.length, limitBytes: EntryLimit.commandBytesMax } as const
    turn.commands.push({ _tag: "Refuse", requestIds: [requestId], refusal })
  }
  return proposals.filter(fits)
}

const noopBytes = memoryBytes({ term: 0, index: 0, payload: noop })

/** Tells the callers their entries, which begin at `first`. Reserved indices end a run of them. */
const accept = (proposals: ReadonlyArray<Proposal>, first: EntryId, turn: Turn.Turn): void => {
  let requestIds: Array<RequestId> | undefined
  let skipped = 0
  for (const [i, { requestId, reserved = 0 }] of proposals.entries()) {
    if (requestIds === undefined || reserved > 0) {
      skipped += reserved
      requestIds = []
      turn.commands.push({ _tag: "Accept", requestIds, first: { term: first.term, index: first.index + skipped + i } })
    }
    requestIds.push(requestId)
  }
}

/**
 * "If command received from client: append entry to local log" (Figure 2), as one batch. Commands
 * beyond the limit for uncommitted bytes are refused (rule L10), but an idle leader accepts one
 * command of any size within `EntryLimit`. A leader with a full log accepts none until a snapshot
 * has made room.
 */
export const onPropose = (state: NodeState, proposals: ReadonlyArray<Proposal>, turn: Turn.Turn): NodeState => {
  if (proposals.length === 0) return state
  if (!isLeader(state)) {
    const requestIds = proposals.map((proposal) => proposal.requestId)
    turn.commands.push({ _tag: "Refuse", requestIds, refusal: { _tag: "NotLeader", leaderId: knownLeader(state) } })
    return state
  }
  if (isEnding(state)) return refuseAtTheEnd(state, proposals.map((one) => one.requestId), turn)
  if (mustMove(state)) return refuseAtTheBeginning(state, proposals.map((one) => one.requestId), turn)
  if (!proposals.every(fits)) return onPropose(state, refuseTooLarge(proposals, turn), turn)
  const { term } = state
  const entries: Array<Entry> = []
  let bytes = state.role.uncommittedBytes
  let count = 0
  for (const proposal of Compaction.isFull(state) ? [] : proposals) {
    const { reserved = 0 } = proposal
    const first = state.log.lastIndex + 1 + entries.length
    const entry: Entry = { term, index: first + reserved, payload: makePayload(state, proposal, turn.nowMs) }
    const size = memoryBytes(entry) + reserved * noopBytes
    if (bytes > 0 && bytes + size > state.settings.uncommittedBytesMax) break
    if (bytes > 0 || proposal.isPrefix !== true) bytes += size
    for (let i = 0; i < reserved; i++) entries.push({ term, index: first + i, payload: noop })
    entries.push(entry)
    count++
  }
  accept(proposals.slice(0, count), { term, index: state.log.lastIndex + 1 }, turn)
  if (count < proposals.length) {
    const requestIds = proposals.slice(count).map((proposal) => proposal.requestId)
    turn.commands.push({ _tag: "Refuse", requestIds, refusal: { _tag: "Overloaded" } })
  }
  const accepted = count < proposals.length ? withOwnMemory(entries) : entries
  return Pipeline.appendAndReplicate(Compaction.makeRoom(state, turn), accepted, turn)
}

/**
 * Opens a session, whose id is the index of the new entry. The entry's own size isn't checked
 * against `uncommittedBytesMax`, because such entries are small, and the limit on waiting requests
 * bounds their number. A session with an owner, which is the name of an access token, is refused
 * until the log has reached the feature level `sessionOwners`, because servers without that level
 * can't read its entry.
 */
export const onOpenSession = (state: NodeState, requestId: RequestId, turn: Turn.Turn, owner?: string): NodeState => {
  if (!isLeader(state)) {
    const refusal = { _tag: "NotLeader", leaderId: knownLeader(state) } as const
    turn.commands.push({ _tag: "Refuse", requestIds: [requestId], refusal })
    return state
  }
  if (isEnding(state)) return refuseAtTheEnd(state, [requestId], turn)
  if (mustMove(state)) return refuseAtTheBeginning(state, [requestId], turn)
  const isTooNew = owner !== undefined && Levels.latest(state.levels) < firstLevel.sessionOwners
  if (isTooNew || state.role.uncommittedBytes > state.settings.uncommittedBytesMax || Compaction.isFull(state)) {
    turn.commands.push({ _tag: "Refuse", requestIds: [requestId], refusal: { _tag: "Overloaded" } })
    return state
  }
  const { sessionsMax, sessionTimeoutMs: timeoutMs } = state.settings
  const owned = owner === undefined ? {} : { owner }
  const entry: Entry = {
    term: state.term,
    index: state.log.lastIndex + 1,
    payload: { _tag: "OpenSession", timeMs: logTimeMs(state, turn.nowMs), sessionsMax, timeoutMs, ...owned }
  }
  turn.commands.push({ _tag: "Accept", requestIds: [requestId], first: { term: entry.term, index: entry.index } })
  return Pipeline.appendAndReplicate(state, [entry], turn)
}
