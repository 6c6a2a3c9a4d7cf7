/**
 * Locks and elections of programs whose cluster is not complete yet, or whose lease is gone.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as TestClock from "effect/testing/TestClock"
import { PlaceLost, repeated } from "../../../src/features/coordination/Acquisition.ts"
import * as Election from "../../../src/features/coordination/Election.ts"
import * as Lock from "../../../src/features/coordination/Lock.ts"
import type { Request } from "../../../src/features/coordination/LockOptions.ts"
import * as KeyValueStore from "../../../src/features/KeyValueStore.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { as, cuttable, started } from "./programs.ts"

/** Starts two of three servers. */
const incomplete = Effect.gen(function*() {
  const cluster = yield* TestCluster.make({ size: 3, stateMachine: KeyValueStore.layer, seed: 1 })
  yield* cluster.crash("n3")
  return { cluster, store: KeyValueClient.make(cluster.client) }
})

describe("a program that starts before the cluster", () => {
  it.effect("gets its lock and its leadership when the cluster answers, unless it waits for a shorter time", () =>
    Effect.gen(function*() {
      const { cluster } = yield* started
      const { network, store } = cuttable(cluster.client)
      network.isCut = true
      const lock = yield* Effect.forkChild(as(store)(Lock.withLock("a", () => Effect.succeed("held"))))
      const election = yield* Effect.forkChild(as(store)(Election.whileElected("a", () => Effect.succeed("led"))))
      const short = yield* Effect.forkChild(
        Effect.flip(as(store)(Lock.withLock("b", () => Effect.void, { wait: "8 seconds" })))
      )
      yield* TestClock.adjust("11 seconds")
      assert.strictEqual((yield* Fiber.join(short))._tag, "NoLeader")
      yield* TestClock.adjust("1 minute")
      network.isCut = false
      const results = yield* TestCluster.whileTimePasses(Effect.all([Fiber.join(lock), Fiber.join(election)]))
      assert.deepStrictEqual(results, ["held", "led"])
    }))
})

describe("a program that waits for months", () => {
  it.effect("tries again as soon after the last of many lost places as after the first", () =>
    Effect.gen(function*() {
      let attempts = 0
      const attempt = () =>
        Effect.suspend(() => {
          attempts++
          return Effect.delay(new PlaceLost(), "1 hour")
        })
      const request = { name: "a", waitMs: Infinity } as Request
      yield* Effect.forkChild(Effect.scoped(repeated(request, attempt)))
      yield* TestClock.adjust(0)
      for (let i = 2; i < 20; i++) {
        yield* TestClock.adjust("1 hour")
        yield* TestClock.adjust("200 millis")
        assert.strictEqual(attempts, i)
      }
    }))
})

describe("a program whose lease was revoked", () => {
  it.effect("gets another lock that is free, without waiting for the next renewal", () =>
    Effect.gen(function*() {
      const { program } = yield* started
      const store = program()
      for (let ms = 0; ms < 400; ms += 40) {
        const working = yield* Effect.forkChild(Effect.exit(as(store)(Lock.withLock("held", () => Effect.never))))
        yield* TestClock.adjust("1 second")
        const { holders: [holder] } = yield* TestCluster.whileTimePasses(as(store)(Lock.list("held")))
        yield* TestCluster.whileTimePasses(program().leases.revoke(holder?.lease ?? 0))
        yield* TestClock.adjust(ms)
        const ran = yield* TestCluster.whileTimePasses(as(store)(Lock.tryLock("free", () => Effect.succeed("ran"))))
        assert.deepStrictEqual(ran, Option.some("ran"))
        yield* TestCluster.whileTimePasses(Fiber.join(working))
      }
    }))
})

describe("a new cluster", () => {
  it.effect("gives programs a lock and a leadership, although its last server hasn't started", () =>
    Effect.gen(function*() {
      const { store } = yield* incomplete
      const lock = yield* Effect.forkChild(as(store)(Lock.withLock("a", () => Effect.succeed("held"))))
      const election = yield* Effect.forkChild(as(store)(Election.whileElected("a", () => Effect.succeed("led"))))
      const results = yield* TestCluster.whileTimePasses(Effect.all([Fiber.join(lock), Fiber.join(election)]))
      assert.deepStrictEqual(results, ["held", "led"])
    }))
})
