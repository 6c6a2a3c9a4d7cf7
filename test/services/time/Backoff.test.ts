import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import * as Backoff from "../../../src/services/time/Backoff.ts"

describe("pauses between attempts", () => {
  it.effect("grow while failures follow each other, and begin anew after steady work", () =>
    Effect.gen(function*() {
      const starts: Array<number> = []
      const work = Effect.gen(function*() {
        starts.push(yield* Clock.currentTimeMillis)
        if (starts.length === 5) yield* Effect.sleep("1 minute")
        return yield* Effect.fail("broken")
      })
      yield* Effect.forkChild(Effect.retry(work, Backoff.growing({ firstMs: 100, longestMs: 500 })))
      yield* TestClock.adjust("62 seconds")
      assert.deepStrictEqual(starts, [0, 100, 300, 700, 1200, 61_300, 61_500, 61_900])
    }))
})
