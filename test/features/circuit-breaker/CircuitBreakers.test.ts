/**
 * Effect's `CircuitBreaker` on the replicated store.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as CircuitBreaker from "effect/persistence/CircuitBreaker"
import * as TestClock from "effect/testing/TestClock"
import * as Persistence from "../../../src/features/persistence/Persistence.ts"
import type * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import * as RaftClient from "../../../src/services/RaftClient.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { on, start } from "../expiring-state/storeCluster.ts"

const { whileTimePasses } = TestCluster

const noLeader = new RaftClient.NoLeader({ deadlineMs: 1, attempts: [] })

const options = { tripPolicy: CircuitBreaker.consecutive(3), openDuration: "30 seconds" } as const

const breaker = (store: KeyValueClient.Service, more: { readonly onStoreError?: "fail" } = {}) => {
  const stored = on(store, Persistence.layerCircuitBreakerStore())
  return Effect.map(
    Layer.build(Layer.fresh(Layer.provide(CircuitBreaker.layer({ ...options, ...more }), stored))),
    Context.get(CircuitBreaker.CircuitBreaker)
  )
}

const call = (one: CircuitBreaker.CircuitBreaker, work: Effect.Effect<string, string> = Effect.succeed("ok")) =>
  one.execute(work, { key: "payments" }).pipe(
    Effect.catch((error) => Effect.succeed(typeof error === "string" ? error : error.reason._tag))
  )

describe("layerCircuitBreakerStore", () => {
  it.effect("opens for all programs after the failures of several, and closes after one probe", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const programs = [yield* breaker(store), yield* breaker(store), yield* breaker(store)] as const
      for (const one of programs) assert.strictEqual(yield* whileTimePasses(call(one, Effect.fail("no"))), "no")
      for (const one of programs) assert.strictEqual(yield* whileTimePasses(call(one)), "CircuitOpen")
      yield* TestClock.adjust("30 seconds")
      const calls = programs.map((one) => call(one, Effect.delay(Effect.succeed("ok"), "15 seconds")))
      const results = yield* whileTimePasses(Effect.all(calls, { concurrency: "unbounded" }))
      assert.sameMembers(results, ["ok", "CircuitHalfOpen", "CircuitHalfOpen"])
      for (const one of programs) assert.strictEqual(yield* whileTimePasses(call(one)), "ok")
    }))

  it.effect("writes nothing for successful calls", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const one = yield* breaker(store)
      yield* whileTimePasses(call(one))
      const { revision } = yield* whileTimePasses(store.describe)
      for (let i = 0; i < 20; i++) yield* whileTimePasses(call(one))
      assert.strictEqual((yield* whileTimePasses(store.describe)).revision, revision)
    }))

  it.effect("gives the probe to another program after the first one has died", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      let isDead = false
      const mortal: KeyValueClient.Service = {
        ...store,
        txn: (txn, reading) => isDead ? Effect.fail(noLeader) : store.txn(txn, reading)
      }
      const first = yield* breaker(mortal)
      const second = yield* breaker(store)
      for (let i = 0; i < 3; i++) yield* whileTimePasses(call(first, Effect.fail("no")))
      yield* TestClock.adjust("30 seconds")
      const probe = yield* Effect.forkChild(call(first, Effect.never))
      yield* TestClock.adjust("20 seconds")
      assert.strictEqual(yield* whileTimePasses(call(second)), "CircuitHalfOpen")
      assert.deepInclude(yield* whileTimePasses(second.state("payments")), { _tag: "HalfOpen", probing: true })
      isDead = true
      yield* TestClock.adjust("11 seconds")
      assert.strictEqual(yield* whileTimePasses(call(second)), "ok")
      assert.deepStrictEqual(yield* whileTimePasses(second.state("payments")), { _tag: "Closed", key: "payments" })
      isDead = false
      yield* whileTimePasses(Fiber.interrupt(probe))
    }))

  it.effect("runs calls although no server answers, unless they must fail then", () =>
    Effect.gen(function*() {
      const { cluster, store } = yield* start(1)
      const open = yield* breaker(store)
      const strict = yield* breaker(store, { onStoreError: "fail" })
      for (const id of cluster.ids) yield* cluster.crash(id)
      assert.strictEqual(yield* whileTimePasses(call(open)), "ok")
      const exit = yield* whileTimePasses(Effect.exit(strict.execute(Effect.void, { key: "payments" })))
      const error = Exit.isFailure(exit)
        ? exit.cause.reasons.find((reason) => reason._tag === "Fail")?.error
        : undefined
      assert.include(error?.message, "admit of \"payments\" failed: not applied")
      assert.strictEqual(error?.reason._tag, "CircuitBreakerStoreError")
    }))

  it.effect("refuses a value that is no duration", () =>
    Effect.gen(function*() {
      const { store } = yield* start(1)
      const layer = on(store, Persistence.layerCircuitBreakerStore({ probeLease: Number.NaN }))
      assert.include(String(yield* Effect.exit(Layer.build(layer))), "probeLease must be a duration")
    }))
})
