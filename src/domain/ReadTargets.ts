/**
 * Chooses the followers to which the leader sends a round of heartbeats that confirms reads. After
 * a majority has confirmed a round quickly, the next round goes only to that majority. The others
 * get it only if the answers are late. Each regular heartbeat resets the choice, so that the
 * fastest followers are found again.
 *
 * Safety does not depend on the choice, because a message that is not sent is like a lost one.
 */
import type { LeaderState } from "./NodeState.ts"
import * as Pipeline from "./Pipeline.ts"
import type { ReadTargets } from "./Role.ts"
import type * as Turn from "./Turn.ts"

const withTargets = (state: LeaderState, readTargets: ReadTargets): LeaderState => ({
  ...state,
  role: { ...state.role, readTargets }
})

/** Sends the heartbeats of the round that `ReadIndex.registerRound` has just begun. */
export const sendRound = (state: LeaderState, turn: Turn.Turn): LeaderState => {
  const { announceMs, pendingReads, readTargets } = state.role
  // Send to all followers if a commit has yet to be announced, or if a follower's read is waiting.
  // Heartbeats carry the commit index, for which watches and reads on followers wait.
  const isForAll = announceMs !== Infinity || pendingReads.some(({ asks }) => asks.length > 0)
  const lateMs = turn.nowMs + Pipeline.announcementDelayMs(state.settings)
  if (isForAll || readTargets?._tag !== "Chosen") {
    return withTargets(Pipeline.sendHeartbeats(state, turn), { _tag: "AskedAll", sentMs: turn.nowMs })
  }
  const { followers } = readTargets
  for (const peer of followers) Pipeline.sendHeartbeat(state, peer, turn)
  return withTargets(state, { _tag: "AskedSome", followers, lateMs })
}

/**
 * Returns the followers to ask in the next round, once a majority has confirmed the latest one.
 * `undefined` means all followers.
 */
export const onConfirmed = (state: LeaderState, nowMs: number): ReadTargets | undefined => {
  const { progress, readTargets, round } = state.role
  if (readTargets?._tag === "AskedSome") return { _tag: "Chosen", followers: readTargets.followers }
  if (readTargets?._tag !== "AskedAll") return undefined
  const tookMs = nowMs - readTargets.sentMs
  // Keep asking all followers if the round was slow, or if the clock stands still, as in a test. If
  // a chosen follower doesn't answer, the leader asks the other followers only after a delay.
  // Without a running clock, that delay never ends, so the silent follower would block the reads
  // for ever.
  if (tookMs === 0 || tookMs >= Pipeline.announcementDelayMs(state.settings)) return undefined
  const followers = Pipeline.followerIds(state).filter((id) => progress.get(id)?.ackedRound === round)
  return { _tag: "Chosen", followers }
}

/** Returns the time at which a round that went to only some followers is late, and goes to all. */
export const deadlineMs = ({ role: { readTargets } }: LeaderState): number =>
  readTargets?._tag === "AskedSome" ? readTargets.lateMs : Infinity
