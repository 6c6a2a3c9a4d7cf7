import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { beginDeferred } from "../../../../../src/features/sql/client/Transactions.ts"
import type * as Database from "../../../../../src/features/sql/Database.ts"
import { preparationMsMax } from "../../../../../src/services/machine/interface/EarlyWork.ts"
import { order, shopTest, timeOf } from "../../shopCluster.ts"

const count = (tx: Database.Transaction) =>
  Effect.map(tx.execute("select count(*) from orders"), ({ rows }) => rows[0]?.[0])

describe("a transfer of the leadership", { tags: "slow" }, () => {
  shopTest(
    "lets a reader finish, and leaves a new one to the next leader",
    Effect.fn(function*({ cluster, leader, shop }) {
      const early = yield* Effect.tap(beginDeferred(shop), count)
      const transfer = yield* Effect.forkChild(timeOf(cluster.node(leader).transferLeadership()))
      yield* shop.run(order, ["first"])
      const late = yield* beginDeferred(shop)
      const postponed = yield* Effect.forkChild(count(late))
      assert.strictEqual(yield* Effect.delay(count(early), 1000), 0)
      yield* early.commit
      assert.isBelow(yield* Fiber.join(transfer), preparationMsMax)
      assert.strictEqual(yield* Fiber.join(postponed), 1)
      yield* shop.run(order, ["second"])
      assert.strictEqual(yield* count(late), 1)
    })
  )

  shopTest(
    "does not wait for a reader that has come to a write",
    Effect.fn(function*({ cluster, items, leader, shop }) {
      const tx = yield* Effect.tap(beginDeferred(shop), count)
      const transfer = yield* Effect.forkChild(timeOf(cluster.node(leader).transferLeadership()))
      yield* Effect.delay(tx.run(order, ["own"]), 500)
      yield* tx.commit
      assert.closeTo(yield* Fiber.join(transfer), 600, 200)
      assert.deepEqual(yield* items, ["own"])
    })
  )

  shopTest(
    "waits for a limited time",
    Effect.fn(function*({ cluster, leader, shop }) {
      const tx = yield* Effect.tap(beginDeferred(shop), count)
      assert.closeTo(yield* timeOf(cluster.node(leader).transferLeadership()), preparationMsMax, 200)
      assert.strictEqual(yield* count(tx), 0)
    })
  )
})
