/**
 * The arithmetic of rate limits, compared with Effect's own store in memory.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as RateLimiter from "effect/persistence/RateLimiter"
import * as TestClock from "effect/testing/TestClock"
import {
  type Bucket,
  takeFromBucket,
  takeFromWindow,
  type Window
} from "../../../src/features/rate-limit/RateLimitCounts.ts"
import { Draws } from "../../../src/testing/Draws.ts"
import * as LocalStates from "../expiring-state/localStates.ts"

/** Times without rounding errors, which would otherwise differ after each refill. */
const refills = [0.25, 1, 7, 33.5, 1000]

describe("a window", () => {
  for (const isCapped of [true, false]) {
    it.effect(`gives the same counts and times as Effect's own${isCapped ? ", with a limit" : ""}`, () =>
      Effect.gen(function*() {
        const memory = yield* RateLimiter.RateLimiterStore
        for (const [i, refillMs] of refills.entries()) {
          const draws = new Draws(i)
          const states = LocalStates.make<Window>()
          const limit = isCapped ? draws.between(1, 9) : undefined
          for (let step = 0; step < 150; step++) {
            const tokens = draws.pick([1, 1, 2, 0, 0.5, 10, -1])
            const options = { key: String(i), tokens, limit, refillRate: Duration.millis(refillMs) }
            const ours = yield* states.change(takeFromWindow({ tokens, limit, refillMs }))
            assert.deepStrictEqual(ours, yield* memory.fixedWindow(options), `${refillMs} ms, step ${step}`)
            yield* TestClock.adjust(draws.pick([0, 0, 1, 3, refillMs, refillMs * 5]))
          }
        }
      }).pipe(Effect.provide(RateLimiter.layerStoreMemory)))
  }

  it.effect("does not write when it refuses tokens", () =>
    Effect.sync(() => {
      const full = { state: { taken: 3 }, expiresMs: 50, nowMs: 10, revision: 1 }
      const refused = takeFromWindow({ tokens: 1, limit: 3, refillMs: 20 })(full)
      assert.deepStrictEqual(refused, { result: [4, 40] })
    }))
})

describe("a bucket", () => {
  for (const allowOverflow of [true, false]) {
    it.effect(`gives the same tokens and times as Effect's own${allowOverflow ? ", with reservations" : ""}`, () =>
      Effect.gen(function*() {
        const memory = yield* RateLimiter.RateLimiterStore
        for (const [i, refillMs] of refills.entries()) {
          const draws = new Draws(i)
          const states = LocalStates.make<Bucket>()
          const limit = draws.between(1, 9)
          for (let step = 0; step < 150; step++) {
            const tokens = draws.pick([1, 1, 2, 0, 0.5, 10, -1])
            const options = { key: String(i), tokens, limit, allowOverflow }
            const ours = yield* states.change(takeFromBucket({ ...options, refillMs }))
            const theirs = yield* memory.tokenBucket({ ...options, refillRate: Duration.millis(refillMs) })
            assert.deepStrictEqual(ours, theirs, `${refillMs} ms, step ${step}`)
            yield* TestClock.adjust(draws.pick([0, 0, 1, 3, refillMs, refillMs * 5]))
          }
        }
      }).pipe(Effect.provide(RateLimiter.layerStoreMemory)))
  }
})
