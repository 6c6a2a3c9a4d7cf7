import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as KeyValueStore from "../../../../src/features/KeyValueStore.ts"
import * as WatchStart from "../../../../src/layers/kv/client/WatchStart.ts"
import * as KeyValueClient from "../../../../src/layers/kv/KeyValueClient.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"

it.effect("a decorated store fixes the start of a watch", () =>
  Effect.gen(function*() {
    const { client } = yield* TestCluster.make({ size: 1, seed: 1, stateMachine: KeyValueStore.layer })
    const store = { ...KeyValueClient.make(client) }
    const { revision } = yield* TestCluster.whileTimePasses(store.put("a", "1"))
    const start = Effect.timeout(Effect.flatten(WatchStart.begin(store)), "2 seconds")
    assert.strictEqual(yield* TestCluster.whileTimePasses(start), revision + 1)
  }))
