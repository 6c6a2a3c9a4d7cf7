/**
 * The runner storage, on a cluster in simulated time.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import { ClusterKeys } from "../../../src/features/effect-cluster/ClusterKeys.ts"
import * as RunnerRegistry from "../../../src/features/effect-cluster/RunnerRegistry.ts"
import { ShardLocks } from "../../../src/features/effect-cluster/ShardLocks.ts"
import * as KeyValueStore from "../../../src/features/KeyValueStore.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"

const { whileTimePasses } = TestCluster

const started = Effect.gen(function*() {
  const cluster = yield* TestCluster.make({ size: 1, stateMachine: KeyValueStore.layer, seed: 1 })
  yield* TestClock.adjust("1 second")
  const store = KeyValueClient.make(cluster.client)
  const keys = new ClusterKeys("test")
  // Time also passes while this scope closes, and the leases end.
  const scope = yield* whileTimePasses(Effect.scope)
  const storage = RunnerRegistry.make(store, keys, new ShardLocks(store, keys, scope))
  return { cluster, store, storage }
})

describe("the runner storage", () => {
  it.effect("gives each runner a machine id of its own, which it keeps", () =>
    Effect.gen(function*() {
      const { storage } = yield* started
      yield* whileTimePasses(Effect.gen(function*() {
        const register = (address: string) => storage.register(address, `runner ${address}`, true)
        const ids = yield* Effect.forEach(["a:1", "b:1", "c:1"], register, { concurrency: "unbounded" })
        assert.deepStrictEqual(ids.toSorted(), [0, 1, 2])
        assert.strictEqual(yield* register("b:1"), ids[1])
        yield* storage.unregister("a:1")
        assert.strictEqual(yield* register("d:1"), 3)
        yield* storage.setRunnerHealth("b:1", false)
        yield* storage.setRunnerHealth("x:1", false)
        assert.deepStrictEqual(yield* storage.getRunners, [
          ["runner b:1", false],
          ["runner c:1", true],
          ["runner d:1", true]
        ])
      }))
    }))

  it.effect("refreshes locks without a write", () =>
    Effect.gen(function*() {
      const { cluster, storage, store } = yield* started
      const length = Effect.map(cluster.statuses, ([status]) => status?.commitIndex ?? 0)
      const shards = ["default:1", "default:2", "a/b:3"] as const
      yield* whileTimePasses(storage.register("a:1", "a", true))
      assert.deepStrictEqual(yield* whileTimePasses(storage.acquire("a:1", [...shards])), [...shards])
      const before = yield* length
      for (let i = 0; i < 20; i++) {
        assert.deepStrictEqual(yield* whileTimePasses(storage.refresh("a:1", [...shards])), [...shards])
        assert.deepStrictEqual(yield* whileTimePasses(storage.refresh("a:1", [])), [])
        yield* TestClock.adjust("10 seconds")
      }
      assert.deepStrictEqual(yield* whileTimePasses(storage.acquire("b:1", ["default:1"])), [])
      // The other runner has begun a lease of its own.
      assert.strictEqual((yield* length) - before, 1)
      yield* whileTimePasses(store.delete("_titan/cluster/test/locks/default:1/"))
      yield* TestClock.adjust("10 seconds")
      assert.deepStrictEqual(yield* whileTimePasses(storage.refresh("a:1", [...shards])), ["default:2", "a/b:3"])
      yield* whileTimePasses(storage.release("a:1", "default:2"))
      yield* whileTimePasses(storage.releaseAll("a:1"))
      assert.deepStrictEqual(yield* whileTimePasses(storage.acquire("b:1", [...shards])), [...shards])
    }))

  it.effect("releases locks that a runner does not know it has", () =>
    Effect.gen(function*() {
      const { storage } = yield* started
      yield* whileTimePasses(storage.acquire("a:1", ["default:1", "default:2"]))
      for (let i = 0; i < 5; i++) {
        yield* whileTimePasses(storage.refresh("a:1", ["default:1"]))
        yield* TestClock.adjust("10 seconds")
      }
      assert.deepStrictEqual(yield* whileTimePasses(storage.acquire("b:1", ["default:1", "default:2"])), ["default:2"])
    }))
})
