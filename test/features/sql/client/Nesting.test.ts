import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as SqlClient from "effect/sql/SqlClient"
import * as SqlDriver from "../../../../src/features/sql/drivers/SqlDriver.ts"
import { RaftClient } from "../../../../src/services/RaftClient.ts"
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
