/**
 * Leadership transfer (thesis §3.10; rule M7). The leader accepts no more proposals, waits until
 * its successor has the complete log, and tells it to stand for election at once. The successor
 * needs no pre-vote, and voters grant their votes although they still hear the old leader. After an
 * election timeout the leader gives up the transfer, and goes on leading.
 */
import type { Refusal } from "./Command.ts"
import * as DiskWaits from "./DiskWaits.ts"
import { becomeCandidate } from "./Election.ts"
import type { LogIndex } from "./Entry.ts"
import type { RequestId } from "./Event.ts"
import type { NodeId } from "./NodeId.ts"
import {
  hasDiverged,
  isJoining,
  isLeader,
  isSelfVoter,
  knownLeader,
  type LeaderState,
  needsSnapshot,
  type NodeState
} from "./NodeState.ts"
import type { Transfer } from "./Role.ts"
import { becomeFollower } from "./RoleChange.ts"
import * as Turn from "./Turn.ts"

/**
 * Returns true if the server `id` could take over, as far as the leader knows. It must be another
 * voter that was heard recently and needs no snapshot. Its disk must not be stalled, and its state
 * must not differ from the majority's.
 */
const isFit = (state: LeaderState, id: NodeId, nowMs: number): boolean => {
  if (hasDiverged(state, id)) return false
  if (DiskWaits.isStalled(state, id, nowMs)) return false
  const progress = state.role.progress.get(id)
  return id !== state.id && state.configuration.latest.voters.includes(id)
    && progress !== undefined && progress._tag !== "Snapshot" && !progress.needsState
    && nowMs - progress.lastContactMs < state.settings.electionTimeoutMsMax
}

const matchIndex = (state: LeaderState, id: NodeId): LogIndex => state.role.progress.get(id)?.matchIndex ?? 0

/**
 * Returns the best successor: the voter with the most of the log, among those that could lead. In a
 * tie, the faster disk wins.
 */
const best = (state: LeaderState, nowMs: number): NodeId | undefined =>
  state.configuration.latest.voters
    .filter((id) => isFit(state, id, nowMs))
    .toSorted((a, b) => DiskWaits.slowness(state, a) - DiskWaits.slowness(state, b))
    .toSorted((a, b) => matchIndex(state, b) - matchIndex(state, a))[0]

const checkTransfer = (state: NodeState, to: NodeId | undefined, nowMs: number): Refusal | undefined => {
  if (!isLeader(state)) return { _tag: "NotLeader", leaderId: knownLeader(state) }
  const { transfer } = state.role
  if (transfer !== undefined) {
    return { _tag: "Impossible", reason: "Pending", message: `leadership is being handed to ${transfer.to} already` }
  }
  if (to === undefined) {
    const message =
      "no other voter that could take over has answered recently: check that the other voters run and store entries"
    return { _tag: "Impossible", reason: "QuorumLost", message }
  }
  if (!state.configuration.latest.voters.includes(to)) {
    return { _tag: "Impossible", reason: "Invalid", message: `${to} is not a voter: only a voter can lead` }
  }
  if (hasDiverged(state, to)) {
    const message = `the state of ${to} differs from the majority: repair it first, as its log says`
    return { _tag: "Impossible", reason: "Invalid", message }
  }
  const message = `${to} has not answered recently, stores no entries, or waits for a snapshot: it cannot take over now`
  return isFit(state, to, nowMs) ? undefined : { _tag: "Impossible", reason: "NotCaughtUp", message }
}

/**
 * Returns true if a transfer to `to` could begin now. Without `to`, it checks the best successor.
 */
export const isPossible = (state: NodeState, to: NodeId | undefined, nowMs: number): boolean =>
  isLeader(state) && checkTransfer(state, to ?? best(state, nowMs), nowMs) === undefined

export const onTransferLeadership = (
  state: NodeState,
  requestId: RequestId,
  asked: NodeId | undefined,
  turn: Turn.Turn
): NodeState => {
  if (isLeader(state) && asked === state.id) {
    turn.commands.push({ _tag: "Complete", requestId })
    return state
  }
  const to = asked ?? (isLeader(state) ? best(state, turn.nowMs) : undefined)
  const refusal = checkTransfer(state, to, turn.nowMs)
  if (refusal !== undefined || to === undefined || !isLeader(state)) {
    if (refusal !== undefined) turn.commands.push({ _tag: "Refuse", requestIds: [requestId], refusal })
    return state
  }
  const deadlineMs = turn.nowMs + state.settings.electionTimeoutMsMax
  return onProgress({ ...state, role: { ...state.role, transfer: { to, requestId, deadlineMs, isSent: false } } }, turn)
}

/**
 * Tells the successor to stand for election. This leader then has no read lease for the rest of its
 * term: the successor may stand at any later time, and can win even while the voters still hear
 * this leader.
 */
const tell = (state: LeaderState, to: NodeId, transfer: Transfer | undefined, turn: Turn.Turn): LeaderState => {
  Turn.send(turn, to, { _tag: "TimeoutNow", term: state.term })
  const role = { ...state.role, transfer, hasHandedOver: true, readLeaseUntilMs: -Infinity, sentRounds: [] }
  return { ...state, role }
}

/**
 * Continues a transfer after an acknowledgement, because the successor may have the complete log
 * now.
 */
export const onProgress = (state: LeaderState, turn: Turn.Turn): LeaderState => {
  const { transfer } = state.role
  if (transfer === undefined || transfer.isSent || matchIndex(state, transfer.to) < state.log.lastIndex) return state
  return tell(state, transfer.to, { ...transfer, isSent: true }, turn)
}

/**
 * Gives up a transfer after an election timeout, so that the leader continues as before. If the
 * successor was already told to stand, it may still do so, and the outcome is unknown.
 */
export const onHeartbeatDue = (state: LeaderState, turn: Turn.Turn): LeaderState => {
  const { transfer } = state.role
  if (transfer === undefined || turn.nowMs < transfer.deadlineMs + state.graceMs) return state
  const message = `${transfer.to} has not taken over within an election timeout: ${state.id} remains the leader`
  const refusal: Refusal = transfer.isSent
    ? { _tag: "OutcomeUnknown" }
    : { _tag: "Impossible", reason: "NotCaughtUp", message }
  turn.commands.push({ _tag: "Refuse", requestIds: [transfer.requestId], refusal })
  return { ...state, role: { ...state.role, transfer: undefined } }
}

/**
 * Tells the best successor, if there is one, to stand at once, because this leader is about to step
 * down for good. Only one server is told, because two would take votes from each other.
 */
export const tellBest = (state: LeaderState, turn: Turn.Turn): LeaderState => {
  if (state.role.transfer?.isSent === true) return state
  const to = best(state, turn.nowMs)
  return to === undefined ? state : tell(state, to, state.role.transfer, turn)
}

/**
 * A leader whose state machine has stalled can answer no client. It steps down if another voter
 * could lead (rule L9).
 */
export const onApplyStalled = (state: LeaderState, turn: Turn.Turn): NodeState =>
  best(state, turn.nowMs) === undefined ? state : becomeFollower(state, undefined, turn)

/**
 * Handles TimeoutNow of the current term on the successor. It skips pre-vote, because the voters
 * still believe in the leader that sent this message.
 */
export const onTimeoutNow = (state: NodeState, turn: Turn.Turn): NodeState => {
  const canStand = !isLeader(state) && isSelfVoter(state) && !needsSnapshot(state) && !isJoining(state)
  return canStand ? becomeCandidate(state, true, turn) : state
}
