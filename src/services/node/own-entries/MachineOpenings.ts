/**
 * Opens the state machines that share the log with the key-value store (`StateMachine.machines`),
 * and refuses their commands until then. A machine opens by an entry of the log, which the leader
 * appends once every member has told it that it has the machine.
 */
import * as Levels from "../../../domain/Levels.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import { type LeaderState, mustMove, type NodeState } from "../../../domain/NodeState.ts"
import { levelIn } from "../../machine/encoding/NamedRequests.ts"
import * as Reply from "../../machine/encoding/Reply.ts"
import type { StateMachine } from "../../machine/interface/Machine.ts"
import { databaseSetting, wordsFor } from "../../machine/interface/MachineNames.ts"
import { listToUpgrade } from "../cluster/FeatureLevels.ts"
import { isSettled } from "../cluster/Leadership.ts"
import type { Announcing } from "../cluster/LevelExchange.ts"
import type { OwnEntry, Source, TooNew } from "./OwnEntries.ts"

interface Parts {
  readonly machine: StateMachine["Service"]
  readonly transport: Announcing
}

export class MachineOpenings implements Source {
  readonly #parts: Parts
  /** The opening that all members support, until the next batch takes it. */
  #confirmed: Array<OwnEntry> = []

  constructor(parts: Parts) {
    this.#parts = parts
  }

  /** The machines of each member that is connected. */
  #announced({ id }: NodeState): ReadonlyMap<NodeId, Readonly<Record<string, number>>> {
    const { machine, transport } = this.#parts
    return new Map(transport.supportedMachines()).set(id, machine.machines?.supported ?? {})
  }

  needsBatch(state: LeaderState): boolean {
    const { machine: { levels, machines }, transport } = this.#parts
    if (machines === undefined || mustMove(state)) return false
    // The format of an initial state depends on the level that the machine has applied.
    if ((state.levels.at(-1)?.index ?? 0) > state.lastApplied) return false
    const command = machines.opening(() => {
      const announced = this.#announced(state)
      return Array.from(state.role.progress.keys(), (id) => announced.get(id) ?? {})
    })
    if (command === undefined || (levels?.neededFor(command) ?? 0) > Levels.latest(state.levels)) return false
    if (transport.exchange?.confirm(state.role.progress.keys()) === false) return false
    this.#confirmed = [{ bytes: command }]
    return true
  }

  entriesDue(_state: NodeState, _commands: unknown, hasAsked: boolean): ReadonlyArray<OwnEntry> {
    return hasAsked ? this.#confirmed.splice(0) : []
  }

  /** Refuses a command of a machine that is not open. */
  tooNew(state: LeaderState, command: Uint8Array): TooNew {
    const needed = this.#parts.machine.machines?.neededFor(command)
    if (needed === undefined) return undefined
    // An earlier leader may have declared another schema, which this one has not applied yet.
    if (!isSettled(state)) return "Soon"
    return needed.isReady ? undefined : this.#refusal(state, needed)
  }

  #refusal(state: LeaderState, { level, name }: { readonly name: string; readonly level: number }) {
    const announced = this.#announced(state)
    const servers = [...state.role.progress.keys()].filter((id) => (levelIn(announced.get(id), name) ?? -1) < level)
    if (servers.length === 0) return "Soon"
    const words = wordsFor(name)
    const what = `${level === 0 ? "" : `feature level ${level} of `}the ${words.kind} ${words.name}`
    const how = words.name === name ? "" : `; each needs ${databaseSetting(words.name)}`
    const advice = listToUpgrade(servers, announced, this.#parts.transport)
    const message = `${what} takes commands once every member has it: ${advice}${how}`
    if ([...announced.values()].some((supported) => levelIn(supported, name) !== undefined)) {
      return Reply.tooNew({ message, servers })
    }
    // The name is more likely wrong than new.
    const all = [...new Set([...announced.values()].flatMap(Object.keys))].toSorted().map(wordsFor)
    const others = all.flatMap((one) => one.kind === words.kind ? [one.name] : []).join(", ") || "none"
    const unknown = `no server has a ${words.kind} ${JSON.stringify(words.name)}; the servers have ${others}`
    return Reply.tooNew({ message: `${unknown}. Check the name. If it is new, ${message}`, servers })
  }
}
