/**
 * Clusters whose state machine and storage are instances of classes.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as KeyValueStore from "../../src/features/KeyValueStore.ts"
import * as KeyValueClient from "../../src/layers/kv/KeyValueClient.ts"
import { StateMachine } from "../../src/services/StateMachine.ts"
import { Storage } from "../../src/services/Storage.ts"
import * as TestCluster from "../../src/testing/TestCluster.ts"
import { instanceOf } from "../services/instanceOf.ts"

describe("a test cluster", () => {
  it.effect("accepts a state machine and a storage that are instances of classes", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({
        size: 1,
        seed: 1,
        stateMachine: Layer.effect(StateMachine, Effect.map(StateMachine, instanceOf)).pipe(
          Layer.provide(KeyValueStore.layer)
        ),
        storage: (_, memory) => Layer.effect(Storage, Effect.map(Storage, instanceOf)).pipe(Layer.provide(memory))
      })
      yield* TestClock.adjust("1 second")
      const store = KeyValueClient.make(cluster.client)
      const { revision } = yield* TestCluster.whileTimePasses(store.put("a", "1"))
      const changes = store.watchRevisions("a", { from: revision }).pipe(Stream.take(1), Stream.runCollect)
      assert.strictEqual((yield* TestCluster.whileTimePasses(changes)).length, 1)
      yield* TestCluster.whileTimePasses(cluster.node("n1").takeSnapshot)
      yield* cluster.crash("n1")
      yield* cluster.restart("n1")
      assert.isTrue(Option.isSome(yield* TestCluster.whileTimePasses(store.get("a"))))
    }))
})
