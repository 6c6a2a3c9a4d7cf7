import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Background from "../../../src/services/scheduling/Background.ts"

/** Runs slices of these lengths, and returns the rests. */
const restsOf = Effect.fnUntraced(function*(slicesMs: ReadonlyArray<number>, busyMs: number) {
  const rests: Array<number> = []
  let nowMs = 0
  let spentMs = 0
  const work = Effect.forEach(slicesMs, (ms) => Effect.andThen(Effect.sync(() => nowMs += ms), Effect.yieldNow))
  const sleep = (time: Duration.Duration) => Effect.sync(() => void rests.push(Duration.toMillis(time)))
  yield* Background.run(work, {
    now: () => nowMs,
    progress: () => Math.min(nowMs, busyMs),
    onSlice: (ms) => spentMs += ms
  })
    .pipe(Effect.provideService(Clock.Clock, { ...yield* Clock.Clock, sleep }))
  assert.strictEqual(spentMs, nowMs)
  return rests
})

describe("background work", () => {
  it.effect("rests in proportion to its slices while commands arrive, and briefly after a pause", () =>
    Effect.gen(function*() {
      assert.deepStrictEqual(yield* restsOf([2, 0.5, 0.5, 30_000], Infinity), [8, 4, 50])
    }))

  it.effect("stops resting when the server is idle", () =>
    Effect.map(restsOf([2, 2, 2], 2), (rests) => assert.deepStrictEqual(rests, [8])))
})
