/**
 * Effect Cluster on Titan's storage, in simulated time.
 */
import { assert, describe, it } from "@effect/vitest"
import * as ClusterSchema from "effect/cluster/ClusterSchema"
import * as ClusterWorkflowEngine from "effect/cluster/ClusterWorkflowEngine"
import * as Entity from "effect/cluster/Entity"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as Activity from "effect/workflow/Activity"
import * as DurableClock from "effect/workflow/DurableClock"
import * as Workflow from "effect/workflow/Workflow"
import * as EffectCluster from "../../../src/features/effect-cluster/EffectCluster.ts"
import * as KeyValueStore from "../../../src/features/KeyValueStore.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { passTimeUntil } from "../../layers/passTime.ts"
import * as Runners from "./runners.ts"

const { whileTimePasses } = TestCluster

const Counter = Entity.make("Counter", [
  Rpc.make("Add", {
    payload: { id: Schema.String, amount: Schema.Int },
    primaryKey: ({ id }) => id,
    success: Schema.Int
  })
]).annotateRpcs(ClusterSchema.Persisted, true)

const CounterLive = Counter.toLayer(Effect.sync(() => {
  let sum = 0
  return {
    Add: ({ payload }: { readonly payload: { readonly amount: number } }) => Effect.sync(() => sum += payload.amount)
  }
}))

const started = Effect.gen(function*() {
  const cluster = yield* TestCluster.make({ size: 3, stateMachine: KeyValueStore.layer, seed: 1 })
  yield* TestClock.adjust("2 seconds")
  return cluster
})

describe("Effect Cluster on Titan", () => {
  it.effect("answers a persisted request, and a duplicate with the first response", () =>
    Effect.gen(function*() {
      const cluster = yield* started
      const runner = yield* whileTimePasses(Runners.start(cluster, 1, CounterLive))
      const counter = yield* runner.run(Effect.map(Counter.client, (client) => client("a")))
      const add = (id: string, amount: number) => whileTimePasses(runner.run(counter.Add({ id, amount })))
      assert.strictEqual(yield* add("first", 2), 2)
      assert.strictEqual(yield* add("second", 3), 5)
      assert.strictEqual(yield* add("first", 2), 2)
      yield* whileTimePasses(runner.stop)
    }))

  it.effect("works with two separate storages", () =>
    Effect.gen(function*() {
      const cluster = yield* started
      const Storage = Layer.merge(EffectCluster.layerRunnerStorage(), EffectCluster.layerMessageStorage())
      const runner = yield* whileTimePasses(Runners.start(cluster, 1, CounterLive, {}, Storage))
      const counter = yield* runner.run(Effect.map(Counter.client, (client) => client("a")))
      assert.strictEqual(yield* whileTimePasses(runner.run(counter.Add({ id: "first", amount: 2 }))), 2)
    }))

  it.effect("refuses an empty name", () =>
    Effect.gen(function*() {
      const { client } = yield* started
      const exit = yield* Effect.exit(Effect.scoped(Layer.build(
        Layer.provide(
          EffectCluster.layerStorage({ name: "" }),
          Layer.succeed(KeyValueClient.KeyValueClient, KeyValueClient.make(client))
        )
      )))
      assert.include(String(exit), "name")
    }))

  it.effect(
    "continues a workflow on another machine, without repeating what it has done",
    () =>
      Effect.gen(function*() {
        const cluster = yield* started
        const done: Array<string> = []
        const begun = yield* Latch.make()
        const step = (name: string, on: number) =>
          Activity.make({
            name,
            execute: Effect.andThen(begun.open, Effect.sync(() => void done.push(`${name} on ${on}`)))
          })
        const Order = Workflow.make("Order", {
          payload: { id: Schema.String },
          idempotencyKey: ({ id }) => id,
          success: Schema.String
        })
        const on = (port: number) =>
          Order.toLayer(Effect.fnUntraced(function*({ id }) {
            yield* step("pay", port)
            yield* DurableClock.sleep({ name: "pause", duration: "5 seconds", inMemoryThreshold: 0 })
            yield* step("ship", port)
            return `${id} is done`
          })).pipe(Layer.provideMerge(ClusterWorkflowEngine.layer))
        const config = { shardLockExpiration: "9 seconds", refreshAssignmentsInterval: 500 } as const
        const first = yield* whileTimePasses(Runners.start(cluster, 1, on(1), config))
        yield* TestClock.adjust("2 seconds")
        const order = yield* first.run(Effect.forkChild(Order.execute({ id: "order 1" })))
        // Effect's ids of workflows are real digests, which simulated time doesn't wait for.
        yield* passTimeUntil(begun.await)
        yield* TestClock.adjust("1 second")
        assert.deepStrictEqual(done, ["pay on 1"])
        first.kill()
        const second = yield* whileTimePasses(Runners.start(cluster, 2, on(2), config))
        assert.strictEqual(yield* passTimeUntil(second.run(Order.execute({ id: "order 1" }))), "order 1 is done")
        assert.deepStrictEqual(done, ["pay on 1", "ship on 2"])
        yield* Effect.forkDetach(Fiber.interrupt(order))
      }),
    { tags: "slow" }
  )
})
