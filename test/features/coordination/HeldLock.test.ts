import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Hold from "../../../src/features/coordination/HeldLock.ts"
import { enter } from "../../../src/features/coordination/SharedLeases.ts"
import type { Service } from "../../../src/layers/kv/KeyValueClient.ts"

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

describe("a briefly held lock", () => {
  /** Holds a lock on a shared lease that lasts until `endMs`, and notes the timers of its guard. */
  const holding = Effect.fnUntraced(function*(endMs: number) {
    const remainingMs = Effect.map(Clock.currentTimeMillis, (nowMs) => endMs - nowMs)
    const granted = { id: 1, remainingMs, lost: Effect.never, isRefused: Effect.succeed(false) }
    const store = { lease: () => Effect.succeed(granted), watchRevisions: () => Stream.never } as unknown as Service
    const shared = yield* Effect.acquireRelease(enter(store, 1000), ({ leave }) => leave)
    const lease = yield* shared.granted
    const clock = yield* Clock.Clock
    const timers: Array<number> = []
    const sleep = (duration: Duration.Duration) => {
      timers.push(Duration.toMillis(duration))
      return clock.sleep(duration)
    }
    const hold = Hold.hold({ store, shared, lease, name: "a", key: "a", token: 1, graceMs: 1000 }).pipe(
      Effect.provideService(Clock.Clock, { ...clock, sleep })
    )
    return { hold, shared, timers }
  })

  /** Starts endless work, which ends with the reason of the loss. */
  const work = (held: Hold.Held) =>
    Effect.forkChild(Effect.map(Effect.flip(Hold.whileHeld(held, Effect.never)), ({ reason }) => reason))

  /** Fibers are numbered in the order of their start. */
  const nextFiberId = (): number => Effect.runFork(Effect.void).id

  it.effect("has one timer, and no fibers but its guard and its work", () =>
    Effect.gen(function*() {
      const { hold, timers } = yield* holding(10_000)
      const before = nextFiberId()
      const held = yield* hold
      yield* Effect.forkChild(Hold.whileHeld(held, Effect.never), { startImmediately: true })
      // The test has started two of them.
      assert.strictEqual(nextFiberId() - before - 2, 2)
      yield* TestClock.adjust(499)
      assert.deepStrictEqual(timers, [500])
    }))

  it.effect.each([["Ended", "Deleted"], ["NotRenewed", "NotRenewed"]] as const)(
    "interrupts its work as soon as the lease is lost as %s",
    ([given, reason]) =>
      Effect.gen(function*() {
        const { hold, shared, timers } = yield* holding(10_000)
        const working = yield* work(yield* hold)
        yield* TestClock.adjust(100)
        yield* shared.giveUp(given)
        yield* TestClock.adjust(0)
        assert.deepStrictEqual(working.pollUnsafe(), Exit.succeed(reason))
        yield* TestClock.adjust("1 second")
        assert.deepStrictEqual(timers, [500])
      })
  )

  it.effect("interrupts its work when only the grace period is left", () =>
    Effect.gen(function*() {
      const working = yield* work(yield* (yield* holding(1200)).hold)
      yield* TestClock.adjust(199)
      assert.isUndefined(working.pollUnsafe())
      yield* TestClock.adjust(1)
      assert.deepStrictEqual(working.pollUnsafe(), Exit.succeed("NotRenewed"))
    }))

  it.effect("has no time left after the loss of an outer lock has released it", () =>
    Effect.gen(function*() {
      const { hold, shared } = yield* holding(10_000)
      const all: Array<Hold.Held> = []
      const under = (inner: Effect.Effect<unknown, unknown>) =>
        Effect.scoped(Effect.flatMap(hold, (held) => {
          all.push(held)
          return Hold.whileHeld(held, inner)
        }))
      yield* Effect.forkChild(under(under(Effect.never)))
      yield* TestClock.adjust(100)
      yield* shared.giveUp("NotRenewed")
      yield* TestClock.adjust(0)
      assert.deepStrictEqual(yield* Effect.forEach(all, ({ remainingMs }) => remainingMs), [0, 0])
    }))

  it.effect("no longer observes its lease after its release", () =>
    Effect.gen(function*() {
      const { hold, shared } = yield* holding(10_000)
      const lost = yield* Effect.forkChild((yield* Effect.scoped(hold)).lost)
      yield* shared.giveUp("Ended")
      yield* TestClock.adjust("1 minute")
      assert.isUndefined(lost.pollUnsafe())
    }))
})
