/**
 * Locks of several programs on a cluster in simulated time.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Barrier from "../../../src/features/coordination/Barrier.ts"
import * as Election from "../../../src/features/coordination/Election.ts"
import * as Lock from "../../../src/features/coordination/Lock.ts"
import * as Semaphore from "../../../src/features/coordination/Semaphore.ts"
import * as Txn from "../../../src/layers/kv/client/Txn.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { as, outcomeOf, started, startServers } from "./programs.ts"

const { whileTimePasses } = TestCluster

describe("a lock", () => {
  it.effect("has one holder at a time, in the order of arrival, with rising tokens", () =>
    Effect.gen(function*() {
      const { program } = yield* started
      const order: Array<number> = []
      const tokens: Array<number> = []
      let holders = 0
      const work = (i: number) =>
        Lock.withLock("report", ({ token }) =>
          Effect.gen(function*() {
            assert.strictEqual(++holders, 1)
            order.push(i)
            tokens.push(token)
            // The others queue up behind the first one.
            yield* Effect.sleep(i === 0 ? "4 seconds" : "20 millis")
            holders--
          }))
      const fibers: Array<Fiber.Fiber<unknown, unknown>> = []
      const programs = [program(), program(), program()]
      for (let i = 0; i < 30; i++) {
        fibers.push(yield* Effect.forkChild(as(programs[i % 3] ?? program())(work(i))))
        yield* TestClock.adjust(i < 3 ? 500 : 50)
      }
      yield* whileTimePasses(Effect.forEach(fibers, Fiber.join))
      assert.deepStrictEqual(order, Array.from({ length: 30 }, (_, i) => i))
      assert.deepStrictEqual(tokens, tokens.toSorted((a, b) => a - b))
    }))

  it.effect("returns the result of the work, and is free afterwards", () =>
    Effect.gen(function*() {
      const { program } = yield* started
      const store = program()
      assert.strictEqual(yield* whileTimePasses(as(store)(Lock.withLock("a/b", () => Effect.succeed(7)))), 7)
      const failed = yield* Effect.exit(whileTimePasses(as(store)(Lock.withLock("a/b", () => Effect.fail("no")))))
      assert.deepStrictEqual(failed, Exit.fail("no"))
      const again = yield* whileTimePasses(as(program())(Lock.tryLock("a/b", () => Effect.succeed(8))))
      assert.deepStrictEqual(again, Option.some(8))
      const left = yield* whileTimePasses(store.range("_titan/"))
      assert.deepStrictEqual(left.items, [])
      yield* TestClock.adjust("11 seconds")
      assert.deepStrictEqual(yield* whileTimePasses(store.leases.list), [])
    }))

  it.effect("needs one request to take it and one to release it, if its program takes locks again and again", () =>
    Effect.gen(function*() {
      const { cluster } = yield* started
      let requests = 0
      const counted = <A, E>(request: Effect.Effect<A, E>) =>
        Effect.suspend(() => {
          requests++
          return request
        })
      const store = KeyValueClient.make({
        ...cluster.client,
        propose: (command) => counted(cluster.client.propose(command)),
        read: (query, options) => counted(cluster.client.read(query, options))
      })
      const counts: Array<number> = []
      for (let i = 0; i < 5; i++) {
        requests = 0
        yield* whileTimePasses(as(store)(Lock.withLock(["a", "b"], () => Effect.void)))
        yield* whileTimePasses(as(store)(Lock.withLock(`c${i}`, () => Effect.void)))
        counts.push(requests)
      }
      assert.deepStrictEqual(counts.slice(1), [4, 4, 4, 4])
    }))

  it.effect("lasts as long as its work, however long its program has held none", () =>
    Effect.gen(function*() {
      const { program } = yield* startServers(1)
      const store = program()
      const hold = (seconds: number) => as(store)(Lock.withLock("a", () => Effect.sleep(`${seconds} seconds`)))
      for (let pauseMs = 0; pauseMs <= 12_000; pauseMs += 1500) {
        yield* whileTimePasses(hold(0))
        yield* TestClock.adjust(pauseMs)
        yield* whileTimePasses(hold(15))
      }
    }), { tags: "slow" })
})

describe("an interrupted program with a time to finish", () => {
  const finishWithin = "1 minute"
  const kinds: ReadonlyArray<
    readonly [
      string,
      (work: () => Effect.Effect<unknown>) => Effect.Effect<unknown, unknown, KeyValueClient.KeyValueClient>
    ]
  > = [
    ["a lock", (work) => Lock.withLock("a", work, { finishWithin })],
    ["a lock that was free", (work) => Lock.tryLock("a", work, { finishWithin })],
    ["a leadership", (work) => Election.whileElected("a", work, { finishWithin })],
    ["a permit", (work) => Semaphore.withPermits("a", { permits: 1 }, work, { finishWithin })]
  ]
  it.effect.each(kinds)("finishes its work under %s, which it keeps meanwhile", ([, run]) =>
    Effect.gen(function*() {
      const { program } = yield* started
      const log: Array<string> = []
      const work = (name: string) => () => Effect.andThen(Effect.sleep("30 seconds"), Effect.sync(() => log.push(name)))
      const first = yield* Effect.forkChild(as(program())(run(work("first"))))
      yield* TestClock.adjust("1 second")
      const next = Effect.repeat(Effect.delay(run(work("second")), "1 second"), { until: () => log.length > 1 })
      const second = yield* Effect.forkChild(as(program())(next))
      yield* TestClock.adjust("1 second")
      yield* Effect.forkChild(Fiber.interrupt(first))
      yield* TestClock.adjust("35 seconds")
      const early = [...log]
      yield* whileTimePasses(Fiber.interrupt(second))
      assert.deepStrictEqual([early, log], [["first"], ["first", "second"]])
    }))

  it.effect("does not wait for a lock any more", () =>
    Effect.gen(function*() {
      const { program } = yield* started
      yield* Effect.forkChild(as(program())(Lock.withLock("a", () => Effect.never)))
      yield* TestClock.adjust("1 second")
      const waiting = yield* Effect.forkChild(as(program())(Lock.withLock("a", () => Effect.void, { finishWithin })))
      yield* TestClock.adjust("1 second")
      yield* Effect.forkChild(Fiber.interrupt(waiting))
      yield* TestClock.adjust("1 second")
      assert.isDefined(waiting.pollUnsafe())
    }))
})

describe("a read-write lock", () => {
  it.effect("is shared by readers, but those after a waiting writer wait for it", () =>
    Effect.gen(function*() {
      const { program } = yield* started
      const events: Array<string> = []
      const use = (name: string, kind: typeof Lock.withLock) =>
        Effect.gen(function*() {
          const work = Effect.sync(() => events.push(`+${name}`)).pipe(
            Effect.andThen(Effect.sleep("1 second")),
            Effect.andThen(Effect.sync(() => events.push(`-${name}`)))
          )
          yield* Effect.forkChild(as(program())(kind("files", () => work, { label: name })))
          yield* TestClock.adjust("150 millis")
        })
      yield* use("r1", Lock.withReadLock)
      yield* use("r2", Lock.withReadLock)
      yield* use("w1", Lock.withLock)
      yield* use("r3", Lock.withReadLock)
      yield* use("r4", Lock.withReadLock)
      const { holders, waiters } = yield* whileTimePasses(as(program())(Lock.list("files")))
      assert.deepStrictEqual(holders.map(({ kind, label }) => [kind, label]), [["read", "r1"], ["read", "r2"]])
      assert.deepStrictEqual(waiters.map(({ label }) => label), ["w1", "r3", "r4"])
      yield* TestClock.adjust("5 seconds")
      assert.deepStrictEqual(events, ["+r1", "+r2", "-r1", "-r2", "+w1", "-w1", "+r3", "+r4", "-r3", "-r4"])
    }))
})

describe("a queue for a lock", () => {
  it.effect("wakes one waiter for each release", () =>
    Effect.gen(function*() {
      const { cluster, program } = yield* started
      let woken = 0
      const { subscribe } = cluster.client
      const counting = KeyValueClient.make({
        ...cluster.client,
        subscribe: (request) => {
          // The first message tells that the watch has started.
          let messages = 0
          return Stream.tap(
            subscribe?.(request) ?? Stream.empty,
            () => Effect.sync(() => woken += messages++ === 1 ? 1 : 0)
          )
        }
      })
      const first = yield* Effect.forkChild(
        as(program())(Lock.withLock("hot", () => Effect.never))
      )
      yield* TestClock.adjust("1 second")
      const waiting = Array.from({ length: 20 }, () => as(counting)(Lock.withLock("hot", () => Effect.void)))
      const all = yield* Effect.forkChild(Effect.all(waiting, { concurrency: "unbounded" }))
      yield* TestClock.adjust("2 seconds")
      assert.strictEqual(woken, 0)
      yield* whileTimePasses(Fiber.interrupt(first))
      yield* whileTimePasses(Fiber.join(all))
      assert.strictEqual(woken, 20)
    }))

  it.effect(
    "survives the crash of every server, and a restart of the whole cluster",
    () =>
      Effect.gen(function*() {
        const { cluster, program } = yield* started
        let holders = 0
        let done = 0
        const work = Effect.gen(function*() {
          assert.strictEqual(++holders, 1)
          yield* Effect.sleep("700 millis")
          holders--
          done++
        })
        const waiting = Array.from({ length: 15 }, () => as(program())(Lock.withLock("report", () => work)))
        const all = yield* Effect.forkChild(Effect.all(waiting, { concurrency: "unbounded" }))
        for (const id of [...cluster.ids, ...cluster.ids]) {
          yield* TestClock.adjust(10)
          yield* cluster.crash(id)
          yield* TestClock.adjust("1 second")
          yield* cluster.restart(id)
          yield* TestClock.adjust("500 millis")
        }
        for (const id of cluster.ids) yield* cluster.crash(id)
        yield* TestClock.adjust("1 second")
        for (const id of cluster.ids) yield* cluster.restart(id)
        yield* whileTimePasses(Fiber.join(all))
        assert.strictEqual(done, 15)
      }),
    { tags: "slow" }
  )
})

describe("writes through a lock", () => {
  it.effect("have the same results as other writes, and are refused once the lock is lost", () =>
    Effect.gen(function*() {
      const { program } = yield* started
      const store = program()
      const outcomes = yield* whileTimePasses(
        as(store)(Lock.withLock("report", ({ key, store: fenced }) =>
          Effect.gen(function*() {
            const { revision } = yield* fenced.put("a/1", "one")
            const mismatch = yield* Effect.flip(fenced.put("a/1", "two", { ifRevision: revision - 1 }))
            assert.deepInclude(mismatch, { _tag: "RevisionMismatch", key: "a/1", revision })
            yield* fenced.put("a/1", "two", { ifRevision: revision })
            assert.strictEqual(Option.getOrThrow(yield* fenced.get("a/1")).version, 2)
            assert.isFalse((yield* fenced.delete("a/2")).deleted)
            assert.isTrue((yield* fenced.txn(Txn.if(Txn.isMissing("a/2")).then(Txn.put("a/2", "x")))).succeeded)
            assert.isFalse((yield* fenced.txn(Txn.if(Txn.isMissing("a/2")).then(Txn.put("a/2", "x")))).succeeded)
            assert.strictEqual((yield* fenced.deleteRange("a/")).deleted, 2)
            yield* fenced.schema(Schema.Int).put("number", 1)
            yield* store.delete(key)
            return yield* Effect.all([
              outcomeOf(fenced.put("a/1", "late")),
              outcomeOf(fenced.delete("number")),
              outcomeOf(fenced.deleteRange("number")),
              outcomeOf(fenced.txn(Txn.all(Txn.put("a/1", "late")))),
              outcomeOf(fenced.schema(Schema.Int).put("number", 2))
            ])
          })))
      )
      assert.deepStrictEqual(outcomes, Array.from(outcomes, () => "LockLost"))
      const left = yield* whileTimePasses(store.range(""))
      assert.deepStrictEqual(left.items.map(({ key }) => key), ["number"])
    }))
})

describe("a lock with bad arguments", () => {
  it.effect("is refused before anything is sent", () =>
    Effect.gen(function*() {
      const { program } = yield* started
      const bad: ReadonlyArray<readonly [unknown, unknown]> = [
        ["", {}],
        [undefined, {}],
        ["\ud800", {}],
        ["x".repeat(5000), {}],
        ["a", { ttl: 0 }],
        ["a", { ttl: "soon" }],
        ["a", { ttl: "20 millis" }],
        ["a", { timeout: 0 }],
        ["a", { wait: -1 }],
        ["a", { grace: "9 seconds" }],
        ["a", { label: 7 }],
        ["a", { finishWithin: "soon" }],
        ["a", null]
      ]
      for (const [name, options] of bad) {
        const error = yield* Effect.flip(
          as(program())(Lock.withLock(name as string, () => Effect.void, options as Lock.Options))
        )
        assert.strictEqual(error._tag, "Malformed", JSON.stringify([name, options]).slice(0, 60))
      }
    }))

  it.effect("is refused if an option belongs to another function or is misspelt", () =>
    Effect.gen(function*() {
      const { program } = yield* started
      const calls: ReadonlyArray<Effect.Effect<unknown, unknown, KeyValueClient.KeyValueClient>> = [
        Lock.tryLock("a", () => Effect.void, { wait: 5000 } as Lock.Options),
        Effect.scoped(Lock.acquire("a", { finishWithin: 5000 } as Lock.Options)),
        Barrier.wait("a", 3, { grace: 100 } as Lock.Options),
        Semaphore.withPermits("a", { permits: 3, takes: 2 } as Semaphore.Permits, () => Effect.void),
        Election.whileElected("a", () => Effect.void, { lable: "web1" } as Lock.Options)
      ]
      const errors = yield* Effect.forEach(calls, (call) => Effect.flip(as(program())(call)))
      assert.deepStrictEqual(errors.map((error) => /not applied: (.*?);/.exec(String(error))?.[1]), [
        "tryLock has no option \"wait\"",
        "the lock \"a\" has no option \"finishWithin\"",
        "the barrier \"a\" has no option \"grace\"",
        "the semaphore \"a\" has no option \"takes\"",
        "the election \"a\" has no option \"lable\""
      ])
    }))

  it.effect("has a name of its own, whatever characters it contains", () =>
    Effect.gen(function*() {
      const { program } = yield* started
      const names = ["a", "a/b", "a/", "/a", "a%2Fb", "a//b", "ä ✓"]
      const nested = names.reduce<Effect.Effect<number, Lock.LockError, KeyValueClient.KeyValueClient>>(
        (inner, name) => Effect.map(Lock.withLock(name, () => inner, { wait: 0 }), (count) => count + 1),
        Effect.succeed(0)
      )
      assert.strictEqual(yield* whileTimePasses(as(program())(nested)), names.length)
    }))
})
