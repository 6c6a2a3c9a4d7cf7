/**
 * During a deployment, servers have different schemas for a machine's commands, and an old server
 * could misread a new command. So the leader refuses a command that it or another member can't read
 * (`Agreement.ts`).
 *
 * Before the first command that needs a new schema, the leader also writes a *declaration* into the
 * log: an entry with that schema's *layout*, a description of its encoding. Each server can then
 * check that it reads the following commands as they were meant (`CommandGuard.ts`). For a machine
 * that shares the log with the key-value store, the declaration is an *opening*, the kind of entry
 * that also adds the machine to the cluster (`MachineOpenings.ts`). A machine that runs *alone*,
 * without the store, has a separate kind of entry for declarations.
 */
import type { Configuration } from "../../../domain/Configuration.ts"
import type { Proposal } from "../../../domain/Event.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import type { LeaderState, NodeState } from "../../../domain/NodeState.ts"
import { Agreement, declarable, type Member, type Verdict } from "../../machine/compatibility/Agreement.ts"
import { hasOnlyLater, layoutOf } from "../../machine/compatibility/AnnouncedLayouts.ts"
import type { Schemas } from "../../machine/compatibility/StartupCheck.ts"
import { isBookkeeping } from "../../machine/encoding/OwnEntryKinds.ts"
import * as Reply from "../../machine/encoding/Reply.ts"
import type { SchemaLayout } from "../../machine/encoding/SchemaLayout.ts"
import * as TimeEntries from "../../machine/encoding/TimeEntries.ts"
import { hostedBy, unappliedLayout } from "../../machine/interface/HostedMachines.ts"
import type { Declarations, Hosted, HostedMachines } from "../../machine/interface/NodeHooks.ts"
import { nearest } from "../../machine/requests/Layouts.ts"
import { isSettled } from "../cluster/Leadership.ts"
import { findObstacle } from "../cluster/MemberSupport.ts"
import type { UpgradeHold } from "../cluster/UpgradeHold.ts"
import type { NodeBase } from "../NodePart.ts"
import type { OwnEntry, Source, TooNew } from "./OwnEntries.ts"

interface Parts extends Pick<NodeBase, "machine" | "now" | "state" | "transport"> {
  readonly hold: UpgradeHold
  readonly schemas: Schemas
}

/**
 * Members may not have connected to a new leader yet. For this long, a command that needs their
 * support is answered with "try again" instead of a refusal.
 */
const absenceMsMax = 3000

/** The leader's knowledge of one version of a machine, in one term. */
interface Known {
  readonly term: number
  readonly version: number
  /**
   * The latest layout that the log declares, if the machine may not have applied that entry yet.
   */
  latest: SchemaLayout | undefined
  hasDeclared: boolean
  agreement?: Agreement
}

/** A machine with schemas. */
type Typed = Hosted & { readonly declarations: Declarations }

const isTyped = (hosted: Hosted | undefined): hosted is Typed => hosted?.declarations !== undefined

export class SchemaDeclarations implements Source {
  readonly refusalOf: Schemas["refusalOf"]
  readonly #parts: Parts
  readonly #hosted: HostedMachines
  readonly #typed: ReadonlyArray<Typed>
  readonly #known = new Map<Hosted, Known>()
  /**
   * The feature level that each machine had before this server could raise it. `#judge` needs it to
   * tell whether a level was raised under an earlier program.
   */
  readonly #firstLevels = new Map<Hosted, number>()
  #members: ReadonlyArray<Member> = []
  #term = 0
  #patientUntilMs = 0
  /**
   * True if `#members` was refreshed for the batch that is being collected, and all members can
   * read all commands. The other commands of that batch then skip the refresh.
   */
  #isFresh = false
  readonly #due = new Map<Known, SchemaLayout>()
  #appendedIndex = 0
  #configuration: Configuration | undefined
  #mustRepeat = false
  #refused: Uint8Array | undefined

