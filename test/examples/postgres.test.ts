/**
 * The example of a leader that writes to PostgreSQL. This test is not beside it, because the
 * examples are part of the package, and need no other packages than Titan does.
 */
import * as PgliteClient from "@effect/sql-pglite/PgliteClient"
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Option from "effect/Option"
import * as SqlClient from "effect/sql/SqlClient"
import { copyPrice, copyPrices, createTables } from "../../examples/postgres.ts"
import * as Election from "../../src/features/coordination/Election.ts"
import * as KeyValueStore from "../../src/features/KeyValueStore.ts"
import * as KeyValueClient from "../../src/layers/kv/KeyValueClient.ts"
import * as TestCluster from "../../src/testing/TestCluster.ts"

const { whileTimePasses } = TestCluster

const priceOfTea = Effect.gen(function*() {
  const sql = yield* SqlClient.SqlClient
  const [row] = yield* sql<{ readonly cents: number }>`SELECT cents FROM prices WHERE item = 'tea'`
  return row?.cents
})

const untilPriceIs = (cents: number) =>
  whileTimePasses(Effect.repeat(Effect.delay(priceOfTea, "1 second"), { until: (found) => found === cents }))

it.effect(
  "PostgreSQL refuses the late write of a former leader, and keeps the newer price",
  () =>
    Effect.gen(function*() {
      yield* createTables
      const cluster = yield* TestCluster.make({ size: 3, stateMachine: KeyValueStore.layer, seed: 1 })
      const store = KeyValueClient.make(cluster.client)
      yield* Effect.gen(function*() {
        yield* whileTimePasses(Effect.forkScoped(copyPrices("tea", Effect.succeed(100))))
        yield* untilPriceIs(100)
        const former = Option.getOrThrow(yield* whileTimePasses(Election.leader("prices")))

        // The former leader has asked for the price, and is paused before it gets the answer.
        const answer = Latch.makeUnsafe(false)
        const late = yield* Effect.forkScoped(
          copyPrice({ name: "prices", token: former.token }, "tea", Effect.as(answer.await, 150))
        )
        yield* whileTimePasses(Effect.forkScoped(copyPrices("tea", Effect.succeed(200))))
        yield* whileTimePasses(Effect.andThen(Effect.sleep("1 second"), store.delete(former.key)))
        yield* untilPriceIs(200)

        yield* answer.open
        const refusal = yield* Effect.flip(Fiber.join(late))
        assert.strictEqual(refusal._tag, "Replaced")
        assert.strictEqual(yield* priceOfTea, 200)
      }).pipe(Effect.provideService(KeyValueClient.KeyValueClient, store))
    }).pipe(Effect.provide(PgliteClient.layer({}))),
  { tags: "long/tools", timeout: 120_000 }
)
