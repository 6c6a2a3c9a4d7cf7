/**
 * Grace: the time that a server adds to its timeouts while it observes delays, so that a busy
 * machine causes no elections. The driver, which is the code that runs this pure core, measures the
 * delays (`services/node/stalls/DelayMonitor.ts`).
 *
 * Grace only postpones timeouts and denies pre-votes, which a slow clock and a lossy network may
 * also do. So safety does not depend on it, and the servers need not agree on it. Read leases, and
 * the leader stickiness that they rely on, use only the configured minimum timeout.
 */
import type { NodeId } from "./NodeId.ts"
import type { NodeState } from "./NodeState.ts"

/**
 * Returns the grace to add to one timeout. A longer timeout gets proportionally more, so the range
 * of the random election timeouts widens as the grace grows. With a narrow range, slow servers
 * would stand for election at nearly the same time, and split the vote.
 */
const shareOf = ({ graceMs, settings }: NodeState, timeoutMs: number): number =>
  Math.floor(graceMs * timeoutMs / settings.electionTimeoutMsMax)

/**
 * Returns the time at which a server that does not lead starts an election. Grace postpones that
 * time only while the server waits to hear from its leader, or from the candidate that it voted
 * for. If it waits for neither, an early election disturbs nobody.
 */
export const electionDeadlineMs = (state: NodeState): number => {
  const { awaited, deadlineMs, graceMs } = state
  return graceMs === 0 || awaited === undefined ? deadlineMs : deadlineMs + shareOf(state, deadlineMs - awaited.sinceMs)
}

/**
 * Returns true if this server denies `candidate` a pre-vote, because it still waits for its leader,
 * or for the candidate that has its vote. In this way, servers that have seen delays also prevent
 * elections by servers that have not. It never denies the awaited server itself, because that
 * server wouldn't ask for a pre-vote if it were leading.
 */
export const objectsTo = (state: NodeState, candidate: NodeId, nowMs: number): boolean => {
  const { awaited, graceMs, settings: { electionTimeoutMsMin, leaderStickiness } } = state
  return leaderStickiness && graceMs > 0 && awaited !== undefined && awaited.id !== candidate
    && nowMs < awaited.sinceMs + electionTimeoutMsMin + shareOf(state, electionTimeoutMsMin)
}

/**
 * Handles a broken connection on a server that does not lead. A slow process keeps its connections
 * and a dead one doesn't, so the peer gets no grace until it is heard again.
 */
export const onPeerLost = (state: NodeState, peer: NodeId): NodeState =>
  state.awaited?.id === peer ? { ...state, awaited: undefined } : state
