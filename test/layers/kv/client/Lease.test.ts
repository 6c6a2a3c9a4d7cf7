/**
 * Leases over a scripted store, with a test clock.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Scheduler from "effect/Scheduler"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import * as Lease from "../../../../src/layers/kv/client/Lease.ts"
import type { StoreAccess } from "../../../../src/layers/kv/client/StoreAccess.ts"
import type { StoreCommand, StoreQuery } from "../../../../src/layers/kv/full-path/Messages.ts"
import { NoLeader } from "../../../../src/services/RaftClient.ts"
import { Process } from "../../../../src/testing/cluster/Process.ts"

/** A store that answers renewals with `renew`, and records what it is asked. */
const fakeStore = (renew: () => Effect.Effect<number, NoLeader> = () => Effect.succeed(10_000)) => {
  const asked: Array<string> = []
  const store = {
    write: (command: StoreCommand) =>
      Effect.sync(() => {
        asked.push(command._tag)
        return command._tag === "GrantLease"
          ? { _tag: "Granted", revision: 2, lease: 3, ttlMs: command.ttlMs, grantRevision: 3 }
          : { _tag: "Revoked", revision: 9, deleted: 1 }
      }),
    read: () =>
      Effect.flatMap(Effect.suspend(renew), (ttlMs) =>
        Effect.sync(() => {
          asked.push("KeepAlive")
          return { _tag: "KeptAlive", leases: [{ lease: 3, ttlMs }], driftPercent: 10, timeMs: 5000 }
        }))
  }
  return { asked, store: store as unknown as StoreAccess }
}

const open = (store: StoreAccess) =>
  Effect.gen(function*() {
    const scope = yield* Scope.make()
    return { scope, lease: yield* Scope.provide(Lease.scoped(store)({ ttl: "10 seconds" }), scope) }
  })

describe("a scoped lease", () => {
  it.effect("tells the time of the leader's clock in whole milliseconds", () =>
    Effect.gen(function*() {
      const { lease } = yield* open(fakeStore().store)
      yield* TestClock.adjust("1000500 micros")
      assert.strictEqual(yield* lease.leaderTimeMs, 6000)
    }))

  it.effect("is renewed while its scope is open, and revoked when it closes", () =>
    Effect.gen(function*() {
      const { asked, store } = fakeStore()
      const { lease, scope } = yield* open(store)
      assert.deepStrictEqual([lease.id, lease.ttlMs, yield* lease.remainingMs], [3, 10_000, 9000])
      yield* TestClock.adjust("20 seconds")
      assert.strictEqual(asked.filter((tag) => tag === "KeepAlive").length, 6)
      assert.isAbove(yield* lease.remainingMs, 5000)
      yield* Scope.close(scope, Exit.void)
      assert.strictEqual(asked.at(-1), "RevokeLease")
    }))

  it.effect("is lost when the time to live less the drift has passed since the last renewal began", () =>
    Effect.gen(function*() {
      let isUp = true
      const down = new NoLeader({ deadlineMs: 100, attempts: [] })
      const { store } = fakeStore(() => isUp ? Effect.succeed(10_000) : Effect.fail(down))
      const { lease } = yield* open(store)
      isUp = false
      const work = yield* Effect.forkChild(Effect.flip(lease.whileHeld(Effect.never)))
      yield* TestClock.adjust(8999)
      assert.isUndefined(work.pollUnsafe())
      yield* TestClock.adjust(1)
      const error = yield* Fiber.join(work)
      assert.deepStrictEqual([error._tag, error.reason, yield* lease.remainingMs], ["LeaseLost", "NotRenewed", 0])
    }))

  it.effect("counts from the time before a slow renewal", () =>
    Effect.gen(function*() {
      const { store } = fakeStore(() => Effect.delay(Effect.succeed(10_000), "2 seconds"))
      const opening = yield* Effect.forkChild(open(store))
      yield* TestClock.adjust("2 seconds")
      const { lease } = yield* Fiber.join(opening)
      assert.strictEqual(yield* lease.remainingMs, 7000)
    }))

  it.effect("is lost at once if the cluster has ended it", () =>
    Effect.gen(function*() {
      let ttlMs = 10_000
      const { store } = fakeStore(() => Effect.succeed(ttlMs))
      const { lease } = yield* open(store)
      ttlMs = 0
      yield* TestClock.adjust("4 seconds")
      const error = yield* Effect.flip(lease.lost)
      assert.deepStrictEqual([error._tag, error.reason, yield* lease.remainingMs], ["LeaseLost", "Ended", 0])
    }))

  it.effect("is renewed at once when the wall clock was set, because its machine may have been paused", () =>
    Effect.gen(function*() {
      let ttlMs = 60_000
      const process = new Process({ scheduler: yield* Scheduler.Scheduler, clock: yield* Clock.Clock })
      const { store } = fakeStore(() => Effect.succeed(ttlMs))
      const { lease } = yield* Effect.provideService(open(store), Clock.Clock, process.clock)
      yield* TestClock.adjust("2 seconds")
      process.setWallClock(3_600_000)
      yield* TestClock.adjust("2 seconds")
      assert.isAbove(yield* lease.remainingMs, 52_000)
      ttlMs = 0
      process.setWallClock(-3_600_000)
      yield* TestClock.adjust("2 seconds")
      assert.strictEqual((yield* Effect.flip(lease.lost)).reason, "Ended")
    }))

  it.effect("needs no request and no timer while it rests, so that its program can end, and goes on afterwards", () =>
    Effect.gen(function*() {
      let timers = 0
      const clock = yield* Clock.Clock
      const sleep: typeof clock.sleep = (duration) =>
        Effect.suspend(() => {
          timers++
          return Effect.ensuring(clock.sleep(duration), Effect.sync(() => timers--))
        })
      const { asked, store } = fakeStore()
      const { lease } = yield* Effect.provideService(open(store), Clock.Clock, { ...clock, sleep })
      yield* TestClock.adjust("5 seconds")
      assert.strictEqual(timers, 1)
      assert.isTrue(Lease.setResting(lease, true))
      yield* TestClock.adjust(0)
      const { length } = asked
      assert.strictEqual(timers, 0)
      yield* TestClock.adjust("3 seconds")
      assert.lengthOf(asked, length)
      Lease.setResting(lease, false)
      yield* TestClock.adjust(0)
      yield* TestClock.adjust("1 minute")
      assert.isAbove(yield* lease.remainingMs, 5000)
    }))

  it.effect("refuses an invalid time to live before it asks the store", () =>
    Effect.gen(function*() {
      const { asked, store } = fakeStore()
      for (const ttl of [0, -5, "soon", undefined, Number.NaN, "Infinity"]) {
        const error = yield* Effect.flip(Effect.scoped(Lease.scoped(store)({ ttl: ttl as number })))
        assert.deepInclude(error, { _tag: "Malformed" }, String(ttl))
      }
      assert.deepStrictEqual(asked, [])
    }))
})