  constructor(parts: Parts) {
    this.refusalOf = parts.schemas.refusalOf
    this.#parts = parts
    this.#hosted = hostedBy(parts.machine)
    this.#typed = this.#hosted.all.filter(isTyped)
    for (const one of this.#typed) if (!one.declarations.areOpenings) this.#noteLevel(parts.state(), one)
  }

  #noteLevel(state: NodeState, hosted: Typed): void {
    if (!this.#firstLevels.has(hosted)) this.#firstLevels.set(hosted, hosted.declarations.level(state))
  }

  /**
   * Returns true while this leader's latest declaration is not applied. No other opening may be
   * written meanwhile: it would repeat the layout that is applied so far, and undo the declaration.
   */
  readonly isDeclaring = ({ lastApplied, term }: NodeState): boolean =>
    term === this.#term && this.#appendedIndex > lastApplied

  needsBatch(state: LeaderState): boolean {
    for (const one of this.#typed) this.#noteLevel(state, one)
    const [hosted] = this.#typed
    if (hosted === undefined || hosted.declarations.areOpenings) return false
    const { latest } = state.configuration
    // A new member begins with a snapshot, and takes no layout from it if the machine runs alone.
    // So when the members change while their schemas differ, declare the layout again.
    if (latest !== this.#configuration && this.#configuration !== undefined) {
      this.#lookAtMembers(state)
      this.#mustRepeat = this.#agreementOf(state, hosted, this.#knownOf(state, hosted))?.isComplete === false
        && hosted.machine.format?.checks?.takesDeclarations !== false
    }
    this.#configuration = latest
    return this.#mustRepeat
  }

  /**
   * Refreshes `#members`. It keeps the same array if nothing has changed, so that the members'
   * layouts need not be compared again.
   */
  #lookAtMembers({ id: leader, role, term }: LeaderState): void {
    if (term !== this.#term) {
      this.#term = term
      this.#members = []
      this.#appendedIndex = 0
      this.#patientUntilMs = this.#parts.now() + absenceMsMax
    }
    const announced = this.#parts.transport.supportedMachines()
    const before = this.#members
    const members: Array<Member> = []
    for (const id of role.progress.keys()) {
      if (id === leader) continue
      const last = before.find((one) => one.id === id)
      const isConnected = announced.has(id)
      const announcement = announced.get(id) ?? last?.announcement
      const isSame = last?.isConnected === isConnected && last.announcement === announcement
      members.push(isSame ? last : { id, announcement, isConnected })
    }
    if (members.length !== before.length || members.some((one, i) => one !== before[i])) this.#members = members
  }

  #knownOf(state: LeaderState, hosted: Typed): Known {
    const { term } = state
    const version = hosted.declarations.version()
    let known = this.#known.get(hosted)
    if (known?.term !== term || known.version !== version) {
      known = { term, version, latest: unappliedLayout(hosted.declarations, state), hasDeclared: false }
      this.#known.set(hosted, known)
    }
    return known
  }

