import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Hold from "../../../src/layers/coordination/HeldLock.ts"

it.effect("a lock is lost although less than a nanosecond is left, for which no timer can wait", () =>
  Effect.gen(function*() {
    let asked = 0
    const remainingMs = Effect.map(Clock.currentTimeMillis, (nowMs) => {
      if (++asked > 100) throw new Error("the time that is left is asked for again and again")
      return 2000 + 1e-7 - nowMs
    })
    const lease = { id: 1, remainingMs, lost: Effect.never, isRefused: Effect.succeed(false) }
    const options = { lease, name: "a", key: "a", token: 1, graceMs: 1000 }
    const store = { watchRevisions: () => Stream.never, range: () => Effect.never }
    const held = yield* Hold.hold({ ...options, store } as unknown as Hold.HoldOptions)
    const lost = yield* Effect.forkChild(Effect.flip(held.lost), { startImmediately: true })
    for (const ms of [0, 1000, 1, 0]) yield* TestClock.adjust(ms)
    const ended = lost.pollUnsafe()
    assert(ended?._tag === "Success")
    assert.strictEqual(ended.value.reason, "NotRenewed")
  }))

it.effect("a lock counts as deleted if its lease ends in the first instant", () =>
  Effect.gen(function*() {
    const remainingMs = Effect.map(Clock.currentTimeMillis, (nowMs) => nowMs === 0 ? 5000 : 0)
    const lease = { id: 1, remainingMs, lost: Effect.fail({ reason: "Ended" }), isRefused: Effect.succeed(false) }
    const options = { lease, name: "a", key: "a", token: 1, graceMs: 1000, store: {} }
    const held = yield* Hold.hold(options as unknown as Hold.HoldOptions)
    yield* TestClock.adjust(1)
    assert.strictEqual((yield* Effect.flip(held.lost)).reason, "Deleted")
  }))
