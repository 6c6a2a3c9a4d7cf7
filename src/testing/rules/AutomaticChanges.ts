/**
 * Checks the changes of members that a leader makes by itself: promotions (rule M5 in
 * `docs/PROOF.md`), and, if the setting `keepVoters` is on, the replacement of members that have
 * stopped answering. The checks measure a member's silence from the messages that the leader has
 * received, instead of trusting the leader's own records.
 */
import { type Configuration, members } from "../../domain/Configuration.ts"
import type { Term } from "../../domain/Entry.ts"
import { isJoinAsk } from "../../domain/Joining.ts"
import type { Message, Silence } from "../../domain/Message.ts"
import type { NodeId } from "../../domain/NodeId.ts"
import { isLeader } from "../../domain/NodeState.ts"
import { ownTimeoutsMin } from "../../domain/Silences.ts"
import { votersText } from "./Majorities.ts"
import type { Observed } from "./Observed.ts"
import { demand } from "./Violation.ts"

/** The tolerance for comparing times, because a clock with a changed rate has rounding errors. */
const roundingMs = 1e-6

const without = (ids: ReadonlyArray<NodeId>, others: ReadonlyArray<NodeId>): ReadonlyArray<NodeId> =>
  ids.filter((id) => !others.includes(id))

interface Leadership {
  readonly term: Term
  readonly beganMs: number
  /**
   * The earliest time from which the leader may count each server as silent. That is its latest
   * sign of life or, before the first one, the time that the leader's predecessor has told.
   */
  readonly heardMs: Map<NodeId, number>
}

/**
 * Returns true if a message to a leader ends the silence of its sender. Only answers to this leader
 * count, because a server that can send but not receive is of no use as a member.
 */
const isSignOfLife = ({ before }: Observed, from: NodeId, message: Message): boolean => {
  if (!isLeader(before) || message.term !== before.term) return false
  if (before.configuration.latest.learners.includes(from)) {
    if (message._tag === "AppendEntriesResponse") return message.result._tag !== "Stale"
    // A learner that has no data yet answers with a `RequestReadIndex` (rule M8).
    return message._tag === "RequestReadIndex" && isJoinAsk(message.ask)
  }
  // A voter must also store entries.
  if (message._tag !== "AppendEntriesResponse" || message.result._tag !== "Matched") return false
  const { matchIndex } = message.result
  const knownIndex = before.role.progress.get(from)?.matchIndex ?? 0
  return matchIndex === before.log.lastIndex || (matchIndex > knownIndex && matchIndex >= before.role.termStartIndex)
}

export class AutomaticChanges {
  readonly #leaders = new Map<NodeId, Leadership>()
  /** For each server, the silences in the latest heartbeat that it has received or sent. */
  readonly #told = new Map<NodeId, { readonly silences: ReadonlyArray<Silence>; readonly atMs: number }>()

  saw(observed: Observed): void {
    const { after, before, event, nowMs } = observed
    if (after.settings.keepVoters === 0) return
    if (event._tag === "Received" && event.message._tag === "AppendEntries") {
      const { entries, silences = [], term } = event.message
      if (term === after.term && entries.length === 0) this.#told.set(after.id, { silences, atMs: nowMs })
    }
    if (!isLeader(after)) return
    const { id, role, silences, term } = after
    const known = this.#leaders.get(id)
    const { heardMs } = known?.term === term ? known : this.#begin(id, term, nowMs)
    for (const peer of heardMs.keys()) if (!role.progress.has(peer)) heardMs.delete(peer)
    for (const peer of role.progress.keys()) if (!heardMs.has(peer)) heardMs.set(peer, nowMs)
    if (event._tag === "Received" && isSignOfLife(observed, event.from, event.message)) heardMs.set(event.from, nowMs)
    if (silences === before.silences) return
    // The next leader relies on these times, so they must be true long before any removal.
    for (const { id: peer, ms } of silences?.members ?? []) {
      const silentMs = nowMs - (heardMs.get(peer) ?? -Infinity)
      demand(
        ms <= silentMs + roundingMs,
        "a leader counts no more silence than there was (M9)",
        () => `${id} counts ${Math.round(ms)} ms for ${peer}, instead of at most ${Math.round(silentMs)}`
      )
    }
    this.#told.set(id, { silences: silences?.members ?? [], atMs: nowMs })
  }

  #begin(id: NodeId, term: Term, nowMs: number): Leadership {
    const { atMs = nowMs, silences = [] } = this.#told.get(id) ?? {}
    const heardMs = new Map(silences.map(({ id: peer, ms }) => [peer, nowMs - Math.max(0, ms - (nowMs - atMs))]))
    const leadership = { term, beganMs: nowMs, heardMs }
    this.#leaders.set(id, leadership)
    return leadership
  }

  /**
   * Checks the configuration `next`, which a leader appends without an operator's request. `last`
   * is the configuration before it, and must not be a joint one.
   */
  check({ before, nowMs }: Observed, last: Configuration, next: Configuration): void {
    const { electionTimeoutMsMax, keepVoters, replaceAfterMs } = before.settings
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
    const { beganMs = nowMs, heardMs } = this.#leaders.get(before.id) ?? {}
    for (const id of removed) {
      demand(
        nowMs - beganMs + roundingMs >= ownTimeoutsMin * electionTimeoutMsMax,
        "a new leader calls a member itself before it removes it (M9)",
        () => `${before.id} removes ${id} after ${Math.round(nowMs - beganMs)} ms as leader`
      )
      const silentMs = nowMs - (heardMs?.get(id) ?? nowMs)
      demand(
        id !== before.id && silentMs + roundingMs >= replaceAfterMs,
        "a leader removes only a member that was silent for replaceAfterMs",
        () => `${before.id} removes ${id}, which it has heard ${Math.round(silentMs)} ms ago`
      )
    }
  }
}
