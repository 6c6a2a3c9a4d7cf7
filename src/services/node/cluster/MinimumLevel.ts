/**
 * Keeps a cluster from running below `levelMin`, the lowest of Titan's feature levels at which this
 * release takes requests.
 *
 * A leader raises the level that far without asking the members, once it has committed an entry of
 * its term. That is safe because servers refuse a peer that supports less. Requests, and the
 * leader's own commands, wait until the entry is applied. Entries of earlier leaders precede it, so
 * Raft decides whether they are committed, and they keep the rules of their own level.
 *
 * A machine that implements the service `StateMachine` by hand has none of Titan's levels, and so
 * has no minimum.
 */
import * as Effect from "effect/Effect"
import { members } from "../../../domain/Configuration.ts"
import * as Levels from "../../../domain/Levels.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import { isLeader, type LeaderState, type NodeState } from "../../../domain/NodeState.ts"
import { isTooOld, levelMin, type LevelPlace } from "../../../support/Features.ts"
import type { StateMachine } from "../../StateMachine.ts"
import type { Status } from "../../status/NodeStatus.ts"
import { describeLowLevel } from "../../status/Readiness.ts"
import * as Founding from "./Founding.ts"
import type { Announcing } from "./LevelExchange.ts"
import type { UpgradeHold } from "./UpgradeHold.ts"

/**
 * The time for which a request waits for the absent voters of a new cluster, in milliseconds. The
 * cluster then begins without them.
 */
export const foundingMsMax = 2000

const placeOf = ({ levels, nodeHooks = {} }: StateMachine["Service"]): LevelPlace | undefined => {
  if (nodeHooks.onTitanLevel !== undefined) return "Separate"
  const isStore = nodeHooks.hasFixedRules === true || nodeHooks.hosted !== undefined
  return isStore && (levels?.supported ?? 0) >= levelMin ? "Store" : undefined
}

interface Parts {
  readonly machine: StateMachine["Service"]
  readonly transport: Announcing
  readonly now: () => number
  readonly run: (work: Effect.Effect<void>) => void
}

export class MinimumLevel {
  readonly #parts: Parts
  readonly #hold: UpgradeHold
  readonly place: LevelPlace | undefined
  #isApplied: boolean
  /** The time at which the first request had to wait. */
  #requestedMs = Infinity
  #lastWarning: string | undefined

  constructor(parts: Parts, hold: UpgradeHold) {
    this.#parts = parts
    this.#hold = hold
    this.place = placeOf(parts.machine)
    this.#isApplied = this.place === undefined
  }

  /** Returns true once this server has applied the entry that reaches the minimum. */
  readonly isApplied = (state: NodeState): boolean =>
    this.#isApplied ||= this.#titanLevel(Levels.at(state.levels, state.lastApplied)?.level) >= levelMin

  /** Returns true if the whole log is below the minimum. */
  isMissing({ levels }: NodeState): boolean {
    return !this.#isApplied && this.#titanLevel(Levels.logged(levels)) < levelMin
  }

  #titanLevel(logged: number | undefined): number {
    return this.place === "Separate" ? Levels.ofTitan(logged) : Levels.ofMachine(logged)
  }

  /**
   * Returns the connected members that support less than the minimum. Titan's transports refuse
   * those, but a program's own transport doesn't. A member that announces nothing doesn't count.
   */
  #outdated({ configuration }: NodeState): ReadonlyArray<NodeId> {
    const { transport } = this.#parts
    const levels = transport.supportedLevels()
    const machines = transport.supportedMachines()
    return members(configuration.latest).filter((id) => {
      const level = levels.get(id)
      if (level === undefined || transport.exchange?.isSilent(id) === true) return false
      return isTooOld(this.place, { level, machines: machines.get(id) })
    })
  }

  /** Notes that a request, or a program's work for the leader, has to wait for the minimum. */
  onRequest(): void {
    this.#requestedMs = Math.min(this.#requestedMs, this.#parts.now())
  }

  /** Returns true if this leader may raise a log that is below the minimum to that level now. */
  mayRaise(state: LeaderState): boolean {
    const { now, transport } = this.#parts
    if (this.#outdated(state).length > 0) {
      // Ask again, because such a member may have stopped without notice.
      transport.exchange?.confirm(state.role.progress.keys())
      return false
    }
    const isHeld = this.#hold.holders(state).length > 0
    if (!Founding.isFounding(state)) return !isHeld
    // A new cluster has no earlier program to go back to, so a hold keeps only higher levels away.
    if (isHeld || now() - this.#requestedMs >= foundingMsMax) return true
    const announced = transport.supportedLevels()
    return state.configuration.latest.voters.every((id) => id === state.id || announced.has(id))
  }

  report(state: NodeState): Pick<Status, "lowLevel"> {
    if (this.isApplied(state)) return {}
    const isMissing = this.isMissing(state)
    const isOldData = isMissing && state.log.lastIndex > 0 && !Founding.isFounding(state)
    const holders = isOldData ? this.#hold.holders(state) : []
    return { lowLevel: { isOldData, holders, outdated: isMissing ? this.#outdated(state) : [] } }
  }

  /** Warns if members keep this leader from reaching the minimum. Called after each turn. */
  observe(state: NodeState): void {
    if (this.#isApplied || !isLeader(state)) return
    const { lowLevel } = this.report(state)
    if (lowLevel === undefined || lowLevel.holders.length + lowLevel.outdated.length === 0) return
    const warning = describeLowLevel(lowLevel)
    if (warning !== this.#lastWarning) {
      this.#parts.run(Effect.annotateLogs(Effect.logWarning(warning), "node", state.id))
    }
    this.#lastWarning = warning
  }
}
