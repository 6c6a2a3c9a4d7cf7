import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"

const shop = (Order: Schema.Codec<{ readonly item: string; readonly note?: string | undefined }, unknown>) =>
  StateMachine.make({
    command: Order,
    result: Schema.Void,
    query: Schema.Void,
    answer: Schema.Int,
    state: Schema.Array(Order),
    initial: [],
    usesTime: true,
    apply: (orders, { item, note }, { timeMs }) => {
      const order = Schema.decodeUnknownSync(Order)({ item, note })
      return {
        state: [...orders, order],
        result: undefined,
        timers: { [item]: { atMs: timeMs + 1e9, command: order } }
      }
    },
    respond: (orders) => orders.length
  })

const First = shop(Schema.Struct({ item: Schema.String }))
const Second = shop(Schema.Struct({ item: Schema.String, note: Schema.optional(Schema.String) }))

it.effect("a new optional field of the state and of timers raises no alarm after crashes", () =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.make({ size: 3, seed: 1, machines: { shop: First } })
    const { propose } = First.on(cluster.client, "shop")
    yield* TestCluster.whileTimePasses(Effect.gen(function*() {
      yield* propose({ item: "tea" })
      yield* Effect.sleep(1000)
      yield* cluster.node("n3").takeSnapshot
      for (const id of cluster.ids) yield* cluster.restartWith(id, { machines: { shop: Second } })
      yield* propose({ item: "milk" })
      yield* Effect.sleep(12_000)
    }))
    for (const id of cluster.ids) {
      const { comparison, lastLogIndex } = yield* cluster.node(id).status
      assert.deepInclude(comparison, { index: lastLogIndex, diverged: [], disputed: [] }, id)
    }
  }))

it.effect("only machines without optional fields keep the hash format of 0.3.0", () =>
  Effect.gen(function*() {
    const machines = yield* Effect.forEach(
      [First, Second],
      ({ layer }) => Effect.provide(StateMachine.StateMachine, layer)
    )
    assert.deepStrictEqual(
      machines.map(({ stateHashing }) => JSON.parse(stateHashing?.version ?? "")[0]),
      [1, 2]
    )
  }))
