/** Checks faults that meet a node whose start is under way. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import { isUp, stage } from "../stage.ts"

describe("a node that is stopped in the instant of its start", () => {
  it.effect("stays down until the operator takes it up", () =>
    Effect.gen(function*() {
      const on = yield* stage()
      yield* on.injector.layDown("n2")
      yield* on.injector.takeUp("n2")
      yield* on.injector.layDown("n2")
      yield* TestClock.adjust(100)
      assert.isFalse(isUp(on, "n2"))
      yield* on.injector.takeUp("n2")
      yield* TestClock.adjust(1)
      assert.isTrue(isUp(on, "n2"))
    }))

  it.effect("stays down until its crash ends", () =>
    Effect.gen(function*() {
      const on = yield* stage()
      yield* on.cluster.crash("n2")
      yield* on.injector.calm
      yield* Effect.scoped(Effect.gen(function*() {
        yield* on.injector.injectScoped(1, { _tag: "Crash", node: "n2", keepUnits: 0 })
        yield* TestClock.adjust(100)
        assert.isFalse(isUp(on, "n2"))
      }))
      yield* TestClock.adjust(1)
      assert.isTrue(isUp(on, "n2"))
    }))
})
