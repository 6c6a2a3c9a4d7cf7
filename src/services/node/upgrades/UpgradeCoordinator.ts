/**
 * Tracks which version of one machine runs. On the leader, it also switches the machine to its next
 * version, as `SwitchStep.ts` decides.
 */
import * as Effect from "effect/Effect"
import { members } from "../../../domain/Configuration.ts"
import { type Proposal, type RequestId, ticked } from "../../../domain/Event.ts"
import * as Log from "../../../domain/Log.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import { isLeader, type LeaderState, listPeers, mustMove, type NodeState } from "../../../domain/NodeState.ts"
import { warnOfUnshared } from "../../machine/compatibility/FirstStates.ts"
import * as VersionEntries from "../../machine/encoding/VersionEntries.ts"
import { announcedName, type Versioned } from "../../machine/interface/UpgradeTargets.ts"
import type { VersionStatus } from "../../status/VersionStatus.ts"
import type { FeatureLevels } from "../cluster/FeatureLevels.ts"
import { isSettled } from "../cluster/Leadership.ts"
import { findObstacle, type Obstacle } from "../cluster/MemberSupport.ts"
import { type OwnEntry, retryMs, type Source, type TooNew } from "../own-entries/OwnEntries.ts"
import { MemberTrial, type Parts as MemberParts } from "./MemberTrial.ts"
import * as SwitchStep from "./SwitchStep.ts"
import type { Question, TrialNote } from "./TrialNotes.ts"

export interface Parts extends MemberParts {
  readonly levels: FeatureLevels
  readonly takeSnapshot: Effect.Effect<void>
}

/**
 * A new machine begins at its newest version once all members support that. Its first commands wait
 * at most this long for members that are not connected.
 */
const absenceMsMax = 2000

/** The coordinator's state. It is reset when the term or the machine's running version changes. */
interface Round {
  readonly term: number
  readonly version: number
  phase: SwitchStep.Phase
  /** True if this leader knows that the machine has had no command. It then needs no conversion. */
  isNew: boolean
  patientUntilMs?: number
  isDrained?: boolean
  isAppended?: boolean
  askedMs?: number
  /**
   * The number of event consumers that operators had dropped before the latest trial of the
   * conversion. A consumer's waiting events can make a trial fail, so the leader tries again at
   * once when this number rises.
   */
  drops?: number
}

export class UpgradeCoordinator implements Source {
  readonly machine: Versioned
  readonly member: MemberTrial
  readonly #parts: Parts
  #round: Round
  /**
   * Commands with request ids up to this one were checked and encoded for an earlier version, so
   * they must not be appended any more.
   */
  #staleId: RequestId = 0
  /** The machine's version in this server's snapshot. The program needs that version to restart. */
  #needed: number
  /**
   * Set from a switch of versions until a snapshot has been taken after it. That snapshot must
   * reach `index`, which is at or after the switch's entry.
   */
  #uncovered: { readonly index: number; isRequested: boolean } | undefined

  /** `needed` is the machine's version in the snapshot that the server has started with. */
  constructor(machine: Versioned, needed: number, parts: Parts) {
    this.machine = machine
    this.member = new MemberTrial(machine.versions, parts)
    this.#parts = parts
    this.#needed = needed
    this.#round = { term: 0, version: needed, phase: SwitchStep.idle, isNew: false }
    const { unnumbered } = machine.versions
    if (unnumbered === undefined) return
    const text =
      `add "version: ${unnumbered}" to version ${unnumbered} of the state machine, and number later ones too. ` +
      "Otherwise the numbers shift when an earlier version leaves the program, and a conversion is skipped"
    this.#log(Effect.logWarning(text), {})
  }

