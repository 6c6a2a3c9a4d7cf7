import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Txn from "../../../../src/layers/kv/client/Txn.ts"
import { order, shopTest } from "../shopCluster.ts"

shopTest("statementBytesMax limits statements and results, but not stored rows", ({ shop }) =>
  Effect.gen(function*() {
    const values = [new Uint8Array(2 << 20)]
    yield* shop.run(order, [new Uint8Array(2e6)])
    yield* shop.run("update orders set item = zeroblob(3e6)")
    assert.deepInclude(yield* Effect.flip(shop.run(order, values)), { _tag: "TooLarge", limitBytes: 2 << 20 })
    assert.deepInclude(yield* Effect.flip(shop.get("select length(?)", values)), { reason: "Limit" })
    assert.deepInclude(yield* Effect.flip(shop.get("select item from orders")), { reason: "Limit" })
    assert.deepInclude(yield* Effect.flip(shop.get("delete from orders returning item")), { reason: "Limit" })
    assert.deepStrictEqual(yield* shop.all("select length(item) as n from orders"), [{ n: 3e6 }])
  }), { size: 1, databases: { shop: { statementBytesMax: "2MiB" } } })

shopTest("keys and names keep the limits of the log", ({ shop }) =>
  Effect.gen(function*() {
    const put = shop.transaction((tx) => tx.store(Txn.put("a", new Uint8Array(2e6))))
    assert.deepInclude(yield* Effect.flip(put), { _tag: "TooLarge" })
    assert.deepInclude(yield* Effect.flip(shop.run(`create table ${"x".repeat(4 << 20)} (a)`)), { reason: "Limit" })
  }), { size: 1 })

shopTest(
  "a long write that waits is applied once, even if the leader changes",
  ({ cluster, items, leader, shop }) =>
    Effect.gen(function*() {
      const item = "x".repeat(20_000)
      const tx = yield* shop.begin
      yield* tx.run(order, ["open"])
      const waiting = yield* Effect.forkChild(shop.run(order, [item]))
      yield* Effect.sleep(400)
      yield* cluster.crash(leader)
      yield* Fiber.join(waiting)
      assert.deepStrictEqual(yield* items, [item])
    })
)
