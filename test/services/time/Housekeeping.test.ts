import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import * as Housekeeping from "../../../src/services/time/Housekeeping.ts"

it.effect("work that begins at different times, or takes a while, shares its wake-ups", () =>
  Effect.gen(function*() {
    const start = Effect.fnUntraced(function*(intervalMs: number, takesMs: number) {
      const times: Array<number> = []
      const note = Effect.map(Clock.currentTimeMillis, (ms) => times.push(ms))
      yield* Effect.forkScoped(Housekeeping.every(intervalMs, Effect.andThen(note, Effect.sleep(takesMs))))
      return times
    })
    yield* TestClock.adjust(130)
    const often = yield* start(500, 7)
    yield* TestClock.adjust(590)
    const slow = yield* start(1000, 1200)
    yield* TestClock.adjust(2300)
    assert.deepStrictEqual([often, slow], [[500, 1000, 1500, 2000, 2500, 3000], [1000, 3000]])
  }))

it("a timer that fires early doesn't repeat its work", () => {
  assert.deepStrictEqual([999.2, 1000, 1003.5].map((ms) => Housekeeping.untilNextMs(1000, ms)), [1001, 1000, 997])
})
