/**
 * Locks that programs lose or give up: partitions, pauses, abandoned attempts and deleted keys.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import * as Lock from "../../../src/features/coordination/Lock.ts"
import * as KeyValueStore from "../../../src/features/KeyValueStore.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import { OutcomeUnknown } from "../../../src/services/errors/RaftErrors.ts"
import * as RaftClient from "../../../src/services/RaftClient.ts"
import { Unauthorized } from "../../../src/services/RaftClient.ts"
import { connect } from "../../../src/testing/cluster/Connection.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { as, cuttable, outcomeOf, started, startProcess } from "./programs.ts"

const { whileTimePasses } = TestCluster

/** Forks a program that holds the lock `report` and notes what happens on one clock. */
const holder = (name: string, store: Parameters<typeof as>[0], events: Array<readonly [string, number]>) => {
  const note = (event: string) => Effect.map(Clock.currentTimeMillis, (ms) => events.push([`${name} ${event}`, ms]))
  const work = Effect.onExit(Effect.andThen(note("begins"), Effect.never), () => note("ends"))
  return Effect.forkChild(as(store)(Lock.withLock("report", () => work)))
}

const reasonOf = (exit: Exit.Exit<unknown, unknown>): unknown => {
  const error = Exit.isFailure(exit) ? Cause.squash(exit.cause) : exit
  return error instanceof Lock.LockLost ? error.reason : error
}

