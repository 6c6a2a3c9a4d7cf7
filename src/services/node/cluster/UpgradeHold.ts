/**
 * Implements the setting `holdUpgrades`, which keeps a rollback possible. While any member has it,
 * the leader appends no entry that the previous program would refuse. It raises no feature level,
 * adds no machine, and switches no machine to its next version.
 */
import { members } from "../../../domain/Configuration.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import type { NodeState } from "../../../domain/NodeState.ts"
import type { Status } from "../../status/NodeStatus.ts"
import type { Announcing } from "./LevelExchange.ts"

/**
 * A server announces the setting as an item in its list of supported machines, under this name,
 * which no machine can have.
 */
const holdName = "titan/hold"

/**
 * The value that is announced under `holdName`: whether the server started with or without data.
 */
const Start = { Empty: 0, WithData: 1 } as const

export const adviceOnHold = (holders: ReadonlyArray<NodeId>): string =>
  `upgrades are held, so restart ${holders.join(" ")} without --hold-upgrades (holdUpgrades)`

export class UpgradeHold {
  readonly #transport: Pick<Announcing, "supportedMachines">
  readonly #wasEmpty: boolean
  #isFounder = false
  /** The item that this server adds to its announced machines to show the setting. */
  readonly announcement: Readonly<Record<string, number>>

  constructor(isSet: boolean, initial: NodeState, transport: Pick<Announcing, "supportedMachines">) {
    this.#transport = transport
    this.#wasEmpty = initial.log.lastIndex === 0
    this.announcement = isSet ? { [holdName]: this.#wasEmpty ? Start.Empty : Start.WithData } : {}
  }

  /**
   * Detects that the cluster was founded while this process ran. The sign is that this server
   * started empty, and now has entries while none is committed. A server that joins an existing
   * cluster is never in that state, because it gets committed entries first. Called after each turn
   * of the node's main loop.
   */
  observe({ commitIndex, log }: NodeState): void {
    this.#isFounder ||= this.#wasEmpty && commitIndex === 0 && log.lastIndex > 0
  }

  /** True if the cluster began with this process, and so has no earlier program to go back to. */
  get isFounder(): boolean {
    return this.#isFounder
  }

  /**
   * Returns the members that hold upgrades. A member that started empty doesn't count while the
   * cluster runs its first program, because there is no earlier program to go back to.
   */
  holders({ configuration, id, log }: NodeState): ReadonlyArray<NodeId> {
    const announced = new Map(this.#transport.supportedMachines()).set(id, this.announcement)
    return members(configuration.latest).filter((member) => {
      const start = announced.get(member)?.[holdName]
      return start === Start.WithData || (start === Start.Empty && !this.#isFounder && log.lastIndex > 0)
    })
  }

  report(state: NodeState): Pick<Status, "upgradesHeldBy"> {
    const upgradesHeldBy = this.holders(state)
    return upgradesHeldBy.length === 0 ? {} : { upgradesHeldBy }
  }
}
