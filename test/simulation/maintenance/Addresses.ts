/**
 * Restarts servers at other addresses. The network in memory finds servers by id, so this tests how
 * leaders record addresses among other changes, and not how a transport finds a server.
 */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Configuration from "../../../src/domain/Configuration.ts"
import type { NodeId } from "../../../src/domain/NodeId.ts"
import { Transport } from "../../../src/services/Transport.ts"
import type { Draws } from "../../../src/testing/Draws.ts"
import type { Observed } from "../../../src/testing/rules/Observed.ts"
import type { Violation } from "../../../src/testing/rules/Violation.ts"
import type { TestedLayers } from "../../../src/testing/TestCluster.ts"
import type { Outcomes, Toolbox } from "./Toolbox.ts"

export class Addresses {
  readonly #outcomes: Outcomes
  /** The addresses of the servers that have moved. */
  readonly #actual = new Map<NodeId, string>()

  constructor(outcomes: Outcomes) {
    this.#outcomes = outcomes
  }

  #outdatedIn(configuration: Configuration.Configuration): ReadonlyArray<readonly [NodeId, string]> {
    return [...this.#actual].filter(([id, address]) =>
      Configuration.isMember(configuration, id) && configuration.addresses.get(id) !== address
    )
  }

  /** Reports the new addresses of this server, and of the members that it reaches. */
  readonly transport: NonNullable<TestedLayers["transport"]> = (id, memory) => {
    const decorated = Effect.map(Transport, (inner): Transport["Service"] => {
      let inForce = Configuration.unknown
      const isReached = (peer: NodeId): boolean => peer === id || inner.supportedLevels?.().has(peer) === true
      return {
        ...inner,
        reconfigure: (configuration, ...others) =>
          Effect.suspend(() => inner.reconfigure(inForce = configuration, ...others)),
        moved: () => new Map(this.#outdatedIn(inForce).filter(([peer]) => isReached(peer)))
      }
    })
    return Layer.provide(Layer.effect(Transport, decorated), memory)
  }

  observe({ after, before, event }: Observed): void {
    if (event._tag === "Moved" && after.log.lastIndex > before.log.lastIndex) this.#outcomes.recordedMoves++
  }

  /** Gives one member a new address, or lets two members take each other's. */
  move(tools: Toolbox, count: 1 | 2, number: number, draws: Draws): Effect.Effect<void> {
    const ids = draws.shuffled(Configuration.members(tools.committed)).slice(0, count)
    const free = ids.length === 1
      ? [`memory://host${number}`]
      : ids.map((id) => this.#actual.get(id) ?? `memory://${id}`).toReversed()
    this.#outcomes[ids.length === 1 ? "moves" : "swaps"]++
    return Effect.forEach(ids, (id, i) => {
      this.#actual.set(id, free[i] ?? "")
      tools.parts.tell(`${id} moves to ${free[i]}`)
      return tools.stop(id, number, draws.between(1, 2 * tools.settings.electionTimeoutMsMax))
    }, { concurrency: 2, discard: true })
  }

  check(tools: Toolbox): Effect.Effect<void, Violation> {
    const problem = Effect.sync(() => {
      const [outdated] = this.#outdatedIn(tools.committed)
      return outdated && `${outdated[0]} is not listed at ${outdated[1]}`
    })
    return tools.eventually("the configuration gets the new addresses", problem)
  }
}
