/** Schedules that add jobs, with wrong clocks, damaged keys and a full quota. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { Buffer } from "node:buffer"
import { keysOf } from "../../../../../src/features/queue/model/QueueKeys.ts"
import { decodeSchedule } from "../../../../../src/features/queue/model/rules/ScheduleRules.ts"
import { valueBytesMax } from "../../../../../src/layers/kv/model/Limits.ts"
import { whileTimePasses as run } from "../../../../../src/testing/TestCluster.ts"
import { type ClusterOptions, inBackground, startQueuesWith } from "../../QueueProcesses.ts"

const keys = keysOf("jobs")

const everyTenSeconds = "*/10 * * * * *"

const start = Effect.fnUntraced(function*(options: ClusterOptions = {}) {
  const { cluster, queue, store } = yield* startQueuesWith({ size: 1, ...options })
  const jobs = yield* queue()
  const index = Effect.map(run(store.put("mark", "")), ({ revision }) => revision)
  const setClock = (byMs: number) => cluster.processes.forEach((server) => server.setWallClock(byMs))
  return {
    jobs,
    store,
    waitingAfter: (ms: number) =>
      Effect.andThen(TestClock.adjust(ms), Effect.map(run(jobs.counts), ({ waiting }) => waiting)),
    /** Returns the number of entries that the log gets in the next three seconds. */
    newEntries: Effect.map(Effect.all([index, TestClock.adjust(3000), index]), ([from, , to]) => to - from - 1),
    setClock,
    restartWith: Effect.fnUntraced(function*(byMs: number) {
      yield* Effect.forEach(cluster.ids, (id) => cluster.crash(id))
      setClock(byMs)
      yield* Effect.forEach(cluster.ids, (id) => cluster.restart(id))
      yield* TestClock.adjust(3000)
    })
  }
})

