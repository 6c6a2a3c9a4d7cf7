import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as SqlClient from "effect/sql/SqlClient"
import * as JobQueue from "../../../../src/features/queue/JobQueue.ts"
import * as Database from "../../../../src/features/sql/Database.ts"
import * as SqlDriver from "../../../../src/features/sql/drivers/SqlDriver.ts"
import * as KeyValueClient from "../../../../src/layers/kv/KeyValueClient.ts"
import { RaftClient } from "../../../../src/services/RaftClient.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { order, type Shop, shopTest, upTo } from "../shopCluster.ts"

const inTransaction = <A, E>({ cluster }: Shop, body: (sql: SqlClient.SqlClient) => Effect.Effect<A, E>) =>
  Effect.flatMap(
    SqlClient.SqlClient,
    (sql) => sql.withTransaction(Effect.andThen(sql.unsafe(order, ["tx"]), body(sql)))
  )
    .pipe(Effect.provide(SqlDriver.layer({ database: "shop" })), Effect.provideService(RaftClient, cluster.client))

shopTest(
  "single writes that a transaction awaits are refused before it loses its lock",
  (test) =>
    Effect.gen(function*() {
      const writes = upTo(20).map(() => Effect.flip(test.shop.run(order, ["single"])))
      const errors = yield* inTransaction(test, () => Effect.timeout(Effect.all(writes, { concurrency: 20 }), 10_000))
      for (const error of errors) assert.deepInclude<object>(error, { reason: "Refused", outcome: "not-applied" })
      assert.deepEqual(yield* test.items, ["tx"])
    }),
  { size: 1 }
)

shopTest("a single write waits for a long transaction that goes on without it", (test) =>
  Effect.gen(function*() {
    const write = yield* inTransaction(test, (sql) =>
      Effect.tap(
        Effect.forkDetach(test.shop.run(order, ["single"])),
        Effect.replicateEffect(Effect.delay(sql.unsafe(order, ["tx"]), 2000), 2)
      ))
    yield* Fiber.join(write)
    assert.deepEqual(yield* test.items, ["tx", "tx", "tx", "single"])
  }), { size: 1 })

const writesOf = (database: Database.Database): ReadonlyArray<Effect.Effect<unknown, Database.SqlFailure>> => [
  database.run(order, ["outside"]),
  database.batch([{ sql: order, values: ["outside"] }]),
  database.transaction((tx) => tx.run(order, ["outside"])),
  Effect.flatMap(database.begin, (tx) => Effect.ensuring(tx.run(order, ["outside"]), tx.rollback))
]

for (const client of ["the same", "another"]) {
  const helperOf = ({ cluster, shop }: Shop): Database.Database =>
    client === "another" ? Database.make({ ...cluster.client }, "shop") : shop

  /** Checks that the helper can read, and that each of its writes is refused. */
  const tryAll = Effect.fnUntraced(function*(helper: Database.Database) {
    assert.deepEqual(yield* helper.all("select * from orders"), [])
    assert.deepEqual(yield* helper.transaction((tx) => tx.all("select * from orders")), [])
    for (const write of writesOf(helper)) {
      assert.deepInclude<object>(yield* Effect.flip(write), { reason: "Refused", outcome: "not-applied" })
    }
  })

  shopTest(
    `a transaction's callback can read with ${client} client, but writes only with tx`,
    (test) =>
      Effect.gen(function*() {
        yield* test.shop.transaction((tx) => Effect.andThen(tryAll(helperOf(test)), tx.run(order, ["tx"])))
        yield* helperOf(test).run(order, ["after"])
        assert.deepEqual(yield* test.items, ["tx", "after"])
      }),
    { size: 1 }
  )

  shopTest(
    `a fiber that has called begin can read with ${client} client, but writes only with tx`,
    (test) =>
      Effect.gen(function*() {
        const tx = yield* test.shop.begin
        yield* tx.run(order, ["tx"])
        yield* tryAll(helperOf(test))
        yield* tx.commit
        yield* helperOf(test).run(order, ["after"])
        assert.deepEqual(yield* test.items, ["tx", "after"])
      }),
    { size: 1 }
  )
}

shopTest(
  "a fiber that has called begin can write to a database of the same name in another cluster",
  ({ shop }) =>
    Effect.gen(function*() {
      const { client } = yield* TestCluster.make({ size: 1, seed: 1, databases: { shop: {} } })
      const other = Database.make(client, "shop")
      const tx = yield* shop.begin
      yield* Effect.andThen(other.migrate("create table copies (item)"), tx.rollback)
      assert.deepEqual(yield* other.all("select * from copies"), [])
    }),
  { size: 1 }
)

shopTest(
  "a transaction's callback can't write keys or jobs without tx, but a worker that it has started can",
  ({ cluster, shop }) =>
    Effect.gen(function*() {
      const store = KeyValueClient.make(cluster.client)
      const jobs = yield* Effect.provideService(JobQueue.make({ name: "jobs" }), KeyValueClient.KeyValueClient, store)
      const { id } = yield* jobs.add("before", { attempts: 1, keep: "1 hour" })
      yield* shop.transaction(Effect.fnUntraced(function*() {
        assert.include((yield* Effect.flip(store.put("key", "inside"))).message, "without its tx")
        assert.include((yield* Effect.flip(jobs.add("inside"))).message, "without its tx")
        yield* Effect.forkChild(jobs.work(() => store.put("key", "job")))
        yield* jobs.result(id)
      }))
      assert.lengthOf((yield* store.range("key")).items, 1)
    }),
  { size: 1 }
)