describe("a lock that is lost", () => {
  it.effect("has stopped the work of a partitioned holder before the next one begins", () =>
    Effect.gen(function*() {
      const { cluster, program } = yield* started
      const events: Array<readonly [string, number]> = []
      const { network, store } = cuttable(cluster.client)
      const first = yield* holder("a", store, events)
      yield* TestClock.adjust("1 second")
      yield* holder("b", program(), events)
      yield* TestClock.adjust("15 seconds")
      assert.deepStrictEqual(events.map(([event]) => event), ["a begins"])
      network.isCut = true
      yield* TestClock.adjust("20 seconds")
      assert.deepStrictEqual(events.map(([event]) => event), ["a begins", "a ends", "b begins"])
      const [, ends = 0, begins = 0] = events.map(([, ms]) => ms)
      assert.isAbove(begins - ends, 1000)
      assert.strictEqual(reasonOf(yield* Fiber.await(first)), "NotRenewed")
    }))

  it.effect("interrupts the work of a holder whose client is closed, before the next one begins", () =>
    Effect.gen(function*() {
      const { cluster, program } = yield* started
      const scope = yield* Scope.make()
      const events: Array<readonly [string, number]> = []
      const client = yield* Scope.provide(RaftClient.make({ endpoints: cluster.ids }, connect(cluster)), scope)
      const store = KeyValueClient.make(client)
      // With many locks, the holder polls their keys, and a closed client interrupts each read.
      for (let i = 0; i < 20; i++) yield* Effect.forkChild(as(store)(Lock.withLock(`${i}`, () => Effect.never)))
      const first = yield* holder("a", store, events)
      yield* TestClock.adjust("1 second")
      yield* Effect.andThen(Scope.close(scope, Exit.void), holder("b", program(), events))
      yield* TestClock.adjust("20 seconds")
      assert.deepStrictEqual(events.map(([event]) => event), ["a begins", "a ends", "b begins"])
      assert.strictEqual(reasonOf(yield* Fiber.await(first)), "NotRenewed")
    }))

  it.effect("says so if no server accepts the holder any more", () =>
    Effect.gen(function*() {
      const { cluster } = yield* started
      const { network, store } = cuttable(cluster.client, Effect.fail(new Unauthorized({ attempts: [] })))
      const holding = yield* holder("a", store, [])
      yield* TestClock.adjust("1 second")
      network.isCut = true
      yield* TestClock.adjust("20 seconds")
      const exit = yield* Fiber.await(holding)
      const error = Exit.isFailure(exit) ? Cause.squash(exit.cause) : exit
      assert.match(String(error), /"report" is no longer held, because no server accepts this client any more/)
    }))

  it.effect("is not released before interrupted work has ended", () =>
    Effect.gen(function*() {
      const { program } = yield* started
      const events: Array<string> = []
      const note = (event: string) => Effect.sync(() => events.push(event))
      const work = Effect.onExit(Effect.never, () => Effect.andThen(Effect.sleep("3 seconds"), note("ends")))
      const working = yield* Effect.forkChild(as(program())(Lock.withLock("report", () => work)))
      yield* TestClock.adjust("1 second")
      const next = yield* Effect.forkChild(as(program())(Lock.withLock("report", () => note("next"))))
      yield* TestClock.adjust("1 second")
      yield* whileTimePasses(Fiber.interrupt(working))
      yield* whileTimePasses(Fiber.join(next))
      assert.deepStrictEqual(events, ["ends", "next"])
    }))

  it.effect("waits for the end of interrupted work before it is released", () =>
    Effect.gen(function*() {
      const { program } = yield* started
      const store = program()
      let hasEnded = false
      const ending = Effect.andThen(Effect.sleep("3 seconds"), Effect.sync(() => hasEnded = true))
      const work = Effect.onExit(Effect.never, () => ending)
      const working = yield* Effect.forkChild(as(store)(Lock.withLock("report", () => work)))
      yield* TestClock.adjust("2 seconds")
      const { holders: [held] } = yield* whileTimePasses(as(store)(Lock.list("report")))
      yield* whileTimePasses(store.delete(held?.key ?? ""))
      yield* TestClock.adjust("2 seconds")
      assert.deepStrictEqual([hasEnded, working.pollUnsafe()], [false, undefined])
      assert.strictEqual(reasonOf(yield* whileTimePasses(Fiber.await(working))), "Deleted")
      assert.isTrue(hasEnded)
    }))

  it.effect("interrupts the work soon after its key was deleted or its lease revoked", () =>
    Effect.gen(function*() {
      const { program } = yield* started
      const store = program()
      for (
        const end of [(key: string) => store.delete(key), (_: string, lease: number) => store.leases.revoke(lease)]
      ) {
        const working = yield* holder("a", program(), [])
        yield* TestClock.adjust("2 seconds")
        const { holders: [held] } = yield* whileTimePasses(as(store)(Lock.list("report")))
        yield* whileTimePasses<unknown, unknown, never>(end(held?.key ?? "", held?.lease ?? 0))
        yield* TestClock.adjust("100 millis")
        assert.strictEqual(reasonOf(yield* whileTimePasses(Fiber.await(working))), "Deleted")
      }
    }))
})