describe("a schedule", () => {
  it.effect("adds one job for a clock that jumps a year ahead, and goes on when the clock is right again", () =>
    Effect.gen(function*() {
      const { jobs, setClock, store, waitingAfter } = yield* start()
      yield* run(jobs.schedule("a", everyTenSeconds, "text"))
      setClock(365 * 86_400_000)
      assert.strictEqual(yield* waitingAfter(3000), 1)
      setClock(-365 * 86_400_000)
      assert.deepStrictEqual([yield* waitingAfter(299_000), yield* waitingAfter(15_000)], [1, 2])
      assert.strictEqual((yield* run(store.range(keys.due))).count, 1)
    }))

  it.effect("gets its time back under a new leader, if the last one had a wrong clock", () =>
    Effect.gen(function*() {
      const { jobs, restartWith, setClock, waitingAfter } = yield* start()
      setClock(365 * 86_400_000)
      yield* run(jobs.schedule("a", everyTenSeconds, "text"))
      yield* restartWith(-365 * 86_400_000)
      assert.isAbove(yield* waitingAfter(315_000), 0)
    }))

  it.effect("does not repeat its last time under a new leader whose clock is days behind, or briefly months", () =>
    Effect.gen(function*() {
      const { jobs, restartWith, setClock, waitingAfter } = yield* start()
      yield* run(jobs.schedule("invoice", "0 0 1 * *", "text"))
      yield* restartWith(100 * 86_400_000)
      assert.strictEqual(yield* run(jobs.drain), 1)
      // The clock shows April 11, so 15 days lead back before the last time.
      for (const [days, ms] of [[15, 400_000], [90, 60_000]] as const) {
        yield* Effect.andThen(restartWith(-days * 86_400_000), TestClock.adjust(ms))
        setClock(days * 86_400_000)
        assert.strictEqual(yield* waitingAfter(5000), 0)
      }
    }))

  it.effect.each([["in its life", 3], ["before its first time", 90]] as const)(
    "repeats no time while the leader's clock shows a day %s, or afterwards",
    ([, days]) =>
      Effect.gen(function*() {
        const { jobs, restartWith, setClock, waitingAfter } = yield* start()
        setClock(100 * 86_400_000)
        yield* run(jobs.schedule("daily", "0 12 * * *", "text"))
        for (let day = 0; day < 5; day++) yield* restartWith(86_400_000)
        assert.strictEqual(yield* run(jobs.drain), 5)
        yield* Effect.andThen(restartWith(-days * 86_400_000), TestClock.adjust("6 minutes"))
        // The servers would now pass a time that has had its job.
        if (days === 3) setClock(86_400_000)
        assert.strictEqual(yield* waitingAfter(5000), 0)
        setClock((days === 3 ? 2 : days) * 86_400_000)
        assert.strictEqual(yield* waitingAfter(5000), 0)
        setClock(86_400_000)
        assert.strictEqual(yield* waitingAfter(5000), 1)
      })
  )

  it.effect("repeats no time if the clock is set back twice, and then is right again", () =>
    Effect.gen(function*() {
      const { jobs, restartWith, setClock, waitingAfter } = yield* start()
      setClock(400 * 86_400_000)
      yield* run(jobs.schedule("daily", "0 12 * * *", "text"))
      yield* restartWith(86_400_000)
      assert.strictEqual(yield* run(jobs.drain), 1)
      for (const days of [90, 90]) yield* Effect.andThen(restartWith(-days * 86_400_000), TestClock.adjust("6 minutes"))
      setClock(180 * 86_400_000)
      assert.strictEqual(yield* waitingAfter(5000), 0)
      setClock(86_400_000)
      assert.strictEqual(yield* waitingAfter(5000), 1)
    }))

  it.effect(
    "goes on with the longest payload that it accepts, however often the clock is set back",
    () =>
      Effect.gen(function*() {
        const { jobs, restartWith, setClock, store, waitingAfter } = yield* start()
        setClock(4000 * 86_400_000)
        const scheduleWith = (bytes: number) => jobs.schedule("daily", "0 12 * * *", "x".repeat(bytes - 2))
        const { message } = yield* run(Effect.flip(scheduleWith(valueBytesMax - 200)))
        const [, bytes] = /may have at most (\d+) bytes/.exec(message) ?? assert.fail(message)
        yield* run(scheduleWith(Number(bytes)))
        for (let i = 0; i < 10; i++) yield* Effect.andThen(restartWith(-90 * 86_400_000), TestClock.adjust("6 minutes"))
        const { items } = yield* run(store.range({ prefix: keys.schedules }))
        assert.lengthOf(items.flatMap(({ value }) => decodeSchedule(value).former), 16)
        setClock(86_400_000)
        assert.strictEqual(yield* waitingAfter(5000), 1)
      }),
    { tags: "long/limits" }
  )

  it.effect("repeats no time after the clock was set back a little", () =>
    Effect.gen(function*() {
      const { jobs, setClock, waitingAfter } = yield* start()
      setClock(3_600_000)
      yield* run(jobs.schedule("a", everyTenSeconds, "text"))
      assert.strictEqual(yield* waitingAfter(20_000), 2)
      yield* run(jobs.drain)
      setClock(-15_000)
      assert.deepStrictEqual([yield* waitingAfter(20_000), yield* waitingAfter(5000)], [0, 1])
    }))

  it.effect("is held up by no damaged key, and the leader comes to rest", () =>
    Effect.gen(function*() {
      const { jobs, newEntries, store, waitingAfter } = yield* start()
      const due = ["", "x", "/", "1/a", "+1e99/a", "0000000000000001/gone", "0000000000000001/bad"]
      yield* run(store.put(`${keys.schedules}bad`, "2\n{"))
      const head = Buffer.from(`1\n${JSON.stringify({ schedule: "0 9 * * *", timeZone: "UTC" })}\n[0,0,0,0]\n`)
      yield* run(store.put(`${keys.schedules}large`, Buffer.concat([head, Buffer.alloc(valueBytesMax / 2, 255)])))
      for (const key of [...due, "0000000000000001/large"]) yield* run(store.put(keys.due + key, ""))
      yield* TestClock.adjust(100)
      assert.strictEqual(yield* newEntries, 0)
      yield* run(jobs.schedule("a", everyTenSeconds, "text"))
      assert.strictEqual(yield* waitingAfter(10_000), 1)
    }))

  it.effect("gets its lost key back when a program stores it again", () =>
    Effect.gen(function*() {
      const { jobs, store, waitingAfter } = yield* start()
      yield* run(jobs.schedule("a", everyTenSeconds, "text"))
      yield* run(store.deleteRange({ prefix: keys.due }))
      yield* run(jobs.schedule("a", everyTenSeconds, "text"))
      assert.strictEqual(yield* waitingAfter(10_000), 1)
    }))

  it.effect("waits in a full quota without writing to the log, and then adds one job", () =>
    Effect.gen(function*() {
      const { jobs, newEntries, waitingAfter } = yield* start({ quotas: ["queue:jobs=20000"] })
      yield* run(jobs.schedule("a", everyTenSeconds, "x".repeat(3000)))
      const full = yield* waitingAfter(80_000)
      assert.isBelow(full, 6)
      assert.strictEqual(yield* newEntries, 0)
      assert.strictEqual((yield* run(Effect.flip(jobs.schedule("b", "0 9 * * *", "x".repeat(4000)))))._tag, "DiskFull")
      yield* run(jobs.drain)
      assert.strictEqual(yield* waitingAfter(1000), 1)
    }))

  it.effect("leaves nothing behind if it is due while its queue is deleted", () =>
    Effect.gen(function*() {
      const { jobs, store } = yield* start()
      yield* run(Effect.forEach(["a", "b", "c"], (name) => jobs.schedule(name, "* * * * * *", "text")))
      const [next] = yield* run(Stream.runCollect(jobs.schedules))
      yield* TestClock.setTime(Number(next?.next) - 10)
      yield* inBackground(jobs.delete())
      yield* TestClock.adjust(700)
      assert.deepStrictEqual((yield* run(store.range(keys.root))).items.map(({ key }) => key), [])
    }))
})
