import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as TestClock from "effect/testing/TestClock"
import { LeaderClock } from "../../../../src/features/queue/client/LeaderClock.ts"
import type * as KeyValueClient from "../../../../src/layers/kv/KeyValueClient.ts"

const make = (leaderTimeMs: Effect.Effect<number>) =>
  Effect.map(Clock.Clock, (clock) => new LeaderClock({ leaderTimeMs } as unknown as KeyValueClient.Service, clock))

describe("the leader's clock", () => {
  it.effect("is replaced by the program's own one while no server answers, also at the end of a job", () =>
    Effect.gen(function*() {
      const clock = yield* make(Effect.never)
      const now = yield* Effect.forkChild(Effect.uninterruptible(clock.nowMs), { startImmediately: true })
      yield* TestClock.adjust("2 seconds")
      assert.strictEqual(now.pollUnsafe()?._tag, "Success")
    }))

  it.effect("is learned over a link that is too slow for the first caller", () =>
    Effect.gen(function*() {
      const clock = yield* make(Effect.delay(Effect.succeed(3_600_000), "3 seconds"))
      yield* Effect.forkChild(clock.nowMs, { startImmediately: true })
      yield* TestClock.adjust("4 seconds")
      const now = yield* Effect.forkChild(clock.nowMs, { startImmediately: true })
      assert.deepStrictEqual(now.pollUnsafe(), Exit.succeed(3_601_000))
    }))

  it.effect("adds no outage of the cluster to later delays", () =>
    Effect.gen(function*() {
      let asked = 0
      const clock = yield* make(Effect.suspend(() => Effect.delay(Clock.currentTimeMillis, asked++ === 0 ? 4000 : 10)))
      yield* Effect.forkChild(clock.nowMs, { startImmediately: true })
      yield* TestClock.adjust("5 seconds")
      assert.strictEqual(yield* clock.after(200), 5000 + 200 + 10)
    }))

  it.effect("is asked every ten seconds, and followed when it is set", () =>
    Effect.gen(function*() {
      let asked = 0
      let aheadMs = 3_600_000
      const clock = yield* make(Effect.map(Clock.currentTimeMillis, (ms) => {
        asked++
        return ms + aheadMs
      }))
      yield* clock.nowMs
      yield* TestClock.adjust("5 seconds")
      assert.deepStrictEqual([yield* clock.nowMs, asked], [3_605_000, 1])
      aheadMs = 3_630_000
      yield* TestClock.adjust("4 seconds")
      assert.deepStrictEqual([yield* clock.nowMs, asked], [3_609_000, 1])
      yield* TestClock.adjust("2 seconds")
      assert.deepStrictEqual([yield* clock.nowMs, asked], [3_641_000, 2])
    }))
})
