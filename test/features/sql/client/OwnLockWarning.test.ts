import { assert } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import { order, shopTest } from "../shopCluster.ts"

shopTest("a program gets one warning when its write waits for its own idle transaction", ({ shop }) => {
  const lines: Array<string> = []
  const logger = Logger.make(({ message }) => lines.push(String(message)))
  return Effect.gen(function*() {
    const tx = yield* shop.begin
    yield* Effect.sleep(2500)
    yield* Effect.forkChild(shop.run(order, ["outside"]))
    yield* Effect.replicateEffect(Effect.delay(tx.run(order, ["inside"]), 1000), 3)
    assert.isEmpty(lines)
    yield* Effect.sleep(7000)
    assert.lengthOf(lines, 1)
    assert.include(lines[0], "write only with its tx")
  }).pipe(Effect.provide(Logger.layer([logger])))
}, { size: 1 })
