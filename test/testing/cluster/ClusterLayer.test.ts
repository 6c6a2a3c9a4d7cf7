import { assert, describe, it, layer } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import { readFile } from "node:fs"
import * as Lock from "../../../src/features/coordination/Lock.ts"
import * as CronJob from "../../../src/features/cron/CronJob.ts"
import * as JobQueue from "../../../src/features/queue/JobQueue.ts"
import * as Database from "../../../src/features/sql/Database.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import * as RaftClient from "../../../src/services/RaftClient.ts"
import * as StateMachine from "../../../src/services/StateMachine.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"

const dayMs = 86_400_000

const inCluster = (options?: TestCluster.LayerOptions) => Effect.provide(TestCluster.layer(options))

/** Waits for a turn of Node's event loop, as real input and output do. */
const realWork = Effect.promise(() => new Promise((resolve) => setTimeout(resolve, 1)))

/** Uses no promise, like Effect's `FileSystem`. */
const readsFile = Effect.callback<void>((resume) => readFile(import.meta.filename, () => resume(Effect.void)))

const defectOf = (exit: Exit.Exit<unknown, unknown>) => Exit.isFailure(exit) ? Cause.pretty(exit.cause) : "no defect"

describe("TestCluster.layer", () => {
  it.effect(
    "runs a month with a worker, a held lock and a nightly job in a few thousand messages",
    () =>
      Effect.gen(function*() {
        const cluster = yield* TestCluster.TestCluster
        const queue = yield* JobQueue.make({ name: "reminders", payload: Schema.String })
        const sent: Array<string> = []
        const nights: Array<number> = []
        yield* Effect.forkChild(queue.work((to) => Effect.sync(() => void sent.push(to))))
        const holding = yield* Effect.forkChild(Lock.withLock("report", () => Effect.never))
        const night = Effect.map(Clock.currentTimeMillis, (nowMs) => void nights.push(Math.floor(nowMs / 1000)))
        yield* Effect.forkChild(CronJob.run("nightly", "0 3 * * *", () => night))
        yield* queue.add("ada", { delay: "30 days" })

        yield* cluster.crash(yield* cluster.awaitLeader)
        yield* TestClock.adjust(30 * dayMs - 1000)
        assert.deepStrictEqual(sent, [])
        yield* TestClock.adjust(1000)

        assert.deepStrictEqual(sent, ["ada"])
        assert.deepStrictEqual(nights, Array.from({ length: 30 }, (_, day) => day * 86_400 + 3 * 3600))
        assert.isUndefined(holding.pollUnsafe())
        assert.isBelow(cluster.network.delivered(), 2000)
      }).pipe(inCluster()),
    { tags: "slow" }
  )

  it.effect("runs a job after exactly its delay, wherever the first election ends", () =>
    Effect.forEach([1, 2, 3, 4, 5, 6], (seed) =>
      Effect.gen(function*() {
        const cluster = yield* TestCluster.TestCluster
        const queue = yield* JobQueue.make({ name: "q", payload: Schema.Int })
        const done: Array<number> = []
        yield* Effect.forkChild(queue.work((n) => Effect.sync(() => void done.push(n))))
        yield* Effect.sleep(25 * seed)
        yield* queue.add(seed, { delay: "1 hour" })
        yield* cluster.crash(yield* cluster.awaitLeader)
        yield* TestClock.adjust("1 hour")
        assert.deepStrictEqual(done, [seed])
      }).pipe(inCluster({ seed }))))

  it.effect("fires the timers of the last millisecond of adjust, and none of the next", () =>
    Effect.gen(function*() {
      const fired: Array<number> = []
      for (const ms of [10.9, 11]) yield* Effect.forkChild(Effect.delay(Effect.sync(() => fired.push(ms)), ms))
      yield* TestClock.adjust(10)
      assert.deepStrictEqual([fired, yield* Clock.currentTimeMillis], [[10.9], 10])
    }).pipe(inCluster()))

  it.effect("lets a call return that waits for retries and for the sleeps of a worker", () =>
    Effect.gen(function*() {
      const queue = yield* JobQueue.make({ name: "q", payload: Schema.Int, result: Schema.Int, backoff: "5 seconds" })
      let attempts = 0
      yield* Effect.forkScoped(
        queue.work((n) =>
          Effect.delay(Effect.suspend(() => ++attempts < 3 ? Effect.fail("busy") : Effect.succeed(2 * n)), 1000)
        )
      )
      assert.strictEqual(yield* queue.run(21, { attempts: 3 }), 42)
      assert.strictEqual(Math.floor((yield* Clock.currentTimeMillis) / 1000), 13)
    }).pipe(inCluster()))

  it.effect("lets the test sleep for more than a minute in several steps", () =>
    Effect.gen(function*() {
      for (let i = 0; i < 3; i++) yield* Effect.sleep("50 seconds")
      assert.strictEqual(yield* Clock.currentTimeMillis, 150_000)
    }).pipe(inCluster()))

  it.effect("stops the clock while the test waits for a promise, or for the live clock", () =>
    Effect.gen(function*() {
      yield* (yield* TestCluster.TestCluster).awaitLeader
      const before = yield* Clock.currentTimeMillis
      yield* Effect.timeout(realWork, "1 second")
      yield* TestClock.withLive(Effect.sleep(1))
      assert.strictEqual(yield* Clock.currentTimeMillis, before)
    }).pipe(inCluster()))

  it.effect("adjusts the clock beside a fiber that waits for the live one", () =>
    Effect.gen(function*() {
      yield* Effect.forkChild(TestClock.withLive(Effect.never), { startImmediately: true })
      yield* TestClock.adjust("1 day")
      assert.strictEqual(yield* Clock.currentTimeMillis, dayMs)
    }).pipe(inCluster()))

  it.effect("finishes the real work of a job during adjust", () =>
    Effect.gen(function*() {
      const queue = yield* JobQueue.make({ name: "q", payload: Schema.Int })
      const days: Array<number> = []
      const note = Effect.map(Clock.currentTimeMillis, (nowMs) => void days.push(Math.floor(nowMs / dayMs)))
      yield* Effect.forkChild(queue.work(() => Effect.all([realWork, readsFile, note])))
      yield* queue.add(1, { delay: "2 days" })
      yield* TestClock.adjust("9 days")
      assert.deepStrictEqual(days, [2])
    }).pipe(inCluster()))

  it.effect("lets time pass for a promise that calls the cluster", () =>
    Effect.gen(function*() {
      const store = yield* KeyValueClient.KeyValueClient
      const run = Effect.runPromiseWith(yield* Effect.context<never>())
      yield* Effect.promise(async () => {
        await Promise.resolve()
        await run(store.put("a", "1"))
      })
      assert.isTrue(Option.isSome(yield* store.get("a")))
    }).pipe(inCluster()))

  it.effect("lets only a minute pass by itself", () =>
    Effect.gen(function*() {
      const sleeping = yield* Effect.forkChild(Effect.sleep("61 seconds"))
      const shorter = yield* Effect.forkChild(Effect.sleep("59 seconds"))
      // The clock can't see this wait, and goes as far as it may.
      yield* Effect.callback((resume) => void shorter.addObserver(() => setImmediate(resume, Effect.void)))
      assert.isUndefined(sleeping.pollUnsafe())
      yield* Fiber.interrupt(sleeping)
    }).pipe(inCluster()))

  it.effect("starts at startTime, which SQL reads as the present, too", () =>
    Effect.gen(function*() {
      const shop = Database.make(yield* RaftClient.RaftClient, "shop")
      yield* TestClock.adjust("30 days")
      assert.deepStrictEqual(yield* shop.all("select date('now') as today"), [{ today: "2030-01-31" }])
    }).pipe(inCluster({ startTime: "2030-01-01T09:00Z", databases: { shop: {} } })))

  it.effect("starts at the time of the test's clock", () =>
    Effect.gen(function*() {
      yield* TestClock.setTime(5 * dayMs)
      assert.strictEqual(yield* inCluster()(Clock.currentTimeMillis), 5 * dayMs)
    }))

  it.live("needs no TestClock around it", () =>
    Effect.gen(function*() {
      yield* TestClock.adjust("1 day")
      assert.strictEqual(yield* Clock.currentTimeMillis, dayMs)
    }).pipe(inCluster()))

  it.effect("fails a test that moves another clock", () =>
    Effect.gen(function*() {
      const hidden = Layer.provide(Layer.effectDiscard(Effect.void), TestCluster.layer())
      const exit = yield* Effect.exit(Effect.provide(TestClock.adjust("1 day"), hidden))
      assert.include(defectOf(exit), "Layer.provideMerge instead of Layer.provide")
    }))

  it.effect("fails a test whose last command differs between the servers", () =>
    Effect.gen(function*() {
      let applied = 0
      const Ticket = StateMachine.reducer({
        command: Schema.Int,
        state: Schema.Int,
        initial: 0,
        apply: () => ++applied
      })
      const test = Effect.flatMap(RaftClient.RaftClient, (client) => Ticket.on(client).propose(1))
      assert.include(defectOf(yield* Effect.exit(inCluster({ stateMachine: Ticket.layer })(test))), "Violation")
    }))

  it.effect("refuses bad options", () =>
    Effect.gen(function*() {
      const refusal = (options: object) => Effect.map(Effect.exit(inCluster(options)(Effect.void)), defectOf)
      assert.include(yield* refusal({ startTime: "tomorrow" }), "startTime must be a date")
      assert.include(yield* refusal({ sead: 1 }), "sead")
      assert.include(yield* refusal({ seed: NaN }), "seed")
      assert.include(yield* refusal({ size: 2.5 }), "size: must be 1 or more servers")
      assert.include(yield* refusal({ databases: [{}] }), "databases must be an object")
      const crash = Effect.flatMap(TestCluster.TestCluster, (cluster) => cluster.crash("node1"))
      assert.include(defectOf(yield* Effect.exit(inCluster()(crash))), "the cluster has no node node1")
    }))

  it.effect("ends the wait for a leader that can't be elected", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      yield* Effect.forEach(["n1", "n2"], (id) => cluster.crash(id))
      assert.include(defectOf(yield* Effect.exit(cluster.awaitLeader)), "no leader after a minute")
    }).pipe(inCluster()), { tags: "slow" })
})

layer(TestCluster.layer())("a cluster for several tests", (it) => {
  it.effect("keeps a value", () => Effect.flatMap(KeyValueClient.KeyValueClient, (store) => store.put("a", "1")))

  it.effect("for the next test", () =>
    Effect.gen(function*() {
      yield* TestClock.adjust("1 day")
      assert.isTrue(Option.isSome(yield* (yield* KeyValueClient.KeyValueClient).get("a")))
    }))
})
