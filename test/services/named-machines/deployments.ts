/** Counters beside the key-value store, and a cluster whose servers can change their program. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as KeyValueStore from "../../../src/features/KeyValueStore.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import * as StateMachine from "../../../src/services/StateMachine.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"

const { whileTimePasses } = TestCluster

interface Sent {
  readonly add: number
  readonly by?: string
}

export const counter = (
  command: Schema.Codec<Sent, unknown>,
  initial = 0,
  levels: StateMachine.AddedCommands<Sent> = {}
) =>
  StateMachine.make({
    command,
    result: Schema.Int,
    query: Schema.Void,
    answer: Schema.Int,
    state: Schema.Int,
    initial,
    apply: (total, { add }) => {
      if (add === 13) throw new Error("unlucky")
      return { state: total + add, result: total + add }
    },
    respond: (total) => total,
    ...levels
  })

export const Counter = counter(Schema.Struct({ add: Schema.Int }))
export const named = Schema.Struct({ add: Schema.Int, by: Schema.optionalKey(Schema.String) })

/** Creates a cluster. `restart` makes its servers run another program. */
export const clusterOf = Effect.fnUntraced(function*(begun: Layer.Layer<StateMachine.StateMachine>, size = 3) {
  let program = begun
  const cluster = yield* TestCluster.make({
    size,
    spares: 1,
    stateMachine: Layer.suspend(() => program),
    seed: 1,
    settings: { logTailEntriesMax: 0 }
  })
  const restart = Effect.fnUntraced(function*(ids: ReadonlyArray<string>, next: typeof program) {
    program = next
    const exits: Array<Exit.Exit<unknown, unknown>> = []
    for (const id of ids) {
      yield* cluster.crash(id)
      exits.push(yield* Effect.exit(whileTimePasses(cluster.restart(id))))
      yield* TestClock.adjust("2 seconds")
    }
    return exits.map((exit) => Exit.isFailure(exit) ? String(Cause.squash(exit.cause)) : "it started")
  })
  const totalAt = (id: string, name: string) =>
    Counter.on({ ...cluster.client, read: cluster.machine(id).query }, name).read()
  return { cluster, restart, totalAt, store: KeyValueClient.make(cluster.client) }
})

export const onlyOrders = KeyValueStore.layerWithMachines({ orders: Counter })

export const failureOf = <A, E>(effect: Effect.Effect<A, E>) => whileTimePasses(Effect.flip(effect))
