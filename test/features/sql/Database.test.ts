import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Database from "../../../src/features/sql/Database.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"

const withShop =
  (
    test: (shop: Database.Database, client: TestCluster.TestCluster["client"]) => Effect.Effect<void, unknown>
  ) =>
  () =>
    Effect.gen(function*() {
      const { client } = yield* TestCluster.make({ size: 3, seed: 1, databases: { shop: {} } })
      const shop = Database.make(client, "shop")
      yield* TestCluster.whileTimePasses(Effect.andThen(shop.migrate("create table t (v unique)"), test(shop, client)))
    })

const messageOf = <A>(effect: Effect.Effect<A, Database.SqlFailure>) =>
  Effect.map(Effect.flip(effect), (e) => e.message)

describe("a database", () => {
  it.effect(
    "returns each value as it was stored",
    withShop(Effect.fnUntraced(function*(shop) {
      const values = [null, 0, -7, 1.5, Infinity, 2 ** 53 - 1, -(2n ** 63n), "", "\uFEFFß😀", Uint8Array.of(0, 255)]
      yield* shop.batch(values.map((v) => ({ sql: "insert into t values (?)", values: [v] })))
      assert.deepEqual(yield* shop.all("select v from t order by rowid"), values.map((v) => ({ v })))
      assert.deepEqual(yield* shop.get("select typeof(:n) as n, @b as b, '?' as q", { n: 7, b: true }), {
        n: "integer",
        b: 1,
        q: "?"
      })
    }))
  )

  it.effect(
    "stores half of a surrogate pair as U+FFFD",
    withShop(Effect.fnUntraced(function*(shop) {
      yield* shop.run("insert into t values (?)", ["a😴".slice(0, 2)])
      assert.deepEqual(yield* shop.all("select v from t where v = ?", ["a\ud83d"]), [{ v: "a\ufffd" }])
    }))
  )

  it.effect("has the functions of its options", () =>
    Effect.gen(function*() {
      const databases = { shop: { functions: { twice: (n: number) => 2 * n } } }
      const { client } = yield* TestCluster.make({ size: 1, seed: 1, databases })
      const row = yield* TestCluster.whileTimePasses(Database.make(client, "shop").get("select twice(4) as n"))
      assert.deepEqual(row, { n: 8 })
    }))

  it.effect(
    "refuses values that don't fit the statement",
    withShop(Effect.fnUntraced(function*(shop) {
      const cases: ReadonlyArray<readonly [string, unknown, string]> = [
        ["(?), (?)", [1], "needs 2 values, and got 1"],
        ["(?)", [undefined], "the value at position 1 is undefined"],
        ["(?)", [Promise.resolve(1)], "an await is missing"],
        ["(?)", [[1, 2]], "json_each"],
        ["(\u2018tea\u2019)", [], "replace the character U+2018"],
        ["(?)", [new Date()], "toISOString"],
        ["(?)", [new Float32Array(2)], "pass its bytes"],
        ["(?)", [new ArrayBuffer(2)], "pass its bytes"],
        ["(slug('a'))", [], "give every server the function"],
        ["(zeroblob(4e7))", [], "at most 32 MiB"],
        ["(?)", [2n ** 63n], "more than 64 bits"],
        ["(?)", 7, "must be a list"],
        ["($1)", [1], "write ? instead"],
        ["(:a)", { b: 1 }, "the value :a is undefined"]
      ]
      for (const [sql, values, expected] of cases) {
        assert.include(yield* messageOf(shop.run(`insert into t values ${sql}`, values as never)), expected)
      }
      assert.deepEqual(yield* shop.all("select * from t"), [])
    }))
  )

  it.effect(
    "applies all of a batch or nothing",
    withShop(Effect.fnUntraced(function*(shop) {
      const batch = (...all: Array<number>) =>
        shop.batch(all.map((v) => ({ sql: "insert into t values (?)", values: [v] })))
      assert.include(yield* messageOf(batch(1, 1)), "statement 2: UNIQUE")
      yield* batch(1)
      assert.include(yield* messageOf(batch(2, 3, 1)), "statement 3: UNIQUE")
      assert.deepEqual(yield* shop.all("select v from t"), [{ v: 1 }])
    }))
  )

  it.effect(
    "sends a write that looks like a read through the log",
    withShop(Effect.fnUntraced(function*(shop) {
      const sql = "with one as (select 1) insert into t select * from one"
      assert.include(yield* messageOf(shop.run(sql, [], { consistency: "follower" })), "no read")
      const { changes, revision } = yield* shop.run(sql)
      assert.strictEqual(changes, 1)
      assert.deepEqual(yield* shop.all("select v from t", [], { consistency: "stale", minIndex: revision }), [{ v: 1 }])
    }))
  )

  it.effect(
    "names a database that the servers lack",
    withShop(Effect.fnUntraced(function*(_, client) {
      for (const sql of ["select 1", "create table t (v)"]) {
        assert.include(yield* messageOf(Database.make(client, "shpo").run(sql)), "shpo")
      }
    }))
  )
})
