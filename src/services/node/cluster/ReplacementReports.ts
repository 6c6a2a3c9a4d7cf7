/**
 * With the setting `keepVoters`, the leader replaces a voter that stays silent with a *spare*, a
 * learner that waits to become a voter. `domain/Replacements.ts` makes that decision. This module
 * reports coming replacements in the status, and logs coming and completed ones.
 */
import * as Effect from "effect/Effect"
import type { Configuration } from "../../../domain/Configuration.ts"
import { hasCaughtUp } from "../../../domain/Membership.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import { hasDiverged, isLeader, type LeaderState, type NodeState } from "../../../domain/NodeState.ts"
import * as Replacements from "../../../domain/Replacements.ts"
import * as Silences from "../../../domain/Silences.ts"
import type { KeptVoters, SilentMember } from "../../status/KeptVoters.ts"
import { duration } from "../../text/Wording.ts"

/**
 * A silent member is logged only after this share of `replaceAfterMs`, so that an ordinary restart
 * causes no warning.
 */
const seriousShare = 0.2

/**
 * Predicts which spare will replace which silent voter, and when. As in the core, the voter that
 * has been silent longest gets the first spare.
 */
const outlook = (state: LeaderState, nowMs: number): Required<Pick<KeptVoters, "ready" | "silent">> => {
  const { learners, voters } = state.configuration.latest
  const ready = Replacements.candidates(state).filter((id) => hasCaughtUp(state, id, nowMs) && !hasDiverged(state, id))
  const free = [...ready]
  const silent = Silences.list(state)
    .filter(({ id }) => voters.includes(id) || learners.includes(id))
    .toSorted((a, b) => b.ms - a.ms)
    .map(({ id, ms }): SilentMember => {
      const leftMs = Math.max(0, Math.ceil(state.settings.replaceAfterMs - ms))
      const spare = voters.includes(id) ? free.shift() : undefined
      return spare === undefined ? { id, leftMs } : { id, leftMs, spare }
    })
  return { ready, silent }
}

const startSpare = "start a server with a new id, an empty data directory and --join"

/** Says why a member counts as silent, and what would end that. */
const causeOf = ({ role, settings }: LeaderState, id: NodeId, nowMs: number) => {
  const progress = role.progress.get(id)
  return progress?.hasAnswered === true && nowMs - progress.lastContactMs < settings.electionTimeoutMsMax
    ? { fault: "has stored no entries", cure: "stores them again" }
    : { fault: "has been silent", cure: "answers" }
}

const describeSilence = (state: LeaderState, { id, leftMs, spare }: SilentMember, nowMs: number): string => {
  const { configuration, settings } = state
  const { cure, fault } = causeOf(state, id, nowMs)
  const silence = `${id} ${fault} for ${duration(settings.replaceAfterMs - leftMs)}`
  const when = `in ${duration(leftMs)}`
  if (!configuration.latest.voters.includes(id)) {
    return `the learner ${silence}, and is removed ${when} unless it answers`
  }
  if (spare !== undefined) return `the voter ${silence}, and is replaced by ${spare} ${when} unless it ${cure}`
  return leftMs > 0
    ? `the voter ${silence}, and is due to be replaced ${when}, but no spare is ready: ${startSpare}`
    : `the voter ${silence}, and stays because no spare is ready: ${startSpare}`
}

/**
 * The latest warning that was logged about a silent member, so that none is logged twice. "Serious"
 * means that it has been silent for `seriousShare` of `replaceAfterMs`. "Overdue" means that a
 * voter should have been replaced by now, but no spare is ready.
 */
type Logged = "Serious" | "Overdue"

/**
 * The facts that this leader saw at the previous turn of the node's main loop. They are compared
 * with the present ones, and the changes are logged.
 */
interface Seen {
  readonly term: number
  readonly configuration: Configuration
  readonly silences: NodeState["silences"]
}

interface Parts {
  readonly id: NodeId
  /** Runs work in the background. */
  readonly run: (work: Effect.Effect<void>) => void
}

export class ReplacementReports {
  readonly #parts: Parts
  readonly #logged = new Map<NodeId, Logged>()
  #seen: Seen | undefined

  constructor(parts: Parts) {
    this.#parts = parts
  }

  report(state: NodeState, nowMs: number): { readonly keptVoters?: KeptVoters } {
    const { keepVoters: count, replaceAfterMs } = state.settings
    return count === 0 ? {} : { keptVoters: { count, replaceAfterMs, ...(isLeader(state) && outlook(state, nowMs)) } }
  }

  observe(state: NodeState, nowMs: number): void {
    if (state.settings.keepVoters === 0 || !isLeader(state)) return
    const before = this.#seen
    const { configuration: { latest: configuration }, silences, term } = state
    this.#seen = { term, configuration, silences }
    if (before?.term !== term) return this.#logged.clear()
    if (before.configuration !== configuration) this.#logChange(before.configuration, state, nowMs)
    if (before.silences !== silences) this.#logSilences(state, nowMs)
  }

  #log(line: Effect.Effect<void>, member: NodeId): void {
    this.#parts.run(Effect.annotateLogs(line, { node: this.#parts.id, member }))
  }

  #logChange(before: Configuration, state: LeaderState, nowMs: number): void {
    const made = Replacements.ownChange(before, state)
    if (made === undefined) return
    const { removed, spare } = made
    const reason = `because it ${causeOf(state, removed, nowMs).fault} for ${duration(state.settings.replaceAfterMs)}`
    const text = spare === undefined
      ? `removes the learner ${removed}, ${reason}`
      : `replaces the voter ${removed} by ${spare}, ${reason}`
    this.#log(Effect.logWarning(text), removed)
  }

  #logSilences(state: LeaderState, nowMs: number): void {
    const { learners, voters } = state.configuration.latest
    const { silent } = outlook(state, nowMs)
    for (const id of this.#logged.keys()) {
      if (silent.some((one) => one.id === id)) continue
      this.#logged.delete(id)
      if (voters.includes(id) || learners.includes(id)) {
        this.#log(Effect.logInfo(`${id} answers again, and stays a member`), id)
      }
    }
    for (const member of silent) {
      const { id, leftMs, spare } = member
      if (leftMs > (1 - seriousShare) * state.settings.replaceAfterMs) continue
      const stage = leftMs === 0 && spare === undefined && voters.includes(id) ? "Overdue" : "Serious"
      const logged = this.#logged.get(id)
      if (logged === stage || logged === "Overdue") continue
      this.#logged.set(id, stage)
      this.#log(Effect.logWarning(describeSilence(state, member, nowMs)), id)
    }
  }
}
