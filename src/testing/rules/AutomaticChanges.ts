/**
 * Checks the changes of members that a leader makes by itself: promotions (rule M5 in
 * `docs/PROOF.md`), and, if the setting `keepVoters` is on, the replacement of members that have
 * stopped answering. The checks measure a member's silence from the messages that the leader has
 * received, instead of trusting the leader's own records.
 */
import { type Configuration, members } from "../../domain/Configuration.ts"
import type { Term } from "../../domain/Entry.ts"
import { isJoinAsk } from "../../domain/Joining.ts"
import type { NodeId } from "../../domain/NodeId.ts"
import { isLeader } from "../../domain/NodeState.ts"
import { votersText } from "./Majorities.ts"
import type { Observed } from "./Observed.ts"
import { demand } from "./Violation.ts"

/** The tolerance for comparing times, because a clock with a changed rate has rounding errors. */
const roundingMs = 1e-6

const without = (ids: ReadonlyArray<NodeId>, others: ReadonlyArray<NodeId>): ReadonlyArray<NodeId> =>
  ids.filter((id) => !others.includes(id))

export class AutomaticChanges {
  /**
   * For each leader, the time at which it last got an answer from each server. Before the first
   * answer, it is the time at which the leader began to replicate to that server.
   */
  readonly #leaders = new Map<NodeId, { readonly term: Term; readonly heardMs: Map<NodeId, number> }>()

  saw({ after, event, nowMs }: Observed): void {
    if (!isLeader(after) || after.settings.keepVoters === 0) return
    const { id, role, term } = after
    const known = this.#leaders.get(id)
    const heardMs = known?.term === term ? known.heardMs : new Map<NodeId, number>()
    this.#leaders.set(id, { term, heardMs })
    for (const peer of heardMs.keys()) if (!role.progress.has(peer)) heardMs.delete(peer)
    for (const peer of role.progress.keys()) if (!heardMs.has(peer)) heardMs.set(peer, nowMs)
    if (event._tag !== "Received" || event.message.term !== term) return
    // Count only answers to this leader, because a server that can send but not receive is of no
    // use as a member. A learner that has no data yet answers with a `RequestReadIndex` instead of
    // an `AppendEntriesResponse` (rule M8).
    const { from, message } = event
    const isJoiner = message._tag === "RequestReadIndex" && isJoinAsk(message.ask)
      && after.configuration.latest.learners.includes(from)
    if (message._tag === "AppendEntriesResponse" || isJoiner) heardMs.set(from, nowMs)
  }

  /**
   * Checks the configuration `next`, which a leader appends without an operator's request. `last`
   * is the configuration before it, and must not be a joint one.
   */
  check({ before, nowMs }: Observed, last: Configuration, next: Configuration): void {
    const { keepVoters, replaceAfterMs } = before.settings
    const detail = () => `${before.id} makes ${votersText(next)} of ${votersText(last)}`
    const promoted = without(next.voters, last.voters)
    const removed = without(members(last), [...next.voters, ...next.learners])
    const isPromotable = promoted.length <= 1 && promoted.every((id) => last.joining.includes(id))
    demand(isPromotable, "only a learner that is to become a voter is promoted (M5)", detail)
    demand(next.voters.length >= last.voters.length, "a leader never leaves itself fewer voters", detail)
    const isWithin = keepVoters === 0 || next.voters.length <= Math.max(keepVoters, last.voters.length)
    demand(isWithin, "a leader promotes no learner beyond keepVoters", detail)
    const changed = [...promoted, ...removed]
    const isRestKept = (["learners", "joining"] as const).every((part) =>
      without(next[part], last[part]).length === 0 && without(last[part], [...next[part], ...changed]).length === 0
    )
    const isMinimal = changed.length > 0 && removed.length <= Math.sign(keepVoters) && isRestKept
    demand(isMinimal, "a leader only promotes, replaces or removes one member by itself", detail)
    for (const id of removed) {
      const silentMs = nowMs - (this.#leaders.get(before.id)?.heardMs.get(id) ?? nowMs)
      demand(
        id !== before.id && silentMs + roundingMs >= replaceAfterMs,
        "a leader removes only a member that was silent for replaceAfterMs",
        () => `${before.id} removes ${id}, which it has heard ${Math.round(silentMs)} ms ago`
      )
    }
  }
}
