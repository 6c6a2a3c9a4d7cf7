/**
 * A cluster of feature level 1 that is upgraded server by server, while its leases and watches are
 * in use.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as KeyValueClient from "../../src/layers/kv/KeyValueClient.ts"
import * as TestCluster from "../../src/testing/TestCluster.ts"
import { during } from "./cluster.ts"
import { supporting } from "./storeVersions.ts"

const succeeded = <A, E>(effect: Effect.Effect<A, E>, ms = 5000) =>
  Effect.flatMap(during(effect, ms), (result) => Effect.fromResult(result))

describe("an upgrade in place", () => {
  it.effect("begins a timeline without a loss, and ends no lease and no watch", () =>
    Effect.gen(function*() {
      let supported = 1
      const cluster = yield* TestCluster.make({ size: 3, stateMachine: supporting(() => supported), seed: 1 })
      const store = KeyValueClient.make(cluster.client)
      yield* succeeded(store.put("a", "0"))
      assert.isUndefined(yield* succeeded(store.timeline))
      const seen: Array<string> = []
      const watch = yield* Effect.forkChild(Stream.runForEach(
        store.watch("", { from: 1 }),
        ({ key, position }) => Effect.sync(() => void seen.push(`${key} ${position.split("@")[1]}`))
      ))
      const lease = yield* Effect.forkChild(
        Effect.scoped(Effect.flatMap(store.lease({ ttl: "10 seconds" }), ({ lost }) => lost))
      )
      for (let i = 0; i < 10; i++) yield* TestClock.adjust(50)
      supported = 2
      yield* Effect.forEach(cluster.ids, cluster.crash)
      yield* Effect.forEach(cluster.ids, cluster.restart)
      yield* succeeded(store.put("b", "1"))
      const timeline = yield* succeeded(store.timeline)
      assert.strictEqual(timeline?.revision, 0)
      // Longer than the time to live.
      for (let i = 0; i < 300; i++) yield* TestClock.adjust(50)
      yield* succeeded(store.put("c", "1"))
      for (let i = 0; i < 10; i++) yield* TestClock.adjust(50)
      assert.deepStrictEqual([watch.pollUnsafe(), lease.pollUnsafe()], [undefined, undefined])
      assert.deepStrictEqual(seen.map((change) => change.split(" ")[0]), ["a", "b", "c"])
      assert.strictEqual(seen.at(-1), `c ${timeline?.id}`)
      yield* succeeded(Fiber.interrupt(lease), 20_000)
      yield* Fiber.interrupt(watch)
    }))
})