describe("an abandoned attempt", () => {
  it.effect("does not end the other locks of its program if the store is full", () =>
    Effect.gen(function*() {
      const stateMachine = KeyValueStore.layerWithLimits({ storeBytesMax: 1 << 20 })
      const cluster = yield* TestCluster.make({ size: 1, stateMachine, seed: 1 })
      yield* TestClock.adjust("2 seconds")
      const store = KeyValueClient.make(cluster.client)
      const working = yield* Effect.forkChild(as(store)(Lock.withLock("other", () => Effect.never)))
      yield* TestClock.adjust("1 second")
      for (const bytes of [1 << 16, 1 << 12, 1]) {
        const area = (i: number) => i % 2 === 0 ? "locks" : "abandoned"
        const fill = (i: number) => Effect.exit(store.put(`_titan/${area(i)}/${bytes}-${i}`, "x".repeat(bytes)))
        for (let i = 0; (yield* whileTimePasses(fill(i)))._tag === "Success";) i++
      }
      const error = yield* whileTimePasses(Effect.flip(as(store)(Lock.withLock("report", () => Effect.void))))
      assert.strictEqual(error._tag, "DiskFull")
      yield* TestClock.adjust("20 seconds")
      assert.strictEqual(working.pollUnsafe(), undefined)
    }))

  it.effect("needs no room in the store for longer than its request could be late", () =>
    Effect.gen(function*() {
      // One server simulates long times faster.
      const cluster = yield* TestCluster.make({ size: 1, stateMachine: KeyValueStore.layer, seed: 1 })
      yield* TestClock.adjust("2 seconds")
      // Answers take time, so each attempt is interrupted before its answer.
      const store = KeyValueClient.make({
        ...cluster.client,
        propose: (command) => Effect.tap(cluster.client.propose(command), () => Effect.sleep(100))
      })
      yield* Effect.forkChild(as(store)(Lock.withLock("other", () => Effect.never)))
      yield* TestClock.adjust("1 second")
      const counts: Array<number> = []
      for (const pause of [0, 0, 0, "11 minutes"] as const) {
        yield* TestClock.adjust(pause)
        const attempt = yield* Effect.forkChild(as(store)(Lock.withLock("report", () => Effect.never)))
        yield* TestClock.adjust(0)
        yield* whileTimePasses(Fiber.interrupt(attempt))
        counts.push((yield* whileTimePasses(store.range("_titan/abandoned/"))).count)
      }
      assert.deepStrictEqual(counts, [1, 2, 3, 1])
    }), { tags: "slow", timeout: 60_000 })

  it.effect("leaves no key if one of its requests arrives at the end", () =>
    Effect.gen(function*() {
      const { cluster, program } = yield* started
      let isLate = false
      const store = KeyValueClient.make({
        ...cluster.client,
        propose: (command) => {
          if (!isLate) return cluster.client.propose(command)
          isLate = false
          const later = Effect.forkDetach(Effect.delay(cluster.client.propose(command), "5 seconds"))
          return Effect.andThen(later, Effect.fail(new OutcomeUnknown()))
        }
      })
      // Keeps the lease of this client alive.
      yield* Effect.forkChild(as(store)(Lock.withLock("other", () => Effect.never)))
      yield* TestClock.adjust("1 second")
      isLate = true
      yield* whileTimePasses(as(store)(Lock.withLock("report", () => Effect.void)))
      yield* TestClock.adjust("10 seconds")
      assert.deepStrictEqual((yield* whileTimePasses(as(program())(Lock.list("report")))).holders, [])
    }))

  it.effect("does not block others, although its program goes on", () =>
    Effect.gen(function*() {
      const { cluster, program } = yield* started
      const slow = program()
      // Keeps the lease of this client alive.
      yield* Effect.forkChild(as(slow)(Lock.withLock("other", () => Effect.never)))
      yield* TestClock.adjust("1 second")
      for (let ms = 0; ms < 40; ms += 3) {
        const attempt = yield* Effect.forkChild(as(slow)(Lock.withLock("report", () => Effect.never)))
        yield* TestClock.adjust(ms)
        yield* whileTimePasses(Fiber.interrupt(attempt))
        const next = yield* whileTimePasses(as(program())(Lock.withLock("report", () => Effect.succeed(ms))))
        assert.strictEqual(next, ms)
      }
      yield* cluster.crash((yield* cluster.leader) ?? "")
      const attempt = yield* Effect.forkChild(as(slow)(Lock.withLock("report", () => Effect.never)))
      yield* TestClock.adjust(100)
      yield* whileTimePasses(Fiber.interrupt(attempt))
      assert.strictEqual(yield* whileTimePasses(as(program())(Lock.withLock("report", () => Effect.succeed(1)))), 1)
    }))

  it.effect("does not block others if its request arrives late", () =>
    Effect.gen(function*() {
      const { cluster, program } = yield* started
      let isSlow = false
      const { propose } = cluster.client
      const late = (command: Uint8Array) =>
        Effect.andThen(Effect.forkDetach(Effect.delay(propose(command), "3 seconds")), Effect.never)
      const store = KeyValueClient.make({
        ...cluster.client,
        propose: (command) => Effect.suspend(() => isSlow ? late(command) : propose(command))
      })
      // Keeps the lease of this client alive.
      yield* Effect.forkChild(as(store)(Lock.withLock("other", () => Effect.never)))
      yield* TestClock.adjust("1 second")
      isSlow = true
      const attempt = yield* Effect.forkChild(as(store)(Lock.withLock("report", () => Effect.never)))
      yield* TestClock.adjust("1 second")
      isSlow = false
      yield* whileTimePasses(Fiber.interrupt(attempt))
      yield* TestClock.adjust("5 seconds")
      const next = as(program())(Lock.tryLock("report", () => Effect.succeed("free")))
      assert.deepStrictEqual(yield* whileTimePasses(next), Option.some("free"))
    }))

  it.effect("leaves the queue when its time limit has passed", () =>
    Effect.gen(function*() {
      const { program } = yield* started
      const holding = program()
      const waiting = program()
      const first = yield* Effect.forkChild(as(holding)(Lock.withLock("report", () => Effect.never)))
      yield* TestClock.adjust("1 second")
      const late = as(waiting)(Lock.withLock("report", () => Effect.void, { wait: "3 seconds", label: "late" }))
      const attempt = yield* Effect.forkChild(Effect.flip(late))
      yield* TestClock.adjust("2 seconds")
      const during = yield* whileTimePasses(as(waiting)(Lock.list("report")))
      assert.deepStrictEqual(during.waiters.map(({ label }) => label), ["late"])
      let isNextHolding = false
      const next = Lock.withLock("report", () => Effect.sync(() => isNextHolding = true))
      const behind = yield* Effect.forkChild(as(program())(next))
      yield* TestClock.adjust("1100 millis")
      assert.strictEqual((yield* Fiber.join(attempt))._tag, "LockTimeout")
      assert.deepStrictEqual(
        yield* whileTimePasses(as(waiting)(Lock.tryLock("report", () => Effect.void))),
        Option.none()
      )
      const after = yield* whileTimePasses(as(waiting)(Lock.list("report")))
      assert.deepStrictEqual([after.holders.length, after.waiters.length], [1, 1])
      yield* TestClock.adjust("2 seconds")
      assert.isFalse(isNextHolding)
      yield* whileTimePasses(Fiber.interrupt(behind))
      yield* whileTimePasses(Fiber.interrupt(first))
    }))
})

