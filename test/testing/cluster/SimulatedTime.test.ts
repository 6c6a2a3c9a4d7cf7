import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestCluster from "../../../src/testing/TestCluster.ts"

it.effect("fibers wait for a chain of ticks, whether or not Node gets its turn meanwhile", () =>
  Effect.gen(function*() {
    // The real time decides in which rounds Node gets a turn.
    for (let round = 0; round < 20; round++) {
      let ticks = 0
      const tick = () => void (++ticks < 5 && Promise.resolve().then(() => process.nextTick(tick)))
      process.nextTick(tick)
      yield* Effect.yieldNow
      assert.strictEqual(ticks, 5)
    }
  }).pipe(Effect.provide(TestCluster.layer({ size: 1 }))))
