import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as Struct from "effect/Struct"
import * as Database from "../../../../src/features/sql/Database.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { order, shopTest } from "../shopCluster.ts"

const recording = (lines: Array<string>) =>
  Effect.provide(Logger.layer([Logger.make(({ message }) => lines.push(String(message)))]))

for (const client of ["the same", "another"]) {
  shopTest(`a program gets one warning when a write of ${client} client waits for its idle transaction`, (test) => {
    const lines: Array<string> = []
    const helper = client === "another" ? Database.make({ ...test.cluster.client }, "shop") : test.shop
    return Effect.gen(function*() {
      const tx = yield* test.shop.begin
      yield* Effect.sleep(2500)
      yield* Effect.forkChild(helper.run(order, ["outside"]))
      yield* Effect.replicateEffect(Effect.delay(tx.run(order, ["inside"]), 1000), 3)
      assert.isEmpty(lines)
      yield* Effect.sleep(7000)
      assert.lengthOf(lines, 1)
      assert.include(lines[0], "write only with its tx")
    }).pipe(recording(lines))
  }, { size: 1 })
}

shopTest("writes to a database of the same name in another cluster cause no warning", ({ shop }) => {
  const lines: Array<string> = []
  return Effect.gen(function*() {
    const { client } = yield* TestCluster.make({ size: 3, seed: 2, databases: { shop: {} } })
    const propose: typeof client.propose = (...given) => Effect.delay(client.propose(...given), 300)
    const other = Database.make({ ...Struct.omit(client, ["lane"]), propose }, "shop")
    yield* other.migrate("create table orders (item)")
    yield* Effect.andThen(
      recording(lines)(shop.begin),
      Effect.replicateEffect(other.run(order, ["elsewhere"]), 30)
    )
    assert.deepStrictEqual([lines, yield* other.get("select count(*) as n from orders")], [[], { n: 30 }])
  })
}, { size: 1 })