  #agreementOf({ id: leader }: LeaderState, hosted: Typed, known: Known): Agreement | undefined {
    const { agreement, version } = known
    const members = this.#members
    const declared = known.latest ?? hosted.declarations.applied()
    if (agreement?.facts.members === members && agreement.facts.declared === declared) return agreement
    const own = layoutOf(hosted, version)
    const versionSchemas = hosted.machine.nodeHooks?.versionSchemas
    if (own === undefined || declared === undefined || versionSchemas === undefined) return undefined
    const versionSchema = nearest(versionSchemas, version)
    return known.agreement = new Agreement({ hosted, version, versionSchema, own, declared, leader, members })
  }

  #judge(state: LeaderState, hosted: Typed, agreement: Agreement, bytes: Uint8Array): Verdict {
    const command = hosted.commandIn(bytes)
    if (command === undefined || isBookkeeping(command)) return undefined
    const { levels } = hosted.machine
    const level = levels?.neededFor(command) ?? 0
    // The command needs a feature level that the machine lacks. No server will apply it, so its
    // schema doesn't matter.
    if (level > hosted.declarations.level(state)) return undefined
    // A feature level is raised only when all members support it. So if the command needs a level
    // that is in force, even a member that is down must know the command. The exception is a level
    // that rose only because a command needed it (`risesOnDemand`), and did so under an earlier
    // program. A later release may have added fields to that level's commands.
    const usedLevel = levels?.risesOnDemand === true ? this.#firstLevels.get(hosted) ?? Infinity : 0
    return agreement.judge(command, level > usedLevel)
  }

  /**
   * Returns true if a command would stop a connected member whose program lacks the running
   * version. Once this server has applied a command, that member must stop anyway.
   */
  #wouldStopMember({ declarations, machine, name }: Typed): boolean {
    return machine.nodeHooks?.versions?.hasCommands() === false &&
      this.#members.some(({ announcement, isConnected }) =>
        isConnected && hasOnlyLater(announcement ?? {}, name, declarations.version())
      )
  }

  tooNew(state: LeaderState, command: Uint8Array): TooNew {
    if (this.#typed.length === 0) return undefined
    const hosted = this.#hosted.find(command)
    if (!isTyped(hosted)) return undefined
    if (!this.#isFresh || state.term !== this.#term) this.#lookAtMembers(state)
    if (this.#wouldStopMember(hosted)) return "Soon"
    const agreement = this.#agreementOf(state, hosted, this.#knownOf(state, hosted))
    this.#isFresh = agreement?.isComplete !== false
    if (agreement?.isComplete !== false) return undefined
    const verdict = this.#judge(state, hosted, agreement, command)
    if (verdict?.part === undefined) return undefined
    const refusal = this.#refusal(state, verdict.part, verdict._tag === "Refuse" ? verdict.servers : undefined)
    if (refusal instanceof Uint8Array) this.#refused = command
    return refusal
  }

  substitute(state: LeaderState, bytes: Uint8Array): Uint8Array | undefined {
    const hosted = this.#hosted.find(bytes)
    if (!isTyped(hosted)) return undefined
    const agreement = this.#agreementOf(state, hosted, this.#knownOf(state, hosted))
    if (agreement?.isComplete !== false) return undefined
    const verdict = this.#judge(state, hosted, agreement, bytes)
    // A command may be too new only because it has a new optional field that is `undefined`. Leave
    // that field out if the command would otherwise be refused. If the command only needs a
    // declaration first, it stays as its client wrote it.
    const isRefused = verdict?._tag === "Refuse"
      || (verdict?.part !== undefined && this.#parts.hold.holders(state).length > 0)
    const command = isRefused ? hosted.commandIn(bytes) : undefined
    const shorter = command && agreement.withoutUndefined(command)
    return shorter && hosted.addressed(shorter)
  }

  #refusal(state: LeaderState, part: string, lacking: ReadonlyArray<NodeId> = []): TooNew {
    const { hold, now, transport } = this.#parts
    const connected = new Map(transport.supportedMachines()).set(state.id, {})
    const obstacle = findObstacle(transport, {
      members: state.role.progress.keys(),
      announced: connected,
      supports: (_, id) => !lacking.includes(id),
      holders: hold.holders(state)
    })
    if (obstacle === undefined) {
      return transport.exchange?.confirm(state.role.progress.keys()) === false ? "Soon" : undefined
    }
    const { advice, servers } = obstacle
    if (now() < this.#patientUntilMs && !servers.some((id) => connected.has(id))) return "Soon"
    const message = `the cluster takes ${part} only while every member knows it. If it is new, ${advice}. `
      + "If your newest release has removed it, upgrade the client"
    return Reply.tooNew({ message, servers })
  }

  failsOnlyChecks(bytes: Uint8Array): boolean {
    const hosted = this.#hosted.find(bytes)
    if (!isTyped(hosted)) return false
    const { format, nodeHooks } = hosted.machine
    const running = nodeHooks?.versions?.formatOf(hosted.declarations.version()) ?? format
    const command = this.#hosted.requestIn(bytes)
    return running?.lenient?.reread(command) !== undefined && !running.isReadable(command)
  }

  voided(command: Uint8Array): Uint8Array {
    const hosted = command === this.#refused || this.failsOnlyChecks(command) ? this.#hosted.find(command) : undefined
    this.#refused = undefined
    return hosted?.addressed(TimeEntries.voided) ?? command
  }

  /**
   * Returns the layout to declare before this batch, if any. It judges the commands again, because
   * `tooNew` has not seen those that arrived before this server began to lead.
   */
  #layoutFor(
    state: LeaderState,
    hosted: Typed,
    known: Known,
    commands: ReadonlyArray<Proposal>
  ): SchemaLayout | "TooEarly" | undefined {
    const { declarations } = hosted
    const agreement = this.#agreementOf(state, hosted, known)
    let layout: SchemaLayout | undefined
    if (agreement?.isComplete === false) {
      for (const { bytes } of commands) {
        const verdict = this.#judge(state, hosted, agreement, bytes)
        if (verdict === undefined) continue
        if (verdict._tag === "Refuse" || (verdict.part && this.#refusal(state, verdict.part))) return "TooEarly"
        if (layout !== agreement.facts.own) layout = verdict.layout
      }
    }
    if (layout !== undefined || declarations.areOpenings || (known.hasDeclared && !this.#mustRepeat)) return layout
    const isUnsure = this.#mustRepeat || declarations.isUnsure() || known.latest !== undefined
    const own = isUnsure ? layoutOf(hosted, known.version) : undefined
    return own && declarable(own, agreement?.facts.declared)
  }

  entriesDue(state: LeaderState, commands: ReadonlyArray<Proposal>): ReadonlyArray<OwnEntry> | "TooEarly" {
    const entries: Array<OwnEntry> = []
    if (this.#typed.length === 0) return entries
    this.#lookAtMembers(state)
    this.#isFresh = false
    if (this.#due.size > 0) this.#due.clear()
    for (const hosted of this.#typed) {
      if (hosted.declarations.areOpenings && !isSettled(state)) {
        if (commands.some(({ bytes }) => hosted.commandIn(bytes) !== undefined)) return "TooEarly"
        continue
      }
      const known = this.#knownOf(state, hosted)
      const layout = this.#layoutFor(state, hosted, known, commands)
      if (layout === "TooEarly") return layout
      if (layout === undefined) continue
      this.#due.set(known, layout)
      entries.push({ bytes: hosted.declarations.encode(layout) })
    }
    return entries
  }

  onAppended({ log }: NodeState): void {
    this.#appendedIndex = log.lastIndex
    this.#mustRepeat = false
    for (const [known, layout] of this.#due) {
      known.latest = layout
      known.hasDeclared = true
    }
  }
}