describe("an outage", () => {
  it.effect("does not prolong a wait that has a limit", () =>
    Effect.gen(function*() {
      const { cluster, program } = yield* started
      let isSilent = false
      const whileTalking = <A, E>(request: Effect.Effect<A, E>) =>
        Effect.suspend(() => isSilent ? Effect.interruptible(Effect.never) : request)
      const store = KeyValueClient.make({
        ...cluster.client,
        propose: (command) => whileTalking(cluster.client.propose(command)),
        read: (query, options) => whileTalking(cluster.client.read(query, options))
      })
      yield* Effect.forkChild(as(program())(Lock.withLock("report", () => Effect.never)))
      yield* TestClock.adjust("1 second")
      for (const silentMs of [0, 10, 1000]) {
        isSilent = false
        // If it waits too long, the end of the test must not wait, too.
        const waiting = yield* Effect.forkDetach(
          Effect.flip(as(store)(Lock.withLock("report", () => Effect.void, { wait: "2 seconds", ttl: "1 minute" })))
        )
        yield* TestClock.adjust(silentMs)
        isSilent = true
        yield* TestClock.adjust(6000)
        assert.strictEqual(waiting.pollUnsafe()?._tag, "Success", String(silentMs))
        assert.strictEqual((yield* Fiber.join(waiting))._tag, "NoLeader")
      }
    }))

  it.effect("keeps no place for a program that has given up during it", () =>
    Effect.gen(function*() {
      const { cluster, program } = yield* started
      const { network, store } = cuttable(cluster.client)
      const holder = yield* Effect.forkChild(as(program())(Lock.withLock("report", () => Effect.never)))
      yield* TestClock.adjust("1 second")
      const waiting = yield* Effect.forkChild(
        Effect.flip(as(store)(Lock.withLock("report", () => Effect.void, { wait: "3 seconds", ttl: "10 minutes" })))
      )
      yield* TestClock.adjust("1 second")
      network.isCut = true
      yield* TestClock.adjust("1 minute")
      yield* Fiber.join(waiting)
      network.isCut = false
      yield* TestClock.adjust("10 seconds")
      assert.deepStrictEqual((yield* whileTimePasses(as(program())(Lock.list("report")))).waiters, [])
      yield* whileTimePasses(Fiber.interrupt(holder))
    }))
})