  get #isCurrent(): boolean {
    return this.#round.version >= this.machine.versions.newest
  }

  #obstacle(state: NodeState, version: number): Obstacle | undefined {
    const { levels, transport } = this.#parts
    const name = announcedName(this.machine.name)
    return findObstacle(transport, {
      members: members(state.configuration.latest),
      announced: transport.supportedMachines(),
      supports: (machines, id) => id === state.id || (machines?.[name] ?? 1) >= version,
      holders: levels.hold.holders(state)
    })
  }

  #lacking(state: NodeState, version: number): ReadonlyArray<NodeId> {
    return this.#obstacle(state, version)?.lacking ?? []
  }

  #canRun(state: NodeState, version: number): boolean {
    return isSettled(state) && !mustMove(state) && this.machine.isOpen()
      && this.#parts.levels.minimum.isApplied(state)
      && this.#lacking(state, version).length === 0
  }

  /**
   * Returns true while a machine that has had no command yet waits for unconnected members, so that
   * it can begin at its newest version (see `absenceMsMax`).
   */
  #isBeginning(state: NodeState): boolean {
    const round = this.#round
    if (!round.isNew || this.#isCurrent || !isLeader(state)) return false
    const { now, transport } = this.#parts
    round.patientUntilMs ??= now() + absenceMsMax
    return now() < round.patientUntilMs
      && this.#lacking(state, this.machine.versions.newest).every((id) => !transport.supportedMachines().has(id))
  }

  /**
   * Returns true if this server is the only member and has yet to switch the machine to its newest
   * version. It switches before it answers requests, so that its program only ever sees the new
   * version.
   */
  #switchesAlone(state: NodeState): boolean {
    return !this.#isCurrent && this.#round.phase._tag !== "Failed" && listPeers(state).length === 0
      && this.#parts.levels.hold.holders(state).length === 0
  }

  holdsReads(state: NodeState): boolean {
    return this.#isBeginning(state) || this.#switchesAlone(state)
  }

  /** Returns true while no command or time entry for this machine may be appended. */
  isFrozen(state: NodeState): boolean {
    if (this.#isCurrent) return false
    const { isAppended, phase, term, version } = this.#round
    // Also return true until a new leader has applied its log, which may contain a switch of
    // versions.
    return !isSettled(state) || term !== state.term || version !== this.machine.versions.running()
      || version < this.machine.versions.oldest
      || isAppended === true || phase._tag === "Trying" || phase._tag === "Switching"
  }

  /** Returns true while new commands wait. */
  holdsCommands(state: NodeState): boolean {
    return isLeader(state)
      && (this.isFrozen(state) || this.machine.isUndeclared() ||
        SwitchStep.holdsCommands(this.#round.phase) || this.holdsReads(state))
  }

  #log(line: Effect.Effect<void>, fields: Readonly<Record<string, unknown>>): void {
    const { name } = this.machine
    this.#parts.fork(Effect.annotateLogs(line, { ...(name !== "" && { machine: name }), ...fields }))
  }

  /** Called after each turn. */
  observe(state: NodeState, nowMs: number): void {
    const version = this.machine.versions.running()
    if (version !== this.#round.version) {
      this.#staleId = this.#parts.requests.lastId
      this.#uncovered = { index: Math.max(state.commitIndex, this.#parts.applier.lastApplied()), isRequested: false }
      this.#log(Effect.logInfo("the state machine runs a new version"), { node: state.id, version })
    }
    if (version !== this.#round.version || state.term !== this.#round.term) {
      this.#round = { term: state.term, version, phase: SwitchStep.idle, isNew: false }
    }
    this.#cover(state)
    this.member.observe(state)
    if (!this.#isCurrent && isLeader(state) && this.#round.isAppended !== true) this.#lead(state, nowMs)
  }

  /**
   * Takes a snapshot after a switch. A restart then no longer needs the old version, which can be
   * removed from the program.
   */
  #cover({ lastApplied, snapshot }: NodeState): void {
    const uncovered = this.#uncovered
    if (uncovered === undefined) return
    if (snapshot.last.index >= uncovered.index) {
      this.#needed = this.#round.version
      this.#uncovered = undefined
    } else if (!uncovered.isRequested && lastApplied >= uncovered.index) {
      uncovered.isRequested = true
      this.#parts.fork(this.#parts.takeSnapshot)
    }
  }

  #lead(state: LeaderState, nowMs: number): void {
    const round = this.#round
    const { newest, oldest } = this.machine.versions
    // Find out whether the machine is new, which means that it has had no command yet. If this
    // program lacks the running version, the machine must be new, because any command of that
    // version would have stopped this server.
    round.isNew ||= Log.isBlank(state.log) || (isSettled(state) && (!this.machine.isOpen() || round.version < oldest))
    round.isNew &&= !this.machine.versions.hasCommands()
    const needsNoTrial = round.version < oldest || (round.isNew && this.#canRun(state, newest))
    const drops = this.machine.versions.consumerDrops()
    if (round.phase._tag === "Failed" && drops !== round.drops) round.phase = { ...round.phase, retryAtMs: nowMs }
    if (!SwitchStep.isTrial(round.phase)) round.drops = drops
    const before = round.phase
    if (round.isDrained === true) round.phase = SwitchStep.onDrained(before, state.log.lastIndex)
    round.isDrained = false
    const phase = SwitchStep.onTurn(round.phase, {
      nowMs,
      isPossible: !needsNoTrial && this.#canRun(state, round.version + 1)
        && this.#obstacle(state, round.version + 1) === undefined,
      leader: state.id,
      voters: state.configuration.latest.voters,
      members: members(state.configuration.latest),
      lacking: before._tag === "Rehearsing" ? this.#lacking(state, round.version + 1) : [],
      lastIndex: state.log.lastIndex,
      bytes: state.snapshot.sizeBytes + state.unsnapshottedBytes
    })
    round.phase = phase
    if (SwitchStep.isTrial(phase)) {
      if (phase._tag === before._tag && nowMs < (round.askedMs ?? 0) + retryMs) return
      round.askedMs = nowMs
      const step = phase._tag === "Rehearsing" ? "Rehearse" : phase._tag === "Trying" ? "Try" : "Prepare"
      this.#ask(phase, step, SwitchStep.unanswered(phase))
    } else if (SwitchStep.isTrial(before)) {
      this.#ask(before, "End", before.members)
      if (phase._tag !== "Failed") return
      const line = Effect.logWarning("the state machine cannot switch to its next version, so the old one goes on")
      this.#log(line, { node: state.id, version: round.version + 1, problem: phase.problem })
    }
  }

  #ask({ beganMs, index, patienceMs }: SwitchStep.Trial, step: Question["step"], ids: ReadonlyArray<NodeId>): void {
    const { term, version } = this.#round
    const trial = { machine: this.machine.name, term, beganMs, version: version + 1 }
    for (const id of ids) this.#parts.send(id, { _tag: "Question", ...trial, step, index, patienceMs })
  }

  receive(from: NodeId, note: TrialNote): void {
    if (note.term !== this.#round.term) return
    if (note._tag === "Question") return this.member.onQuestion(from, note)
    this.#round.phase = SwitchStep.onAnswer(this.#round.phase, from, note.beganMs, note.answer)
    this.#parts.offer(ticked)
  }

  #isEntryDue(state: LeaderState): boolean {
    const { isAppended, isNew, phase, term, version } = this.#round
    if (this.#isCurrent || isAppended === true || term !== state.term) return false
    if (phase._tag === "Switching") return this.#canRun(state, version + 1)
    return isNew && this.#canRun(state, this.machine.versions.newest)
      && this.#parts.transport.exchange?.confirm(state.role.progress.keys()) !== false
  }

  needsBatch(state: LeaderState): boolean {
    return this.#round.phase._tag === "Draining" || this.#isEntryDue(state)
  }

  entriesDue(
    state: LeaderState,
    commands: ReadonlyArray<Proposal>,
    hasAsked: boolean
  ): ReadonlyArray<OwnEntry> | "TooEarly" {
    const { addressed, commandIn, versions } = this.machine
    const round = this.#round
    const isFor = ({ bytes }: Proposal): boolean => commandIn(bytes) !== undefined
    if (commands.some((command) => command.requestId <= this.#staleId && isFor(command))) return "TooEarly"
    if (this.#isCurrent) return []
    if (commands.some(isFor)) {
      if (this.isFrozen(state)) return "TooEarly"
      round.isNew = false
    }
    if (hasAsked && round.phase._tag === "Draining") round.isDrained = true
    if (!hasAsked || !this.#isEntryDue(state)) return []
    const entry = round.phase._tag === "Switching"
      ? VersionEntries.encode(round.version + 1)
      : versions.beginning(versions.newest)
    if (VersionEntries.decode(entry)?.beginning?.length === 0) {
      this.#log(warnOfUnshared(this.machine.name), { node: state.id })
    }
    return [{ bytes: addressed(entry) }]
  }

  onAppended(): void {
    this.#round.isAppended = true
  }

  tooNew(state: LeaderState, command: Uint8Array): TooNew {
    return this.holdsCommands(state) && this.machine.commandIn(command) !== undefined ? "Soon" : undefined
  }

  status(state: NodeState): VersionStatus {
    const { name, versions: { newest, oldest, unnumbered } } = this.machine
    const { phase, version } = this.#round
    const neededByKeys = this.machine.machine.nodeHooks?.delivery?.keys.oldestVersion ?? version
    return {
      ...(name !== "" && { machine: name }),
      running: version,
      oldest,
      newest,
      ...(unnumbered !== undefined && { unnumbered }),
      needed: this.#needed,
      ...(neededByKeys < version && { neededByKeys }),
      waitsFor: this.#isCurrent ? [] : this.#lacking(state, version + 1),
      ...(phase._tag === "Failed" && { failure: phase.problem }),
      ...(SwitchStep.retriesSoon(phase, this.#parts.now()) && { retriesSoon: true })
    }
  }
}
