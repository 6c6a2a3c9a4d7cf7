/**
 * Opens the state machines that share the log with the key-value store (`StateMachine.machines`),
 * and refuses their commands until then. A machine opens by an entry of the log, its *opening*,
 * which the leader appends once every member has announced that its program has the machine. Later
 * openings raise the machine's feature level, or declare a new schema for its commands.
 *
 * In `loops/`, `requests/` and `waiting/`, an "opening" is something else: a client's request to
 * open a session.
 */
import type { Proposal } from "../../../domain/Event.ts"
import * as Levels from "../../../domain/Levels.ts"
import * as Log from "../../../domain/Log.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import { type LeaderState, mustMove, type NodeState } from "../../../domain/NodeState.ts"
import * as DropEntries from "../../machine/encoding/DropEntries.ts"
import { levelIn } from "../../machine/encoding/NamedRequests.ts"
import * as Reply from "../../machine/encoding/Reply.ts"
import type { NamedMachines } from "../../machine/interface/Extensions.ts"
import { hostedBy } from "../../machine/interface/HostedMachines.ts"
import { plainWords } from "../../machine/interface/MachineNames.ts"
import * as Packs from "../../machine/interface/Packs.ts"
import { isSettled } from "../cluster/Leadership.ts"
import { findObstacle } from "../cluster/MemberSupport.ts"
import type { UpgradeHold } from "../cluster/UpgradeHold.ts"
import type { NodeBase } from "../NodePart.ts"
import type { OwnEntry, Source, TooNew } from "./OwnEntries.ts"

interface Parts extends Pick<NodeBase, "machine" | "transport"> {
  readonly hold: UpgradeHold
  readonly isDeclaring: (state: NodeState) => boolean
}

type Needed = NonNullable<ReturnType<NamedMachines["neededFor"]>>

export class MachineOpenings implements Source {
  readonly #parts: Parts
  /** An opening that all members have confirmed they support. It waits here for the next batch. */
  #confirmed: Array<OwnEntry> = []
  /**
   * For each machine, the highest level that a command has asked for while all members supported
   * it.
   */
  readonly #demanded = new Map<string, number>()

  constructor(parts: Parts) {
    this.#parts = parts
  }

  /** Returns the machines that this server and each connected member support, with their levels. */
  #announced({ id }: NodeState): ReadonlyMap<NodeId, Readonly<Record<string, number>>> {
    const { machine, transport } = this.#parts
    return new Map(transport.supportedMachines()).set(id, machine.machines?.supported ?? {})
  }

  needsBatch(state: LeaderState): boolean {
    const { hold, machine: { levels, machines }, transport } = this.#parts
    if (machines === undefined || mustMove(state)) return false
    if (this.#parts.isDeclaring(state)) return false
    // Wait until the latest feature level is applied, because it determines the format of a
    // machine's initial state.
    if ((state.levels.at(-1)?.index ?? 0) > state.lastApplied) return false
    const command = machines.opening(() => {
      // While any member has the option `holdUpgrades`, act as if no machine were supported, so
      // that none opens. Openings that only declare a schema are still written.
      if (hold.holders(state).length > 0) return [{}]
      const announced = this.#announced(state)
      return Array.from(state.role.progress.keys(), (id) => announced.get(id) ?? {})
    }, this.#demanded)
    if (command === undefined || (levels?.neededFor(command) ?? 0) > Levels.latest(state.levels)) return false
    if (transport.exchange?.confirm(state.role.progress.keys()) === false) return false
    this.#confirmed = [{ bytes: command }]
    return true
  }

  /**
   * Returns true for a drop that could delete events which a consumer hasn't got. `tooNew` has seen
   * only the applied commands, and the machine may have others in the log or in this batch. The
   * client repeats the drop, and is then told of any backlog.
   */
  #isHastyDrop(
    { lastApplied, log }: NodeState,
    batch: ReadonlyArray<Proposal>,
    bytes: Uint8Array,
    at: number
  ): boolean {
    const name = DropEntries.machineIn(bytes)
    const hosted = name ? hostedBy(this.#parts.machine).all.find((one) => one.name === name) : undefined
    const consumers = hosted?.machine.nodeHooks?.delivery?.consumers.report(Infinity)
    if (hosted === undefined || consumers === undefined || consumers.length === 0) return false
    const earlier = Log.slice(log, { from: lastApplied + 1, to: log.lastIndex })
      .flatMap(({ payload }) => "bytes" in payload ? Packs.commandsOf(payload.bytes) : [])
      .concat(batch.slice(0, at).map((one) => one.bytes))
    return consumers.some(({ backlog }) => backlog > 0) || earlier.some((one) => hosted.commandIn(one) !== undefined)
  }

  entriesDue(
    state: NodeState,
    commands: ReadonlyArray<Proposal>,
    hasAsked: boolean
  ): ReadonlyArray<OwnEntry> | "TooEarly" {
    if (commands.some(({ bytes }, at) => this.#isHastyDrop(state, commands, bytes, at))) return "TooEarly"
    return hasAsked ? this.#confirmed.splice(0) : []
  }

  voided(command: Uint8Array): Uint8Array {
    return this.#parts.machine.machines?.voided?.(command) ?? command
  }

  /** Refuses a command of a machine that is not open, and a drop that must not be applied. */
  tooNew(state: LeaderState, command: Uint8Array): TooNew {
    const needed = this.#parts.machine.machines?.neededFor(command)
    if (needed === undefined) return undefined
    // An earlier leader may have declared another schema in an entry that this leader has not
    // applied yet. Let the client try again until all such entries are applied.
    if (!isSettled(state)) return "Soon"
    if (needed.problem !== undefined) return Reply.unreadableBecause(needed.problem)
    return needed.isReady ? undefined : this.#refusal(state, needed)
  }

  #refusal(state: LeaderState, { isInForce, level, name }: Needed): TooNew {
    // The machine is open at this level already, and the command only waits for this leader to
    // write the machine's schema into the log. That needs no other member, so let the client try
    // again instead of refusing.
    if (isInForce === true) return "Soon"
    const announced = this.#announced(state)
    const obstacle = findObstacle(this.#parts.transport, {
      members: state.role.progress.keys(),
      announced,
      supports: (machines) => (levelIn(machines, name) ?? -1) >= level,
      holders: this.#parts.hold.holders(state)
    })
    if (obstacle === undefined) {
      this.#demanded.set(name, Math.max(level, this.#demanded.get(name) ?? 0))
      return "Soon"
    }
    const { advice, lacking, servers } = obstacle
    const wordsFor = this.#parts.machine.machines?.wordsFor ?? plainWords
    const words = wordsFor(name)
    const what = `${level === 0 ? "" : `feature level ${level} of `}the ${words.kind} ${words.name}`
    const how = words.builtIn === undefined || lacking.length === 0 ? "" : `; each needs ${words.builtIn.setting}`
    const message = `${what} takes commands once every member has it: ${advice}${how}`
    if ([...announced.values()].some((supported) => levelIn(supported, name) !== undefined)) {
      return Reply.tooNew({ message, servers })
    }
    // No server has this machine, so its name is more likely misspelt than new.
    const names = [...announced.values()].flatMap(Object.keys).filter((one) => !one.startsWith("titan/"))
    const all = [...new Set(names)].toSorted().map(wordsFor)
    const others = all.flatMap((one) => one.kind === words.kind ? [one.name] : []).join(", ") || "none"
    const unknown = `no server has a ${words.kind} ${JSON.stringify(words.name)}; the servers have ${others}`
    return Reply.tooNew({ message: `${unknown}. Check the name. If it is new, ${message}`, servers })
  }
}
