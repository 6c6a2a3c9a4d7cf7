/**
 * Rate limits of programs without Effect.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import * as RateLimitPromises from "../../src/promise/RateLimit.ts"
import * as TestCluster from "../../src/testing/TestCluster.ts"
import { start } from "../features/expiring-state/storeCluster.ts"
import { program, settled } from "./promisePrograms.ts"

const options = { limit: 2, window: "1 minute" } as const

describe("titan.rateLimit", () => {
  it.effect.each(["fixed-window", "token-bucket"] as const)(
    "follows the options of a deployment: %s",
    (algorithm) =>
      Effect.gen(function*() {
        const { store } = yield* start(1)
        const rateLimit = RateLimitPromises.make(yield* program(store))
        const consume = (key: string, limit: number, window: "1 day" | "5 seconds") =>
          settled(() => rateLimit("signups", { limit, window, algorithm }).consume(key))
        yield* consume("shorter", 1, "1 day")
        const refused = yield* consume("shorter", 1, "5 seconds")
        assert.isFalse(refused.allowed)
        assert.isAtMost(refused.retryAfterMs, 5000)
        yield* TestClock.adjust(refused.retryAfterMs)
        assert.isTrue((yield* consume("shorter", 1, "5 seconds")).allowed)
        assert.isFalse((yield* consume("shorter", 1, "5 seconds")).allowed)

        yield* consume("raised", 1, "1 day")
        assert.deepInclude(yield* consume("raised", 100, "1 day"), { allowed: true, remaining: 98 })
        yield* consume("lowered", 100, "1 day")
        assert.isBelow((yield* consume("lowered", 2, "1 day")).remaining, 2)
        yield* consume("lowered", 2, "1 day")
        assert.isFalse((yield* consume("lowered", 2, "1 day")).allowed)
      })
  )

  it.effect("shortens a window that version 0.2.0 has begun", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const window = JSON.stringify([{ taken: 2 }, 0, 86_400_000])
      yield* TestCluster.whileTimePasses(store.put("_titan/limits/signups/ada/window", window))
      const signups = RateLimitPromises.make(yield* program(store))("signups", { limit: 2, window: "5 seconds" })
      assert.deepInclude(yield* settled(() => signups.consume("ada")), { allowed: false, retryAfterMs: 5000 })
      yield* TestClock.adjust("5 seconds")
      assert.isTrue((yield* settled(() => signups.consume("ada"))).allowed)
    }))

  it.effect("ends a wait after a reset", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const daily = RateLimitPromises.make(yield* program(store))("mails", { limit: 1, window: "1 day" })
      yield* settled(() => daily.consume())
      let isAllowed = false
      void daily.wait().then(() => isAllowed = true)
      assert.isFalse((yield* settled(() => daily.consume())).allowed)
      yield* settled(() => daily.reset())
      yield* TestClock.adjust("11 seconds")
      yield* settled(() => daily.consume("other"))
      assert.isTrue(isAllowed)
    }))

  it.effect("counts the calls of all programs, and says when to try again", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const one = RateLimitPromises.make(yield* program(store))("signups", options)
      const other = RateLimitPromises.make(yield* program(store))("signups", options)
      const first = yield* settled(() => one.consume("ada"))
      assert.deepInclude(first, { allowed: true, limit: 2, remaining: 1, retryAfterMs: 0 })
      assert.deepStrictEqual(first.headers, {
        "RateLimit-Limit": "2",
        "RateLimit-Remaining": "1",
        "RateLimit-Reset": "60"
      })
      assert.deepInclude(yield* settled(() => other.consume("ada")), { allowed: true, remaining: 0 })
      yield* TestClock.adjust("20 seconds")
      const refused = yield* settled(() => one.consume("ada"))
      assert.deepInclude(refused, { allowed: false, remaining: 0 })
      assert.strictEqual(refused.headers["Retry-After"], String(Math.ceil(refused.retryAfterMs / 1000)))
      assert.isAtMost(refused.retryAfterMs, 40_000)
      assert.isTrue((yield* settled(() => one.consume("bob", 2))).allowed)
      assert.isTrue((yield* settled(() => one.consume())).allowed)
      yield* settled(() => other.reset("ada"))
      assert.deepInclude(yield* settled(() => one.consume("ada", 0)), { allowed: true, remaining: 2 })
      assert.deepInclude(yield* settled(() => one.consume("ada")), { allowed: true, remaining: 1 })
    }))

  for (const algorithm of ["fixed-window", "token-bucket"] as const) {
    it.effect(`waits until a call is allowed (${algorithm})`, () =>
      Effect.gen(function*() {
        const { store } = yield* start(1)
        const limit = RateLimitPromises.make(yield* program(store))("mail", {
          ...options,
          algorithm,
          window: "10 seconds"
        })
        const startMs = yield* Clock.currentTimeMillis
        yield* settled(() => Promise.all([limit.wait(), limit.wait(), limit.wait(), limit.wait()]))
        assert.isAtLeast((yield* Clock.currentTimeMillis) - startMs, 10_000)
        const endless = yield* settled(() => limit.wait("", 3))
        assert.include(String(endless), "a cost of 3 is above the limit of 2")
      }))
  }

  it.effect("needs one lease, even if a program makes the limit for each call", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const rateLimit = RateLimitPromises.make(yield* program(store))
      for (const key of ["a", "b", "c"]) yield* settled(() => rateLimit("signups", options).consume(key))
      assert.lengthOf(yield* TestCluster.whileTimePasses(store.leases.list), 1)
    }))

  it.effect("refuses wrong options at once, and wrong keys and costs when it is called", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const rateLimit = RateLimitPromises.make(yield* program(store))
      const wrong = (given: unknown) => () => rateLimit("signups", given as typeof options)
      assert.throws(wrong({ limit: 1, window: "soon" }), "window must be a duration above 0, such as \"1 minute\"")
      assert.throws(wrong({ limit: -1, window: 1 }), "limit must be a whole number")
      assert.throws(wrong({ ...options, points: 1 }), "a rate limit has no option \"points\"")
      assert.throws(wrong({ ...options, algorithm: "leaky" }), "algorithm must be")
      assert.throws(() => rateLimit("", options), "the name must not be empty")
      const limit = rateLimit("signups", options)
      assert.include(String(yield* settled(() => limit.consume(7 as never))), "key must be text")
      assert.include(String(yield* settled(() => limit.consume("ada", -1))), "cost must be a whole number")
    }))
})
