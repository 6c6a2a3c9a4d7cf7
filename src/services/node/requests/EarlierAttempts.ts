/**
 * Decides whether the refusal of a session's command means "not applied" or "outcome unknown".
 *
 * A client sends such a command again until it gets an answer. So when a server refuses an attempt,
 * an earlier one may be in the log, and may be applied later. Only a leader that can rule this out
 * may answer that the command was not applied.
 */
import type { Sequenced } from "../../../domain/Entry.ts"
import * as Log from "../../../domain/Log.ts"
import { OutcomeUnknown } from "../../errors/RaftErrors.ts"
import { isRefusal } from "../../errors/Refusal.ts"
import type * as Applier from "../apply/Applier.ts"
import { isSettled } from "../cluster/Leadership.ts"
import type { PacedWrites } from "../Fairness.ts"
import type * as TurnLoop from "../loops/TurnLoop.ts"
import type { PendingRequests } from "../waiting/PendingRequests.ts"

/**
 * The most unapplied entries that are searched for an earlier attempt. If the log has more,
 * `mayExist` assumes that there is such an attempt.
 */
const searchedMax = 1024

interface Parts {
  readonly applier: Pick<Applier.Applier, "lastApplied" | "sessions">
  readonly turns: Pick<TurnLoop.TurnLoop, "hasProposals" | "state">
  readonly pacedWrites: PacedWrites
  readonly requests: Pick<PendingRequests, "held">
}

/**
 * Returns true if an earlier attempt may have been applied, or may still be applied. A leader that
 * has applied an entry of its own term knows every entry that can be committed.
 */
const mayExist = ({ applier, pacedWrites, requests, turns }: Parts, sequenced: Sequenced): boolean => {
  const state = turns.state()
  if (!isSettled(state) || turns.hasProposals() || !applier.sessions().isNew(sequenced)) return true
  if (requests.held.count > 0 || pacedWrites.pacing?.holds(sequenced) === true) return true
  const from = applier.lastApplied() + 1
  if (state.log.lastIndex - from >= searchedMax) return true
  return Log.entriesFrom(state.log, from, { entriesMax: searchedMax, bytesMax: Infinity }).some(({ payload }) =>
    payload._tag === "SessionCommand" && payload.sequenced.session === sequenced.session
    && payload.sequenced.sequence === sequenced.sequence
  )
}

/**
 * Returns the error for a command whose latest attempt has failed: `OutcomeUnknown`, with the
 * refusal as its `cause`, if an earlier attempt may exist. `NotLeader` is returned unchanged,
 * because it tells the client where to send the command.
 */
export const judge = <E extends { readonly _tag: string }>(
  parts: Parts,
  sequenced: Sequenced,
  error: E
): E | OutcomeUnknown =>
  isRefusal(error) && mayExist(parts, sequenced) ? Object.assign(new OutcomeUnknown(), { cause: error }) : error
