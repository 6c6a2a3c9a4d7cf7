import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Access from "../../../../src/features/sql/client/Access.ts"
import * as Writes from "../../../../src/features/sql/client/Writes.ts"
import { shopTest } from "../shopCluster.ts"

const large = {
  sql: "insert into orders (item) values (hex(randomblob(8))) returning item, zeroblob(11e5)",
  values: []
}

shopTest(
  "a large result has the stored rows, even if the leader changes before the commit",
  ({ cluster, items, leader }) =>
    Effect.gen(function*() {
      const access = Access.make(cluster.client, "shop")
      let commits = 0
      const run: Access.Access["run"] = (given, way) =>
        Effect.andThen(
          way === "holder" && ++commits === 1 ? Effect.orDie(cluster.crash(leader)) : Effect.void,
          access.run(given, way)
        )
      const { results, revision } = yield* Writes.send({ ...access, run }, [large])
      assert.deepStrictEqual([yield* items, commits], [[results[0]?.rows[0]?.[0]], 2])
      assert.isAbove(revision, 0)
    })
)

shopTest(
  "a write with a large result changes nothing if its commit fails",
  ({ items, shop }) =>
    Effect.gen(function*() {
      yield* shop.run("create table lines (id references orders deferrable initially deferred)")
      const error = yield* Effect.flip(shop.batch([large, { sql: "insert into lines values (9)" }]))
      assert.deepInclude(error, { reason: "Constraint", position: 1 })
      assert.deepStrictEqual(yield* items, [])
    })
)

shopTest("a caller with one number of a session gets the limit of a commit", ({ cluster }) =>
  Effect.gen(function*() {
    const access = Access.make({ ...cluster.client, hasOneCommand: true }, "shop")
    assert.deepInclude(yield* Effect.flip(Writes.send(access, [large])), { reason: "Limit" })
  }))

shopTest(
  "declared types count as a part of the result, so they can't overfill an entry",
  ({ cluster, shop }) =>
    Effect.gen(function*() {
      yield* shop.run(`create table typed (v ${"x".repeat(100_000)})`)
      const typed = { sql: `insert into typed values (1) returning v${", v".repeat(11)}`, values: [], isTyped: true }
      const access = Access.make(cluster.client, "shop")
      assert.deepInclude(yield* Effect.flip(Writes.send({ ...access, hasOneCommand: true }, [typed])), {
        reason: "Limit"
      })
      yield* Writes.send(access, [typed])
      assert.deepStrictEqual(yield* shop.all("select v from typed"), [{ v: 1 }])
    }),
  { size: 1 }
)