describe("the leases of one client", () => {
  /** A store that grants the leases 1, 2, 3, … and answers renewals after 50 ms. */
  const storeOf = (ttlMsOf: (lease: number) => number) => {
    let granted = 0
    const renewals: Array<ReadonlyArray<number>> = []
    const store = {
      write: (command: StoreCommand) =>
        Effect.sync(() =>
          command._tag === "GrantLease"
            ? { _tag: "Granted", revision: 0, lease: ++granted, ttlMs: command.ttlMs, grantRevision: granted }
            : { _tag: "Revoked", revision: 0, deleted: 0 }
        ),
      read: (query: StoreQuery) =>
        Effect.suspend(() => {
          const leases = query._tag === "KeepAlive" ? query.leases : []
          renewals.push(leases)
          const renewed = leases.map((lease) => ({ lease, ttlMs: ttlMsOf(lease) }))
          return Effect.delay(Effect.succeed({ _tag: "KeptAlive", leases: renewed, driftPercent: 10 }), 50)
        })
    }
    return { renewals, open: Lease.scoped(store as unknown as StoreAccess) }
  }

  it.effect("are renewed together, although they were granted at different times", () =>
    Effect.gen(function*() {
      const { open, renewals } = storeOf(() => 9000)
      for (let i = 0; i < 1000; i++) {
        yield* Effect.forkScoped(open({ ttl: 9000 }))
        if (i % 10 === 0) yield* TestClock.adjust(50)
      }
      renewals.length = 0
      yield* TestClock.adjust("1 minute")
      const counts = new Map<number, number>()
      for (const lease of renewals.flat()) counts.set(lease, (counts.get(lease) ?? 0) + 1)
      assert.strictEqual(counts.size, 1000)
      assert.isAtLeast(Math.min(...counts.values()), 18)
      assert.isAtMost(renewals.length, 40)
    }))

  it.effect("are lost one by one, and the others go on", () =>
    Effect.gen(function*() {
      const ended = new Set<number>()
      const { open, renewals } = storeOf((lease) => ended.has(lease) ? 0 : lease === 1 ? 300 : 9000)
      const opening = yield* Effect.forkChild(
        Effect.all([open({ ttl: 300 }), open({ ttl: 9000 }), open({ ttl: 9000 })])
      )
      yield* TestClock.adjust(150)
      const [short, second, third] = yield* Fiber.join(opening)
      yield* TestClock.adjust("1 minute")
      assert.isAbove(yield* short.remainingMs, 100)
      ended.add(2)
      yield* TestClock.adjust("4 seconds")
      assert.strictEqual((yield* Effect.flip(second.lost)).reason, "Ended")
      yield* TestClock.adjust("1 minute")
      assert.isAbove(yield* short.remainingMs, 100)
      assert.isAbove(yield* third.remainingMs, 4000)
      assert.notInclude(renewals.slice(-50).flat(), 2)
    }))

  it.effect("need no renewals once they are released, and are renewed again later", () =>
    Effect.gen(function*() {
      const { open, renewals } = storeOf(() => 900)
      for (const lease of [1, 2]) {
        const scope = yield* Scope.make()
        yield* Effect.forkChild(Scope.provide(open({ ttl: 900 }), scope))
        yield* TestClock.adjust("1 second")
        assert.deepStrictEqual(renewals.at(-1), [lease])
        yield* Scope.close(scope, Exit.void)
        const { length } = renewals
        yield* TestClock.adjust("1 minute")
        assert.lengthOf(renewals, length)
      }
    }))
})
