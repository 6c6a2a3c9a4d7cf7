/**
 * Clients that go on while their cluster is replaced by one from a backup.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import * as KeyValueClient from "../../src/layers/kv/KeyValueClient.ts"
import { during } from "./cluster.ts"
import { replaceable } from "./replaceable.ts"
import { supporting } from "./storeVersions.ts"

const succeeded = <A, E>(effect: Effect.Effect<A, E>, ms = 5000) =>
  Effect.flatMap(during(effect, ms), (result) => Effect.fromResult(result))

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
