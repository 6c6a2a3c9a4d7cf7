/**
 * Effect's `RateLimiter` on the replicated store.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as RateLimiter from "effect/persistence/RateLimiter"
import * as TestClock from "effect/testing/TestClock"
import * as Persistence from "../../../src/features/persistence/Persistence.ts"
import type * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { on, start } from "../expiring-state/storeCluster.ts"

const { whileTimePasses } = TestCluster

/** Returns the limiter of a program whose clock is ahead of the others. */
const limiter = (store: KeyValueClient.Service, options?: Persistence.RateLimiterStoreOptions, aheadMs = 0) =>
  Effect.gen(function*() {
    const clock = yield* Clock.Clock
    const ahead: Clock.Clock = Object.assign(Object.create(clock), {
      currentTimeMillisUnsafe: () => clock.currentTimeMillisUnsafe() + aheadMs
    })
    const layer = Layer.provide(RateLimiter.layer, on(store, Persistence.layerRateLimiterStore(options)))
    return Context.get(
      yield* Effect.provideService(Layer.build(Layer.fresh(layer)), Clock.Clock, ahead),
      RateLimiter.RateLimiter
    )
  })

const isExceeded = (error: RateLimiter.RateLimiterError): boolean => error.reason._tag === "RateLimitExceeded"

/** Makes requests at the same time, and counts those that are allowed. */
const countAllowed = <A>(requests: ReadonlyArray<Effect.Effect<A, RateLimiter.RateLimiterError>>) =>
  Effect.map(
    Effect.forEach(
      requests,
      Effect.match({ onFailure: (error) => isExceeded(error) ? 0 : Number.NaN, onSuccess: () => 1 }),
      { concurrency: "unbounded" }
    ),
    (results) => results.reduce((sum, one) => sum + one, 0)
  )

const allows =
  (options: { readonly key: string; readonly limit: number; readonly window: "1 minute" }) =>
  (program: RateLimiter.RateLimiter) =>
    Effect.map(whileTimePasses(countAllowed([program.consume(options)])), (count) => count === 1)

describe("layerRateLimiterStore", () => {
  for (const algorithm of ["fixed-window", "token-bucket"] as const) {
    it.effect(`allows exactly the limit (${algorithm}) to three programs that ask at once`, () =>
      Effect.gen(function*() {
        const { store } = yield* start(3)
        const programs = [yield* limiter(store), yield* limiter(store), yield* limiter(store)]
        const options = { algorithm, key: "api", limit: 25, window: "10 minutes" } as const
        const requests = programs.flatMap((one) => Array.from({ length: 20 }, () => one.consume(options)))
        assert.strictEqual(yield* whileTimePasses(countAllowed(requests)), 25)
        assert.strictEqual(yield* whileTimePasses(countAllowed(requests)), 0)
        const others = programs.flatMap((one) =>
          Array.from({ length: 20 }, () => one.consume({ ...options, key: "b" }))
        )
        assert.strictEqual(yield* whileTimePasses(countAllowed(others)), 25)
      }))
  }

  it.effect("makes callers wait for their turn, in the order of their tokens", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const one = yield* limiter(store)
      const other = yield* limiter(store)
      const options = {
        key: "api",
        limit: 2,
        window: "1 minute",
        onExceeded: "delay",
        algorithm: "token-bucket"
      } as const
      const delays: Array<number> = []
      for (const program of [one, other, one, other]) {
        const { delay } = yield* whileTimePasses(program.consume(options))
        delays.push(Math.round(Duration.toSeconds(delay)))
      }
      assert.deepStrictEqual(delays, [0, 0, 30, 60])
    }))

  it.effect("shortens or extends a window by no more than the difference between clocks", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const right = yield* limiter(store)
      const ahead = yield* limiter(store, {}, 45_000)
      const isAllowed = allows({ key: "api", limit: 1, window: "1 minute" })
      assert.isTrue(yield* isAllowed(right))
      yield* TestClock.adjust("14 seconds")
      assert.isFalse(yield* isAllowed(ahead))
      yield* TestClock.adjust("1 second")
      assert.isTrue(yield* isAllowed(ahead))
      yield* TestClock.adjust("59 seconds")
      assert.isFalse(yield* isAllowed(ahead))
      assert.isFalse(yield* isAllowed(right))
      yield* TestClock.adjust("46 seconds")
      assert.isTrue(yield* isAllowed(right))
    }))

  it.effect("makes nobody wait longer than a window because of a clock that is a day ahead", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const right = yield* limiter(store)
      const ahead = yield* limiter(store, {}, 86_400_000)
      const isAllowed = allows({ key: "api", limit: 1, window: "1 minute" })
      assert.isTrue(yield* isAllowed(ahead))
      assert.isFalse(yield* isAllowed(right))
      yield* TestClock.adjust("1 minute")
      assert.isTrue(yield* isAllowed(right))
      yield* TestClock.adjust("59 seconds")
      assert.isFalse(yield* isAllowed(ahead))
      yield* TestClock.adjust("1 second")
      assert.isTrue(yield* isAllowed(ahead))
    }))

  it.effect("learns a limit from responses to all programs", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const one = yield* limiter(store)
      const other = yield* limiter(store)
      const request = { key: "api", tokens: 1, fallbackLimit: 5, fallbackWindow: Duration.seconds(1) }
      const phase = (program: RateLimiter.RateLimiter) =>
        Effect.map(whileTimePasses(program.adaptiveConsume(request)), (result) => result.phase)
      const refused = { key: "api", epoch: 0, tokens: 1, status: 429, retryAfter: Duration.seconds(5) }
      assert.strictEqual(yield* phase(one), "inactive")
      yield* one.adaptiveFeedback({ ...refused, status: 200 })
      assert.strictEqual(yield* phase(one), "inactive")
      yield* whileTimePasses(one.adaptiveFeedback(refused))
      assert.strictEqual(yield* phase(other), "cooldown")
      yield* TestClock.adjust("5 seconds")
      assert.strictEqual(yield* phase(other), "learning")
    }))

  it.effect("deletes the state of a limit that is no longer used, and none of another prefix", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const app = yield* limiter(store, { prefix: "app" })
      const other = yield* limiter(store, { prefix: "app2" })
      const options = { key: "a/b", limit: 1, window: "10 seconds" } as const
      yield* whileTimePasses(app.consume(options))
      yield* whileTimePasses(other.consume({ ...options, window: "1 hour" }))
      yield* TestClock.adjust("30 seconds")
      const { items } = yield* whileTimePasses(store.range("_titan/limits/"))
      assert.deepStrictEqual(items.map(({ key }) => key), ["_titan/limits/app2/a%2Fb/window"])
    }))

  it.effect("fails with RateLimitStoreError, and the store's error as the cause", () =>
    Effect.gen(function*() {
      const { cluster, store } = yield* start(3)
      const program = yield* limiter(store)
      const options = { limit: 1, window: "10 seconds" } as const
      const long = yield* whileTimePasses(Effect.flip(program.consume({ ...options, key: "k".repeat(5000) })))
      assert.include(long.message, "a key has at most 4096 bytes of UTF-8, including the prefix _titan/limits/default/")
      for (const id of cluster.ids) yield* cluster.crash(id)
      const { reason } = yield* whileTimePasses(Effect.flip(program.consume({ ...options, key: "api" })))
      assert.strictEqual(reason._tag, "RateLimitStoreError")
      assert.include(reason.message, "fixedWindow of \"api\" failed: not applied")
      assert.propertyVal("cause" in reason && reason.cause, "outcome", "not-applied")
    }))
})
