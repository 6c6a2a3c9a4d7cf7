/**
 * A rolling deployment in a simulated run. The nodes begin with the *earlier* release of a user's
 * program. Each node restarts with the new, *present* release at a different time.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { isMember, unknown } from "../../domain/Configuration.ts"
import type { NodeId } from "../../domain/NodeId.ts"
import { requestTo, StateMachine } from "../../services/StateMachine.ts"
import type { StorageError } from "../../services/Storage.ts"
import { StartingNode } from "../cluster/Nodes.ts"
import type { Draws } from "../Draws.ts"
import { demand } from "../rules/Violation.ts"
import type { TestCluster } from "../TestCluster.ts"
import { properties, useUpgrade } from "../versions/VersionRules.ts"
import type { Injector } from "./Faults.ts"

/**
 * Nodes are upgraded within this first fraction of `faultyMs`, the time in which faults happen. The
 * remaining time tests the new program under faults.
 */
const deployingRatio = 0.6

interface Parts {
  readonly cluster: TestCluster
  readonly injector: Injector
  readonly tell: (line: string) => void
}

const machineNames = ({ machines }: StateMachine["Service"]): ReadonlyArray<string> =>
  Object.keys(machines?.supported ?? {})

export class Deployment {
  /**
   * The layer for all nodes. At each start, it builds the present program's state machine if the
   * node has been upgraded, and otherwise the earlier program's.
   */
  readonly stateMachine: Layer.Layer<StateMachine>
  readonly #upgraded = new Set<NodeId>()
  /** The names of the state machines that the earlier program has besides the key-value store. */
  #earlierNames: ReadonlyArray<string> = []

  constructor(earlier: Layer.Layer<StateMachine>, present: Layer.Layer<StateMachine>) {
    const noted = Layer.tap(
      earlier,
      (context) => Effect.sync(() => void (this.#earlierNames = machineNames(Context.get(context, StateMachine))))
    )
    this.stateMachine = Layer.unwrap(Effect.map(StartingNode, (id) => this.#upgraded.has(id) ? present : noted))
  }

  /**
   * Checks that a state machine that only the present program has accepts no requests yet. Member
   * `id` still runs the earlier program, so the cluster must wait for its upgrade.
   */
  #checkWaitedFor(cluster: TestCluster, id: NodeId): void {
    if (!isMember(cluster.figure3.committedConfiguration ?? unknown, id)) return
    for (const machine of cluster.running().map(cluster.machine)) {
      for (const name of machineNames(machine).filter((name) => !this.#earlierNames.includes(name))) {
        const isOpen = machine.machines?.neededFor(requestTo(name, new Uint8Array()))?.isReady === true
        demand(!isOpen, "a machine opens once every member has it", () => `${name} is open, and ${id} lacks it`)
      }
    }
  }

  /**
   * Restarts a node with the present program. If a fault keeps the node down, it starts with that
   * program when the fault ends.
   */
  upgrade({ cluster, injector, tell }: Parts, id: NodeId): Effect.Effect<void> {
    return Effect.suspend(() => {
      if (this.#upgraded.has(id)) return Effect.void
      cluster.guard(() => this.#checkWaitedFor(cluster, id))
      this.#upgraded.add(id)
      tell(`${id} gets the new program`)
      return Effect.andThen(cluster.crash(id), injector.calm)
    })
  }

  #rollBack({ cluster, injector, tell }: Parts, id: NodeId): Effect.Effect<void> {
    return Effect.suspend(() => {
      this.#upgraded.delete(id)
      tell(`${id} gets the previous program again`)
      return Effect.andThen(cluster.crash(id), injector.calm)
    })
  }

  /**
   * Upgrades all nodes but one, rolls them back, and then upgrades all. The node that was left out
   * is upgraded last. As long as it has the earlier program, the cluster can't switch versions, so
   * the other nodes can still roll back.
   */
  performWithRollback(parts: Parts, faultyMs: number, draws: Draws): Effect.Effect<void> {
    const ids = draws.shuffled(parts.cluster.ids)
    const early = ids.slice(0, -1)
    const steps = [
      ...early.map((id) => this.upgrade(parts, id)),
      ...draws.shuffled(early).map((id) => this.#rollBack(parts, id)),
      ...ids.map((id) => this.upgrade(parts, id))
    ]
    const pauseMs = deployingRatio * faultyMs / steps.length
    const planned = steps.map((step) => Effect.delay(step, Math.ceil((0.5 + draws.unit()) * pauseMs)))
    return Effect.all(planned, { discard: true })
  }

  /**
   * Wraps `cluster` so that it reports a violation if a node fails to start because its program
   * refuses the node's data.
   */
  checkingStarts(cluster: TestCluster): TestCluster {
    const check = (id: NodeId, { message, problem = message, reason }: StorageError): void =>
      demand(reason !== "Unsupported", properties.readable, () => {
        const when = this.#upgraded.has(id) ? "with the new program" : "after a rollback"
        return `${id} does not start ${when}: ${problem}\n${useUpgrade}`
      })
    return {
      ...cluster,
      restart: (id) =>
        Effect.tapError(cluster.restart(id), (error) => Effect.sync(() => cluster.guard(() => check(id, error))))
    }
  }

  /** Upgrades all nodes before the faults end. */
  perform(parts: Parts, faultyMs: number, draws: Draws): Effect.Effect<void> {
    const planned = parts.cluster.ids.map((id) =>
      Effect.delay(this.upgrade(parts, id), Math.floor(draws.unit() * deployingRatio * faultyMs))
    )
    return Effect.all(planned, { concurrency: "unbounded", discard: true })
  }
}
