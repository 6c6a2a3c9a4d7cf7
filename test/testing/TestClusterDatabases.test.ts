import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import { existsSync } from "node:fs"
import * as Store from "../../src/features/KeyValueStore.ts"
import * as Database from "../../src/features/sql/Database.ts"
import * as TestCluster from "../../src/testing/TestCluster.ts"

const start = Effect.fnUntraced(function*(seed: number) {
  const migrations = { orders: "create table orders (item text, token default (random()))" }
  const cluster = yield* TestCluster.make({ size: 3, seed, databases: { shop: { migrations } } })
  const shop = Database.make(cluster.client, "shop")
  yield* TestCluster.whileTimePasses(shop.run("insert into orders (item) values ('tea')"))
  return { cluster, shop }
})

describe("a test cluster with databases", () => {
  it.effect("keeps a node's file through a crash, and removes it at the end", () =>
    Effect.gen(function*() {
      const file = yield* Effect.scoped(Effect.gen(function*() {
        const { cluster, shop } = yield* start(1)
        const file = cluster.databaseFile(yield* Effect.map(cluster.leader, String), "shop")
        yield* Effect.forEach(cluster.ids, (id) => cluster.crash(id))
        assert.isTrue(existsSync(file))
        yield* Effect.forEach(cluster.ids, cluster.restart)
        assert.deepEqual(yield* TestCluster.whileTimePasses(shop.all("select item from orders")), [{ item: "tea" }])
        return file
      }))
      assert.isFalse(existsSync(file))
    }))

  it.effect("ends an endless write at statementMsMax, and takes it back", () =>
    Effect.gen(function*() {
      const migrations = { orders: "create table orders (item)" }
      const cluster = yield* TestCluster.make({
        size: 3,
        seed: 1,
        statementMsMax: 300,
        databases: { shop: { migrations } }
      })
      const shop = Database.make(cluster.client, "shop")
      const endless = "with n(i) as (select 1 union all select i from n) select max(i) from n"
      // These rows don't fit into SQLite's cache, so they reach a file.
      const large = { sql: "insert into orders values (zeroblob(7e6))" }
      const batch = shop.batch([large, large, large, { sql: `insert into orders ${endless}` }])
      assert.include<object>(yield* TestCluster.whileTimePasses(Effect.flip(batch)), {
        reason: "TimeLimit",
        outcome: "not-applied"
      })
      yield* TestCluster.whileTimePasses(shop.run("insert into orders values ('tea')"))
      assert.deepEqual(yield* TestCluster.whileTimePasses(shop.all("select item from orders")), [{ item: "tea" }])
    }))

  it.effect("takes random numbers from its seed", () =>
    Effect.gen(function*() {
      const token = (seed: number) =>
        Effect.scoped(
          Effect.flatMap(start(seed), ({ shop }) => TestCluster.whileTimePasses(shop.get("select token from orders")))
        )
      assert.deepEqual(yield* token(1), yield* token(1))
      assert.notDeepEqual(yield* token(1), yield* token(2))
    }))

  it.effect("takes the time from the test's clock", () =>
    Effect.gen(function*() {
      const { shop } = yield* start(1)
      yield* TestCluster.whileTimePasses(Effect.sleep(3000))
      const seconds = Math.floor((yield* Clock.currentTimeMillis) / 1000)
      const now = "insert into orders (item) values ('jam') returning unixepoch('now') seconds"
      const both = Effect.all([shop.get(now), shop.transaction((tx) => tx.get(now))])
      assert.deepEqual(yield* TestCluster.whileTimePasses(both), [{ seconds }, { seconds }])
    }))

  it.effect("refuses another state machine, and a name that servers refuse", () =>
    Effect.gen(function*() {
      const refusal = (options: Partial<TestCluster.Options>) =>
        TestCluster.make({ size: 1, seed: 1, ...options }).pipe(Effect.sandbox, Effect.flip, Effect.map(Cause.pretty))
      assert.include(yield* refusal({ databases: { shop: {} }, stateMachine: Store.layer }), "leave out stateMachine")
      assert.include(yield* refusal({ databases: { "../shop": {} } }), "../shop")
    }))
})
