/** Stepping down and becoming leader (paper §5.1, §5.2; Figure 4). */
import { type Entry, noop, type Term } from "./Entry.ts"
import type { RequestId } from "./Event.ts"
import type { NodeId } from "./NodeId.ts"
import { isLeader, type LeaderState, listPeers, type NodeState, withElectionDeadline } from "./NodeState.ts"
import * as Pipeline from "./Pipeline.ts"
import * as Progress from "./Progress.ts"
import * as ReadIndex from "./ReadIndex.ts"
import * as Silences from "./Silences.ts"
import type * as Turn from "./Turn.ts"

/**
 * Makes this server a follower in the same term, with the same vote (rule V2). Only a leader gets a
 * new election deadline. Other servers have one already, and stepping down is no reason to delay an
 * election (rule V10).
 */
export const becomeFollower = (state: NodeState, leaderId: NodeId | undefined, turn: Turn.Turn): NodeState => {
  if (!isLeader(state)) return { ...state, role: { _tag: "Follower", leaderId } }
  ReadIndex.refuseAll(state, leaderId, turn)
  endChanges(state, turn)
  return withElectionDeadline({ ...state, role: { _tag: "Follower", leaderId } }, turn.nowMs)
}

/**
 * Answers the callers that wait for a configuration change or a transfer, because this leadership
 * ends before it knows the outcome.
 */
const endChanges = ({ role: { reconfiguring, transfer } }: LeaderState, turn: Turn.Turn): void => {
  const refuse = (requestIds: ReadonlyArray<RequestId>): void => {
    turn.commands.push({ _tag: "Refuse", requestIds, refusal: { _tag: "OutcomeUnknown" } })
  }
  if (reconfiguring.length > 0) refuse(reconfiguring)
  if (transfer === undefined) return
  if (transfer.isSent) turn.commands.push({ _tag: "HandedOver", requestId: transfer.requestId })
  else refuse([transfer.requestId])
}

/**
 * Follows the leader of the current term, which was just heard, and postpones this server's own
 * election (rule V10).
 */
export const followLeader = (state: NodeState, leaderId: NodeId, turn: Turn.Turn): NodeState =>
  withElectionDeadline(
    {
      ...becomeFollower(state, leaderId, turn),
      leaseUntilMs: turn.nowMs + state.settings.electionTimeoutMsMin,
      leaderContactMs: turn.nowMs
    },
    turn.nowMs,
    leaderId
  )

/**
 * Moves to a higher term. The vote belonged to the old term, and a leader or candidate of the old
 * term becomes a follower. `leaderId` is the leader of the new term, if known.
 */
export const adoptTerm = (
  state: NodeState,
  term: Term,
  leaderId: NodeId | undefined,
  turn: Turn.Turn
): NodeState => ({
  ...becomeFollower(state, leaderId, turn),
  term,
  votedFor: undefined
})

/**
 * Makes this server the leader. Figure 2 says: "Upon election: send initial empty AppendEntries
 * RPCs to each server". Here these messages carry a no-op of the new term, because without it no
 * older entry could be known to be committed (paper §5.4.2, §8). The limit for uncommitted bytes
 * does not apply to the no-op (rule L10).
 */
export const becomeLeader = (state: NodeState, turn: Turn.Turn): LeaderState => {
  const lastIndex = state.log.lastIndex
  const start: Entry = { term: state.term, index: lastIndex + 1, payload: noop }
  const followers = new Map(
    [state.id, ...listPeers(state)].map((id) => [id, Progress.initial(lastIndex, turn.nowMs)] as const)
  )
  const leader: LeaderState = {
    ...Silences.inherit(state, turn.nowMs),
    role: {
      _tag: "Leader",
      progress: followers,
      termStartIndex: start.index,
      round: 0,
      pendingReads: [],
      waitingReads: [],
      waitingAsks: [],
      sentRounds: [],
      readLeaseUntilMs: -Infinity,
      uncommittedBytes: 0,
      announceMs: Infinity,
      readTargets: undefined,
      reconfiguring: [],
      catchUps: new Map(),
      joinAsks: undefined,
      measured: undefined,
      troubles: undefined,
      diskWaits: undefined,
      slowSpell: undefined,
      transfer: undefined,
      hasHandedOver: false
    },
    awaited: undefined,
    logTime: { ...state.logTime, ms: state.logTime.appliedMs, atMs: turn.nowMs },
    deadlineMs: turn.nowMs + state.settings.heartbeatIntervalMs
  }
  return Pipeline.appendAndReplicate(leader, [start], turn)
}
