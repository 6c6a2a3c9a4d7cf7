/**
 * Writes the entries with which servers notice an edited handler (`HandlerEntries.ts`): the marks
 * of a machine's handlers before their first command, and the sums of their outcomes afterwards.
 */
import type { Proposal } from "../../../domain/Event.ts"
import type { LeaderState, NodeState } from "../../../domain/NodeState.ts"
import { firstLevel } from "../../../support/Features.ts"
import type { HandlerHooks, Hosted } from "../../machine/interface/NodeHooks.ts"
import type { FeatureLevels } from "../cluster/FeatureLevels.ts"
import type { OwnEntry, Source } from "./OwnEntries.ts"

/** The time after a command until the leader logs its sum. An idle machine writes nothing. */
const sumPauseMs = 1000

interface Parts {
  readonly hosted: Hosted
  readonly handlers: HandlerHooks
  readonly levels: Pick<FeatureLevels, "titanLevel">
  readonly now: () => number
  /** Returns true while `entry` must wait, because its machine is switching to another version. */
  readonly isFrozen: (entry: Uint8Array) => boolean
}

export class HandlerChecks implements Source {
  readonly #parts: Parts
  #sumDueMs = Infinity
  #appended = { term: 0, index: 0 }

  constructor(parts: Parts) {
    this.#parts = parts
  }

  #unrecorded(state: LeaderState): Uint8Array | undefined {
    const { handlers, levels } = this.#parts
    const isOnItsWay = this.#appended.term === state.term && this.#appended.index > state.lastApplied
    return isOnItsWay || levels.titanLevel(state) < firstLevel.guardedHandlers ? undefined : handlers.marksDue()
  }

  /** Returns the entry that needs no command: the sums, or the marks after a switch of versions. */
  #ownEntry(state: LeaderState): Uint8Array | undefined {
    const { handlers, hosted, isFrozen, now } = this.#parts
    const { outcomes } = handlers
    this.#sumDueMs = outcomes.isDue ? Math.min(this.#sumDueMs, now() + sumPauseMs) : Infinity
    const marks = outcomes.size > 0 ? this.#unrecorded(state) : undefined
    const entry = marks ?? (outcomes.isDue && now() >= this.#sumDueMs ? outcomes.entry() : undefined)
    const bytes = entry && hosted.addressed(entry)
    return bytes === undefined || isFrozen(bytes) || hosted.isUndeclared() ? undefined : bytes
  }

  needsBatch(state: LeaderState): boolean {
    return this.#ownEntry(state) !== undefined
  }

  entriesDue(state: LeaderState, commands: ReadonlyArray<Proposal>, hasAsked: boolean): ReadonlyArray<OwnEntry> {
    const { hosted } = this.#parts
    const marks = this.#unrecorded(state)
    if (marks !== undefined && commands.some(({ bytes }) => hosted.commandIn(bytes) !== undefined)) {
      return [{ bytes: hosted.addressed(marks), isPrefix: true }]
    }
    const bytes = hasAsked ? this.#ownEntry(state) : undefined
    return bytes === undefined ? [] : [{ bytes }]
  }

  onAppended({ log, term }: NodeState): void {
    this.#appended = { term, index: log.lastIndex }
    this.#sumDueMs = Infinity
  }
}
