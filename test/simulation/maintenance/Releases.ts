/**
 * Upgrades, holds and downgrades Titan on single servers. The earlier release is this store with a
 * lower feature level.
 */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Configuration from "../../../src/domain/Configuration.ts"
import * as Levels from "../../../src/domain/Levels.ts"
import type { NodeId } from "../../../src/domain/NodeId.ts"
import { isLeader } from "../../../src/domain/NodeState.ts"
import { StateMachine } from "../../../src/services/StateMachine.ts"
import { levelMax } from "../../../src/support/Features.ts"
import { StartingNode } from "../../../src/testing/cluster/Nodes.ts"
import type { Draws } from "../../../src/testing/Draws.ts"
import { lastIndexOf } from "../../../src/testing/rules/Figure3.ts"
import type { Observed } from "../../../src/testing/rules/Observed.ts"
import { demand, type Violation } from "../../../src/testing/rules/Violation.ts"
import type { Maintainer } from "../../../src/testing/simulation/Maintenance.ts"
import type { Outcomes, Toolbox } from "./Toolbox.ts"

type Release = "earlier" | "held" | "present"

const counted = { earlier: "downgrades", held: "holds", present: "upgrades" } as const

export class Releases {
  readonly stateMachine: Layer.Layer<StateMachine>
  readonly #outcomes: Outcomes
  readonly #earlierLevel: number
  readonly #releases = new Map<NodeId, Release>()
  /** The servers whose process has begun with data. The first program of a cluster isn't held. */
  readonly #hadData = new Set<NodeId>()
  /** True once any log has had the present level. */
  #hasRisen = false

  constructor(outcomes: Outcomes, present: Layer.Layer<StateMachine>, earlierLevel: number) {
    this.#outcomes = outcomes
    this.#earlierLevel = earlierLevel
    const lowered = Effect.map(
      StateMachine,
      (machine) => ({ ...machine, ...machine.levels && { levels: { ...machine.levels, supported: earlierLevel } } })
    )
    const earlier = Layer.provide(Layer.effect(StateMachine, lowered), present)
    this.stateMachine = Layer.unwrap(Effect.map(StartingNode, (id) => this.#of(id) === "earlier" ? earlier : present))
  }

  #of(id: NodeId): Release {
    return this.#releases.get(id) ?? "earlier"
  }

  #blocks(id: NodeId): boolean {
    return this.#of(id) === "earlier" || (this.#of(id) === "held" && this.#hadData.has(id))
  }

  readonly restart: Maintainer["restart"] = (cluster, id) =>
    Effect.suspend(() => {
      if (cluster.running().includes(id)) return Effect.void
      const disk = cluster.disks.get(id)?.durable()
      if (disk !== undefined && lastIndexOf(disk) > 0) this.#hadData.add(id)
      else this.#hadData.delete(id)
      const release = this.#of(id)
      const started = cluster.restartWith(id, { holdUpgrades: release === "held" })
      return Effect.tapError(
        started,
        ({ message, reason }) =>
          Effect.sync(() =>
            cluster.guard(() =>
              demand(
                reason !== "Unsupported",
                "a downgrade is possible until the level rises",
                () => `${id}: ${message}`
              )
            )
          )
      )
    })

  observe({ after, before }: Observed): void {
    if (!isLeader(before)) return
    const members = Configuration.members(after.configuration.latest)
    const isMixed = new Set(members.map((id) => this.#of(id))).size > 1
    if (isMixed && after.configuration.latestIndex > before.configuration.latestIndex) {
      this.#outcomes.changesAmongVersions++
    }
    const level = Levels.latest(after.levels)
    if (level <= Math.max(Levels.latest(before.levels), this.#earlierLevel)) return
    this.#hasRisen = true
    this.#outcomes.levelRises++
    const blocking = members.filter((id) => this.#blocks(id)).map((id) => `${id} (${this.#of(id)})`)
    demand(
      blocking.length === 0,
      "the level rises only when all members support it, and none holds it",
      () => `${after.id} raises it to ${level} in spite of ${blocking.join(", ")}`
    )
  }

  #install(tools: Toolbox, id: NodeId, release: Release): Effect.Effect<void> {
    const { cluster, injector, tell } = tools.parts
    return Effect.suspend(() => {
      if (this.#of(id) === release) return Effect.void
      this.#releases.set(id, release)
      this.#hadData.delete(id)
      if (!tools.isOver) this.#outcomes[counted[release]]++
      tell(`${id} gets the ${release} release`)
      return Effect.andThen(cluster.crash(id), injector.calm)
    })
  }

  /** Upgrades some servers, one after the other. */
  upgrade(tools: Toolbox, release: "held" | "present", draws: Draws): Effect.Effect<void> {
    const ids = draws.shuffled(tools.parts.cluster.ids)
    return Effect.forEach(ids.slice(0, draws.between(1, ids.length)), (id) => {
      const step = Effect.suspend(() =>
        tools.isOver || this.#of(id) === "present" ? Effect.void : this.#install(tools, id, release)
      )
      return Effect.andThen(step, Effect.sleep(draws.below(tools.settings.electionTimeoutMsMax)))
    }, { discard: true })
  }

  /** Downgrades a server, if the manual allows it: another member still keeps the level down. */
  downgrade(tools: Toolbox, draws: Draws): Effect.Effect<void> {
    return Effect.flatMap(tools.parts.cluster.mayBeInForce, (possible) => {
      const isBlockedWithout = (id: NodeId): boolean =>
        possible.every((one) => Configuration.members(one).some((other) => other !== id && this.#blocks(other)))
      const ids = tools.parts.cluster.ids.filter((id) => this.#of(id) !== "earlier" && isBlockedWithout(id))
      return this.#hasRisen || ids.length === 0 ? Effect.void : this.#install(tools, draws.pick(ids), "earlier")
    })
  }

  finish(tools: Toolbox): Effect.Effect<void> {
    return Effect.forEach(tools.parts.cluster.ids, (id) => this.#install(tools, id, "present"), { discard: true })
  }

  check(tools: Toolbox): Effect.Effect<void, Violation> {
    const problem = Effect.map(tools.parts.cluster.statuses, (statuses) => {
      const behind = statuses.find(({ id, level }) => Configuration.isMember(tools.committed, id) && level !== levelMax)
      return behind && `${behind.id} has level ${behind.level}`
    })
    return tools.eventually("the level rises once all members support it", problem)
  }
}
