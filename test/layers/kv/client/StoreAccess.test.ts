/**
 * Reads of a cluster whose servers have not agreed on a feature level yet.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import * as KeyValueStore from "../../../../src/features/KeyValueStore.ts"
import * as KeyValueClient from "../../../../src/layers/kv/KeyValueClient.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"

describe("a range", () => {
  it.effect("waits for a server that starts at the same time", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ size: 3, stateMachine: KeyValueStore.layer, seed: 1 })
      yield* cluster.crash("n3")
      const store = KeyValueClient.make(cluster.client)
      const range = yield* Effect.forkChild(store.range("a"))
      yield* TestClock.adjust("500 millis")
      yield* cluster.restart("n3")
      assert.deepStrictEqual((yield* TestCluster.whileTimePasses(Fiber.join(range))).items, [])
    }))

  it.effect("is answered although one server has never started", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ size: 3, stateMachine: KeyValueStore.layer, seed: 1 })
      yield* cluster.crash("n3")
      const store = KeyValueClient.make(cluster.client)
      yield* TestCluster.whileTimePasses(store.put("a", "1"))
      const { items } = yield* TestCluster.whileTimePasses(store.range("a"))
      assert.deepStrictEqual(items.map(({ key }) => key), ["a"])
    }))
})
