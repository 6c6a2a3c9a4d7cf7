/**
 * Makes split votes rare, and starts the next election promptly after one. A *rival* is another
 * server that wants to lead the same term.
 *
 * Two servers whose timeouts end within one message delay grant each other's pre-votes, and would
 * both become candidates. So one of them yields: it ignores the grants for its own pre-vote. That
 * is safe, because a lossy network could drop those grants too.
 *
 * A server yields only once while it stays a pre-candidate. So a rival that cannot win, as in a
 * partial partition, delays the election only by one election timeout plus the grace, which is the
 * time that a server adds while it observes delays.
 *
 * If the vote is split all the same, the candidates stop adding the grace (`AdaptiveTimeouts.ts`),
 * so that the next election starts sooner.
 */
import * as Configuration from "./Configuration.ts"
import { type EntryId, isUpToDate } from "./Entry.ts"
import * as Log from "./Log.ts"
import type { NodeId } from "./NodeId.ts"
import { listPeers, type NodeState } from "./NodeState.ts"

/**
 * Handles a rival that got this server's pre-vote, and whose log ends with `last`. This server
 * yields if the rival's log is ahead of its own, or if the rival's id is lower.
 */
export const onPreCandidate = (state: NodeState, id: NodeId, last: EntryId, nowMs: number): NodeState => {
  if (state.role._tag !== "PreCandidate" || state.rival !== undefined) return state
  const goesFirst = id < state.id || !isUpToDate(Log.lastId(state.log), last)
  return goesFirst ? { ...state, rival: { id, sinceMs: nowMs } } : state
}

/** Returns true while this pre-candidate lets its rival stand first. */
export const isYielding = ({ graceMs, rival, settings }: NodeState, nowMs: number): boolean =>
  rival !== undefined && nowMs < rival.sinceMs + settings.electionTimeoutMsMax + graceMs

/**
 * Stops yielding to a rival whose connection has broken. The rival is dead, or has not received
 * this server's pre-vote.
 */
export const onPeerLost = (state: NodeState, peer: NodeId): NodeState =>
  state.rival?.id === peer ? { ...state, rival: { id: peer, sinceMs: -Infinity } } : state

/** Handles a rival whose request for a vote in this server's term was denied. */
export const onCandidate = (state: NodeState, id: NodeId, nowMs: number): NodeState =>
  state.role._tag === "Candidate" ? noticeSplit({ ...state, rival: { id, sinceMs: nowMs } }) : state

/**
 * Ends the grace of a candidate whose vote is evidently split: it has a rival, and all other voters
 * but one have answered. The silent one is probably the dead leader. If more voters are silent, the
 * candidate keeps waiting, because they may only be slow and could still decide the election.
 */
export const noticeSplit = (state: NodeState): NodeState => {
  const { configuration, rival, role } = state
  if (role._tag !== "Candidate" || rival === undefined) return state
  const silent = listPeers(state)
    .filter((id) => id !== rival.id && !role.votes.has(id) && Configuration.isVoter(configuration.latest, id))
  return silent.length <= 1 ? giveUp(state) : state
}

/**
 * Ends the grace of this candidate, so that its next election starts sooner. Without pre-vote it
 * keeps the grace: no server yields then, so only the wider range of timeouts keeps the candidates
 * apart.
 */
export const giveUp = (state: NodeState): NodeState => state.settings.preVote ? { ...state, awaited: undefined } : state
