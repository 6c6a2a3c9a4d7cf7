/**
 * Limits that are learned from responses, compared with Effect's own store in memory.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as RateLimiter from "effect/persistence/RateLimiter"
import * as TestClock from "effect/testing/TestClock"
import { consume, type Phase, reject } from "../../../src/features/rate-limit/AdaptiveLimit.ts"
import { Draws } from "../../../src/testing/Draws.ts"
import * as LocalStates from "../expiring-state/localStates.ts"

describe("an adaptive limit", () => {
  it.effect("goes through the same phases as Effect's own", () =>
    Effect.gen(function*() {
      const memory = yield* RateLimiter.RateLimiterStore
      const phases = new Set<string>()
      for (let seed = 0; seed < 6; seed++) {
        const draws = new Draws(seed)
        const states = LocalStates.make<Phase>()
        const key = String(seed)
        const epochs = [0]
        for (let step = 0; step < 100; step++) {
          const tokens = draws.pick([1, 1, 2, 3])
          const fallbackWindow = Duration.millis(2000)
          if (draws.between(1, 8) === 1) {
            const epoch = draws.pick(epochs.slice(-2))
            const retryAfterMs = draws.pick([0, 10, 500, 3000, 7_200_000])
            const feedback = { key, epoch, tokens, status: 429, retryAfter: Duration.millis(retryAfterMs) }
            yield* memory.adaptiveFeedback(feedback)
            yield* states.change(reject(feedback, retryAfterMs))
          }
          const theirs = yield* memory.adaptiveConsume({ key, tokens, fallbackLimit: 10, fallbackWindow })
          const ours = yield* states.change(consume(tokens, 2000))
          assert.deepStrictEqual(ours, theirs, `seed ${seed}, step ${step}`)
          phases.add(ours.phase)
          epochs.push(ours.epoch)
          yield* TestClock.adjust(draws.pick([0, 0, 5, 100, 1000, 4000, 70_000, 300_000]))
        }
      }
      assert.sameMembers([...phases], ["inactive", "cooldown", "learning", "learned"])
    }).pipe(Effect.provide(RateLimiter.layerStoreMemory)))
})
