/**
 * Clients that go on while their cluster is replaced by one from a backup.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import * as KeyValueStore from "../../src/features/KeyValueStore.ts"
import * as StoreAccess from "../../src/layers/kv/client/StoreAccess.ts"
import * as KeyValueClient from "../../src/layers/kv/KeyValueClient.ts"
import { during } from "./cluster.ts"
import { replaceable } from "./replaceable.ts"
import { supporting } from "./storeVersions.ts"

const succeeded = <A, E>(effect: Effect.Effect<A, E>, ms = 5000) =>
  Effect.flatMap(during(effect, ms), (result) => Effect.fromResult(result))

describe("a cluster that is restored from a backup", () => {
  it.effect("answers no read in the backup's timeline, even one that arrives in the turn of the election", () =>
    Effect.gen(function*() {
      const { client, servers } = yield* replaceable(KeyValueStore.layer, 1)
      yield* servers.create()
      const before = (yield* succeeded(KeyValueClient.make(client).timeline))?.id
      yield* servers.create((yield* succeeded(servers.backup("n1"))) ?? assert.fail("no backup"))
      servers.slowDown(10)
      const seen = new Set<string>()
      const read = StoreAccess.direct(servers.node("n1")).read({ _tag: "Timeline" }, ["Timeline"]).pipe(
        Effect.map(({ timeline }) => seen.add(timeline?.id === before ? "the backup's" : "the new one")),
        Effect.ignore
      )
      // Reads in every round of the scheduler, so that one follows the storing of the vote.
      const reader = yield* Effect.forkChild(
        Effect.forever(Effect.andThen(Effect.forkChild(read, { startImmediately: true }), Effect.yieldNow))
      )
      yield* TestClock.adjust("1 second")
      yield* Fiber.interrupt(reader)
      assert.deepStrictEqual([...seen], ["the new one"])
    }))
})

describe("a cluster that is restored from a backup of feature level 1", () => {
  it.effect("renews no lease from before, although one of its servers is missing", () =>
    Effect.gen(function*() {
      let level = 1
      const { client, servers } = yield* replaceable(supporting(() => level))
      yield* servers.create()
      const store = KeyValueClient.make(client)
      const lease = yield* succeeded(store.leases.grant({ ttl: "10 seconds" }))
      yield* succeeded(store.put("a", "1", { lease }))
      const backup = (yield* succeeded(servers.backup("n1"))) ?? assert.fail("no backup")
      assert.strictEqual(backup.snapshot.level?.level, 1)
      level = 2
      yield* servers.create(backup)
      yield* servers.crash("n3")
      yield* succeeded(store.put("b", "1"), 8000)
      const renewal = Effect.flip(store.leases.keepAlive(lease.id))
      assert.strictEqual((yield* succeeded(renewal))._tag, "LeaseNotFound")
      yield* servers.start
      yield* succeeded(store.put("b", "2"))
      assert.strictEqual((yield* succeeded(renewal))._tag, "LeaseNotFound")
      const { revision = 0 } = (yield* succeeded(store.timeline)) ?? {}
      assert.isAbove(revision, backup.snapshot.last.index)
      yield* TestClock.adjust("10 seconds")
      assert.strictEqual((yield* succeeded(store.get("a")))._tag, "None", "the lease has ended")
    }))
})
