/**
 * Handles the result of the leader's check that all servers' state machines hold the same state
 * (`services/node/comparisons/Comparisons.ts`).
 *
 * A server whose state differs from the majority's has diverged. Its log is intact, so it still
 * votes and stores entries. It takes no requests, and gives its snapshot to no other server.
 */
import { noop } from "./Entry.ts"
import type { Event, RequestId } from "./Event.ts"
import { hasDiverged, isLeader, knownLeader, mustMove, type NodeState } from "./NodeState.ts"
import * as Pipeline from "./Pipeline.ts"
import type * as Turn from "./Turn.ts"

/** Refuses requests with `NotLeader`. The refusal names the leader, unless this server leads. */
export const refuse = (state: NodeState, requestIds: ReadonlyArray<RequestId>, turn: Turn.Turn): NodeState => {
  const leaderId = isLeader(state) ? undefined : knownLeader(state)
  turn.commands.push({ _tag: "Refuse", requestIds, refusal: { _tag: "NotLeader", leaderId } })
  return state
}

/**
 * Returns true while a diverged server waits for another server to win the election. After a while
 * it stands itself, because it may be the only running server with all committed entries. It then
 * replicates those entries, and transfers the leadership.
 */
export const leavesElection = (state: NodeState, nowMs: number): boolean =>
  hasDiverged(state)
  && nowMs - (state.leaderContactMs ?? -Infinity) < 2 * state.settings.electionTimeoutMsMax + state.graceMs

/**
 * Returns true while a follower waits to replace its state by its leader's snapshot. It does so if
 * a comparison has found that its state has the same items as the leader's, but in another order.
 * The follower doesn't advance its commit index meanwhile, because it installs only a snapshot that
 * is ahead of that index.
 */
export const isReplacing = ({ commitIndex, replacing, term }: NodeState, nowMs: number): boolean =>
  replacing !== undefined && replacing.term === term && replacing.commitIndex === commitIndex
  && nowMs < replacing.untilMs

export const onCompared = (
  before: NodeState,
  { diverged, machines, patienceMs, reordered, term }: Extract<Event, { readonly _tag: "Compared" }>,
  turn: Turn.Turn
): NodeState => {
  const state: NodeState = { ...before, diverged, statesDiffer: machines.length > 0 }
  const { commitIndex, id, log } = state
  if (term !== state.term || reordered.length === 0) return state
  if (reordered.includes(id)) return { ...state, replacing: { term, commitIndex, untilMs: turn.nowMs + patienceMs } }
  if (!isLeader(state) || state.role.transfer !== undefined || mustMove(state)) return state
  // Append a no-op, so that the leader's state gets ahead of the followers' even in an idle
  // cluster. The followers in `reordered` must replace their state by the leader's snapshot, and
  // they install only a snapshot that is ahead of their state.
  return Pipeline.appendAndReplicate(state, [{ term, index: log.lastIndex + 1, payload: noop }], turn)
}
