/**
 * A `TestCluster` for your own `stateMachine`. Unlike `titan-raft/testing`, this module doesn't
 * load the code of the job queues. A seed gives the same run with either module.
 *
 * @since 0.5.0
 */
import * as Effect from "effect/Effect"
import type * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"
import * as MachineOption from "../services/adapters/MachineOption.ts"
import { SettingsError } from "../services/errors/RaftErrors.ts"
import type { RaftClient } from "../services/RaftClient.ts"
import type { StateMachine } from "../services/StateMachine.ts"
import type { LayerOptions, Options } from "./cluster/ClusterOptions.ts"
import type { TestCluster } from "./ClusterAssembly.ts"
import * as ClusterAssembly from "./ClusterAssembly.ts"

export { realWork, TestCluster, whileTimePasses } from "./ClusterAssembly.ts"

const needsStore = (): never => {
  throw new SettingsError({
    message: "this test cluster has no store or databases; pass stateMachine, or use TestCluster of titan-raft/testing"
  })
}

const stateMachineOf = ({ stateMachine }: Options): Layer.Layer<StateMachine> =>
  MachineOption.layerOf(stateMachine) ?? needsStore()

const makeProgram: ClusterAssembly.MakeProgram = (options, { node }) =>
  Effect.succeed({
    node,
    stateMachine: stateMachineOf(options),
    stateMachineOf,
    databaseFile: needsStore,
    prepare: Effect.succeed
  })

/**
 * Starts a cluster like `TestCluster.make`.
 *
 * **Example** (Five nodes)
 *
 * ```ts
 * import type { Layer } from "effect"
 * import type { StateMachine } from "titan-raft/engine"
 * import * as TestCluster from "titan-raft/engine/testing"
 *
 * const clusterOf = (stateMachine: Layer.Layer<StateMachine.StateMachine>) =>
 *   TestCluster.make({ size: 5, seed: 1, stateMachine })
 * ```
 *
 * @category constructors
 * @since 0.5.0
 */
export const make = (
  options: Options & Required<Pick<Options, "stateMachine">>
): Effect.Effect<TestCluster, never, Scope.Scope> => ClusterAssembly.make(options, makeProgram)

/**
 * Provides a cluster, its client and a clock like `TestCluster.layer`.
 *
 * **Example** (Three nodes)
 *
 * ```ts
 * import type { Layer } from "effect"
 * import type { StateMachine } from "titan-raft/engine"
 * import * as TestCluster from "titan-raft/engine/testing"
 *
 * const clusterOf = (stateMachine: Layer.Layer<StateMachine.StateMachine>) =>
 *   TestCluster.layer({ stateMachine })
 * ```
 *
 * @category layers
 * @since 0.5.0
 */
export const layer = (
  options: LayerOptions & Required<Pick<Options, "stateMachine">>
): Layer.Layer<TestCluster | RaftClient> => ClusterAssembly.layer(options, makeProgram)
