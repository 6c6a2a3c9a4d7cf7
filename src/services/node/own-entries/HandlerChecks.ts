/**
 * Writes the entries with which servers notice an edited handler (`HandlerEntries.ts`): the marks
 * of a machine's handlers before their first command, and checksums of their outcomes afterwards.
 */
import type { Proposal } from "../../../domain/Event.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import type { LeaderState, NodeState } from "../../../domain/NodeState.ts"
import { firstLevel } from "../../../support/Features.ts"
import type { HandlerHooks, Hosted, LoggedState, OwnHandlers } from "../../machine/interface/NodeHooks.ts"
import { unnamed } from "../../status/StateComparison.ts"
import * as Checksums from "../checksums/Checksums.ts"
import type { FeatureLevels } from "../cluster/FeatureLevels.ts"
import type { NodeBase } from "../NodePart.ts"
import type { OwnEntry, Source, TooNew } from "./OwnEntries.ts"

/** The time after a command until the leader logs its sum. An idle machine writes nothing. */
const sumPauseMs = 1000

const none: ReadonlyArray<never> = []

interface Parts extends Pick<NodeBase, "now" | "transport"> {
  readonly hosted: Hosted
  readonly handlers: HandlerHooks
  readonly levels: Pick<FeatureLevels, "titanLevel">
  /** Has this server's latest checksums of the states, if its storage keeps them. */
  readonly checksums: Pick<Checksums.Note, "states"> | undefined
  /** Returns true while `entry` must wait, because its machine is switching to another version. */
  readonly isFrozen: (entry: Uint8Array) => boolean
}

export class HandlerChecks implements Source {
  readonly #parts: Parts
  #own: OwnHandlers | undefined
  #sumDueMs = Infinity
  /** The checksums of the state that this server has last offered, and last put into a batch. */
  #offeredState: LoggedState | undefined
  #toldState: LoggedState | undefined
  /** The machine has applied no command after this index. */
  #busyIndex = 0
  #appended = { term: 0, index: 0 }

  constructor(parts: Parts) {
    this.#parts = parts
  }

  /** Returns this program's record of the running handlers, while the log lacks some of them. */
  #unrecorded(state: LeaderState): OwnHandlers | undefined {
    const { handlers, hosted, levels } = this.#parts
    if (handlers.recorded() === "All" || levels.titanLevel(state) < firstLevel.guardedHandlers) return undefined
    if (this.#appended.term === state.term && this.#appended.index > state.lastApplied) return undefined
    const version = hosted.machine.nodeHooks?.versions?.running() ?? 1
    return this.#own?.version === version ? this.#own : this.#own = handlers.own(hosted.name, version)
  }

  /** Returns the connected members that have other handlers. The record could stop them. */
  #differing({ role }: LeaderState, { isOther }: OwnHandlers): ReadonlyArray<NodeId> {
    const { handlers, transport } = this.#parts
    if (!handlers.isEnforced()) return []
    const all = transport.supportedMachines()
    return [...role.progress.keys()].filter((id) => Object.keys(all.get(id) ?? {}).some(isOther))
  }

  #marksDue(state: LeaderState): Uint8Array | undefined {
    const own = this.#unrecorded(state)
    return own === undefined || this.#differing(state, own).length > 0 ? undefined : own.entry
  }

  #stateDue(): LoggedState | undefined {
    const { checksums, handlers, hosted } = this.#parts
    if (checksums === undefined || !handlers.isEnforced()) return undefined
    const { states } = checksums
    const found = states.checksums.find(({ machine }) => machine === (hosted.name || unnamed))
    if (found === undefined) return undefined
    const told = this.#toldState
    // Repeat a checksum after commands that have left the state as it was. `stateAt` needs proof of
    // that too (`PastState.ts`).
    if (found.value === told?.value && told.index >= Math.min(states.index, this.#busyIndex)) return undefined
    return { _tag: "State", index: states.index, engine: Checksums.engine(), layout: found.layout, value: found.value }
  }

  /** Returns the entries that need no command: checksums, or the marks after a switch. */
  #ownEntries(state: LeaderState): ReadonlyArray<OwnEntry> {
    const { handlers, hosted, isFrozen, now } = this.#parts
    const { outcomes } = handlers
    if (outcomes.size === 0) return none
    if (outcomes.isDue) this.#busyIndex = state.lastApplied
    this.#sumDueMs = outcomes.isDue ? Math.min(this.#sumDueMs, now() + sumPauseMs) : Infinity
    const marks = this.#marksDue(state)
    const sums = now() >= this.#sumDueMs ? outcomes.entry() : undefined
    // While commands arrive, the state's checksum waits for the next sums, to share their batch.
    const checksum = sums !== undefined || !outcomes.isDue ? this.#stateDue() : undefined
    if ((marks ?? sums ?? checksum) === undefined || hosted.isUndeclared()) return none
    this.#offeredState = checksum ?? this.#toldState
    return [marks, sums, checksum && handlers.encode(checksum)]
      .flatMap((entry) => entry === undefined ? [] : [{ bytes: hosted.addressed(entry) }])
      .filter(({ bytes }) => !isFrozen(bytes))
  }

  needsBatch(state: LeaderState): boolean {
    return this.#ownEntries(state).length > 0
  }

  entriesDue(
    state: LeaderState,
    commands: ReadonlyArray<Proposal>,
    hasAsked: boolean
  ): ReadonlyArray<OwnEntry> {
    const { hosted } = this.#parts
    if (this.#unrecorded(state) !== undefined && commands.some(({ bytes }) => hosted.commandIn(bytes) !== undefined)) {
      const marks = this.#marksDue(state)
      if (marks !== undefined) return [{ bytes: hosted.addressed(marks), isPrefix: true }]
    }
    const entries = hasAsked ? this.#ownEntries(state) : none
    if (entries.length > 0) this.#toldState = this.#offeredState
    return entries
  }

  onAppended({ log, term }: NodeState): void {
    this.#appended = { term, index: log.lastIndex }
    this.#sumDueMs = Infinity
  }

  /** Refuses a version's first command while the members have different handlers for it. */
  tooNew(state: LeaderState, command: Uint8Array): TooNew {
    const { handlers, hosted } = this.#parts
    const own = handlers.recorded() === "None" ? this.#unrecorded(state) : undefined
    const servers = own === undefined || hosted.commandIn(command) === undefined ? none : this.#differing(state, own)
    return servers.length === 0 ? undefined : own?.refusalBy(servers)
  }
}
