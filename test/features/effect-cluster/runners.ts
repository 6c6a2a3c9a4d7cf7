/**
 * Runners of Effect Cluster in simulated time. Each is a process of its own, with its own clocks
 * and its own client of the store. A test can pause and kill it, and cut its connection.
 */
import * as Clock from "effect/Clock"
import type * as MessageStorage from "effect/cluster/MessageStorage"
import * as RunnerAddress from "effect/cluster/RunnerAddress"
import * as RunnerHealth from "effect/cluster/RunnerHealth"
import * as Runners from "effect/cluster/Runners"
import * as Sharding from "effect/cluster/Sharding"
import * as ShardingConfig from "effect/cluster/ShardingConfig"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Scheduler from "effect/Scheduler"
import * as Scope from "effect/Scope"
import * as EffectCluster from "../../../src/features/effect-cluster/EffectCluster.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import * as RaftClient from "../../../src/services/RaftClient.ts"
import { connect, type Nodes } from "../../../src/testing/cluster/Connection.ts"
import { Process } from "../../../src/testing/cluster/Process.ts"

/** Loses the requests and the answers of a connection while it is cut. */
const cuttable = (cluster: Nodes, isCut: () => boolean): RaftClient.Connect => (url) => {
  const open = <A, E>(effect: Effect.Effect<A, E>): Effect.Effect<A, E> =>
    Effect.suspend(() => isCut() ? Effect.never : effect)
  const through = <A, E>(call: Effect.Effect<A, E>): Effect.Effect<A, E> =>
    Effect.flatMap(Effect.exit(open(call)), (exit) => open(exit))
  return Effect.map(open(connect(cluster)(url)), (connection) => ({
    ...connection,
    propose: (commands) => through(connection.propose(commands)),
    read: (queries, consistency) => through(connection.read(queries, consistency)),
    openSession: through(connection.openSession),
    status: through(connection.status)
  }))
}

type Provided = Sharding.Sharding | ShardingConfig.ShardingConfig | MessageStorage.MessageStorage

/** Starts a runner. `work` registers its entities and singletons. */
export const start = Effect.fnUntraced(function*<R>(
  cluster: Nodes & { readonly ids: ReadonlyArray<string> },
  port: number,
  work: Layer.Layer<R, never, Provided>,
  config: Partial<ShardingConfig.ShardingConfig["Service"]> = {},
  Storage: ReturnType<typeof EffectCluster.layerStorage> = EffectCluster.layerStorage()
) {
  const process = new Process({ scheduler: yield* Scheduler.Scheduler, clock: yield* Clock.Clock })
  const scope = yield* Scope.make()
  let isCut = false
  const address = RunnerAddress.make("runner", port)
  const Store = Layer.effect(
    KeyValueClient.KeyValueClient,
    Effect.map(
      RaftClient.make({ endpoints: cluster.ids }, cuttable(cluster, () => isCut)),
      (client) => KeyValueClient.make(client)
    )
  )
  const Runner = work.pipe(
    Layer.provideMerge(Sharding.layer),
    Layer.provide([Runners.layerNoop, RunnerHealth.layerNoop]),
    Layer.provideMerge(Layer.provide(Storage, Store)),
    Layer.provideMerge(ShardingConfig.layer({
      runnerAddress: Option.some(address),
      entityMessagePollInterval: 1000,
      ...config
    }))
  )
  const inProcess = <A, E, R2>(effect: Effect.Effect<A, E, R2>) =>
    effect.pipe(
      Effect.provideService(Clock.Clock, process.clock),
      Effect.provideService(Scheduler.Scheduler, process)
    )
  const context = yield* inProcess(Layer.buildWithScope(Runner, scope))
  return {
    address,
    process,
    sharding: Context.get(context, Sharding.Sharding),
    run: <A, E>(effect: Effect.Effect<A, E, R | Provided>) => inProcess(Effect.provideContext(effect, context)),
    cut: () => void (isCut = true),
    heal: () => void (isCut = false),
    stop: inProcess(Scope.close(scope, Exit.void)),
    /** Ends the process without any farewell. */
    kill: () => {
      isCut = true
      process.pause()
    }
  }
})