describe("holders with clocks of their own", () => {
  it.effect(
    "have stopped before the next one begins, if their clocks differ by the drift limit",
    () =>
      Effect.gen(function*() {
        const { cluster, program } = yield* started
        for (const rate of [0.91, 1, 1.1]) {
          const events: Array<readonly [string, number]> = []
          const { network, store } = cuttable(cluster.client)
          const outer = yield* Clock.Clock
          const { run } = yield* startProcess(rate)
          const note = (event: string) => Effect.sync(() => events.push([event, outer.currentTimeMillisUnsafe()]))
          const slowToEnd = Effect.never.pipe(
            Effect.onExit(() => Effect.andThen(Effect.sleep("1800 millis"), note("ends")))
          )
          yield* run(as(store)(Lock.withLock("report", () => Effect.andThen(note("begins"), slowToEnd))))
          yield* TestClock.adjust("5 seconds")
          network.isCut = true
          yield* whileTimePasses(as(program())(Lock.withLock("report", () => note("next"))))
          assert.deepStrictEqual(events.map(([event]) => event), ["begins", "ends", "next"], String(rate))
          yield* TestClock.adjust("5 seconds")
        }
      }),
    { tags: "slow" }
  )

  it.effect("are interrupted as soon as they go on after a pause, and can't write any more", () =>
    Effect.gen(function*() {
      const { program } = yield* started
      const { process, run } = yield* startProcess()
      const store = program()
      let lock: Lock.Held | undefined
      const working = yield* run(
        as(store)(Lock.withLock("report", (held) => {
          lock = held
          return Effect.never
        }))
      )
      yield* TestClock.adjust("1 second")
      process.pause()
      const token = yield* whileTimePasses(as(program())(Lock.withLock("report", (next) => Effect.succeed(next.token))))
      assert.isAbove(token, lock?.token ?? Infinity)
      assert.isUndefined(working.pollUnsafe())
      process.resume()
      yield* TestClock.adjust("1100 millis")
      assert.include(["NotRenewed", "Deleted"], reasonOf(yield* whileTimePasses(Fiber.await(working))))
      const late = lock?.store.put("result", "late") ?? Effect.void
      assert.strictEqual(yield* whileTimePasses(outcomeOf(late)), "LockLost")
    }))

  it.effect("go on when somebody sets the wall clock of their machine", () =>
    Effect.gen(function*() {
      const { program } = yield* started
      const { process, run } = yield* startProcess()
      const working = yield* run(
        as(program())(Lock.withLock("report", () => Effect.as(Effect.sleep("1 minute"), "done")))
      )
      for (const byMs of [3_600_000, -7_200_000, 30_000]) {
        yield* TestClock.adjust("10 seconds")
        process.setWallClock(byMs)
      }
      assert.strictEqual(yield* whileTimePasses(Fiber.join(working)), "done")
    }))

  it.effect("fail with LockLost if their work has blocked the process for longer than the lock lasts", () =>
    Effect.gen(function*() {
      const { program } = yield* started
      const { process, run } = yield* startProcess()
      const blocking = Effect.sync(() => process.jump(60_000))
      const working = yield* run(as(program())(Lock.withLock("report", () => blocking)))
      assert.strictEqual(reasonOf(yield* whileTimePasses(Fiber.await(working))), "NotRenewed")
    }))
})
