import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { beginDeferred } from "../../../../src/layers/sql/client/Transactions.ts"
import * as Database from "../../../../src/layers/sql/Database.ts"
import { queries } from "../../../../src/layers/sql/model/Messages.ts"
import * as NamedRequests from "../../../../src/services/machine/NamedRequests.ts"
import * as Reply from "../../../../src/services/machine/Reply.ts"
import { order, shopTest, timeOf } from "../shopCluster.ts"

const single = { size: 1 }
const sql = "select count(*) from orders"
const count = (tx: Database.Transaction) => Effect.map(tx.execute(sql), ({ rows }) => rows[0]?.[0])

describe("reads without the lock", { tags: "slow" }, () => {
  shopTest(
    "batches and functions don't wait for the lock's owner, and don't see its rows",
    Effect.fn(function*({ shop }) {
      yield* (yield* shop.begin).run(order, ["open"])
      for (const length of [2, 9]) {
        const zeros = Array.from({ length }, () => 0)
        const results = yield* Effect.timeout(shop.batch(zeros.map(() => ({ sql }))), 500)
        assert.deepEqual(results.map(({ rows }) => rows[0]?.[0]), zeros)
        assert.deepEqual(
          yield* Effect.timeout(shop.transaction((tx) => Effect.replicateEffect(count(tx), length)), 500),
          zeros
        )
      }
      assert.propertyVal(yield* Effect.flip(shop.batch([{ sql }, { sql: "select missing" }, { sql }])), "position", 1)
    }),
    single
  )

  shopTest(
    "a function sees one state among writes, and delays none",
    Effect.fn(function*({ shop }) {
      const write = Effect.map(timeOf(shop.run(order, ["other"])), (ms) => assert.isBelow(ms, 200))
      const counts = yield* shop.transaction((tx) => Effect.replicateEffect(Effect.tap(count(tx), write), 6))
      assert.deepEqual(counts, [1, 1, 1, 1, 1, 1])
    }),
    single
  )

  shopTest(
    "a deferred transaction writes after random results, unless others have written",
    Effect.fn(function*({ items, shop }) {
      const first = yield* beginDeferred(shop)
      const second = yield* beginDeferred(shop)
      for (const tx of [first, second]) yield* tx.get("select random()")
      const { rollback } = yield* first.savepoint
      yield* Effect.all([first.run(order, ["undone"]), rollback, first.run(order, ["first"]), first.commit])
      assert.propertyVal(yield* Effect.flip(second.run(order, ["second"])), "reason", "Conflict")
      assert.deepEqual(yield* items, ["first"])
    }),
    single
  )

  shopTest(
    "a transaction outlives its idle snapshot only with the same results",
    Effect.fn(function*({ shop }) {
      const tx = yield* beginDeferred(shop)
      yield* count(tx)
      assert.strictEqual(yield* Effect.delay(count(tx), 400), 0)
      yield* shop.run(order, ["other"])
      assert.strictEqual(yield* count(tx), 0)
      assert.include((yield* Effect.flip(Effect.delay(count(tx), 400))).message, "transactionIdleMs")
    }),
    { ...single, databases: { shop: { transactionIdleMs: 300 } } }
  )

  shopTest(
    "the writer answers for a leader of level 4",
    Effect.fn(function*({ cluster: { client } }) {
      const read: typeof client.read = (query, ...others) =>
        queries.decode(NamedRequests.decode(query).request)._tag === "Reads"
          ? Effect.succeed(Reply.unreadable)
          : client.read(query, ...others)
      const shop = Database.make({ ...client, read }, "shop")
      assert.lengthOf(yield* shop.batch([{ sql }, { sql }]), 2)
      assert.deepEqual(yield* shop.transaction((tx) => Effect.all([count(tx), count(tx)])), [0, 0])
      assert.strictEqual(yield* count(yield* beginDeferred(shop)), 0)
    }),
    single
  )
})
