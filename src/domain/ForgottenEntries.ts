/**
 * Finds a follower that lacks entries which it has acknowledged, for example because it runs on an
 * old copy of its disk (rule L11). Such a follower may have forgotten votes too, so it must not
 * take part in the cluster.
 *
 * One rejected AppendEntries proves nothing, because the follower may have sent the rejection
 * before the acknowledgement. So the leader notes the follower's `matchIndex`, and gives the next
 * heartbeat a new round number. An answer that echoes this number was sent after the
 * acknowledgement. Within a term, a follower never deletes an entry of its leader. So if that
 * answer also says that an acknowledged entry is missing, the follower has forgotten the entry.
 */
import * as Configuration from "./Configuration.ts"
import type { LogIndex } from "./Entry.ts"
import type { AppendEntriesResponse } from "./Message.ts"
import type { NodeId } from "./NodeId.ts"
import type { LeaderState } from "./NodeState.ts"
import * as Progress from "./Progress.ts"
import type * as Turn from "./Turn.ts"

/** Returns true if the answer says that the follower lacks an entry up to `index`. */
const denies = ({ result }: AppendEntriesResponse, index: LogIndex): boolean => {
  if (result._tag !== "Rejected") return false
  // A rejection without a conflicting term says where the follower's log ends, so take that as the
  // first missing index. A leader that has compacted its log beyond `index` can't ask about `index`
  // itself, and would otherwise never notice the loss.
  const lacked = result.conflict.term === undefined ? result.conflict.index : result.prevIndex
  return lacked <= index
}

/**
 * Returns the follower's progress with an updated `doubt`, which is the suspicion that it has
 * forgotten entries. `answer` may raise that suspicion, clear it or prove it.
 */
export const judge = (
  state: LeaderState,
  from: NodeId,
  progress: Progress.Progress,
  answer: AppendEntriesResponse,
  turn: Turn.Turn
): Progress.Progress => {
  const { ackedRound, doubt, matchIndex } = progress
  if (doubt === undefined) {
    return answer.round >= ackedRound && denies(answer, matchIndex)
      ? { ...progress, doubt: { _tag: "Open", matchIndex, round: state.role.round + 1 } }
      : progress
  }
  if (doubt._tag === "Proved" || answer.round < doubt.round) return progress
  // Accuse only a current member. A removed server's id may belong to a new server by now, which
  // never acknowledged those entries.
  const isProved = denies(answer, doubt.matchIndex) && Configuration.isMember(state.configuration.latest, from)
  if (!isProved) return { ...progress, doubt: undefined }
  turn.commands.push({ _tag: "RefuseDisk", id: from, matchIndex: doubt.matchIndex })
  // Reset the progress, so that the leader treats the follower as silent and without any entries.
  const silentSinceMs = turn.nowMs - state.settings.electionTimeoutMsMax
  return { ...Progress.initial(state.log.lastIndex, silentSinceMs), hasAnswered: true, doubt: { _tag: "Proved" } }
}

/** Returns true if the leader must begin a new round of heartbeats to check a suspect follower. */
export const needsRound = ({ role }: LeaderState): boolean =>
  [...role.progress.values()].some(({ doubt }) => doubt?._tag === "Open" && doubt.round > role.round)
