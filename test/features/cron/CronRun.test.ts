/**
 * Programs that stop cleanly while a run of their job lasts or begins.
 *
 * @module-tag long/features
 */
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import * as Lock from "../../../src/features/coordination/Lock.ts"
import * as CronJob from "../../../src/features/cron/CronJob.ts"
import * as CronRun from "../../../src/features/cron/CronRun.ts"
import { StopRequest } from "../../../src/services/scheduling/StopRequest.ts"
import { randomBelow } from "../../domain/Given.ts"
import * as Copies from "./cronCopies.ts"

const everyTenSeconds = "*/10 * * * * *"

const statuses = (runs: ReadonlyArray<CronJob.PastRun>) =>
  runs.map(({ at, status }) => `${at.toISOString().slice(14, 19)} ${status}`)

describe("a program that stops during a run", () => {
  it.effect("records the run as finished if its work could be completed", () =>
    Effect.gen(function*() {
      const { ask, start } = yield* Copies.make({ size: 1 })
      const work = (_: CronJob.Run, finish: () => void) =>
        Effect.uninterruptible(Effect.andThen(Effect.sleep("3 seconds"), Effect.sync(finish)))
      const copy = yield* start(CronRun.run("tick", everyTenSeconds, work, {}))
      yield* TestClock.adjust("9 seconds")
      yield* copy.stop
      assert.deepStrictEqual(statuses(yield* ask(CronJob.runs("tick"))), ["00:10 finished"])
    }))

  it.effect("lets another one go on at once, although it still holds a lock", () =>
    Effect.gen(function*() {
      const { ask, log, start, writeLine } = yield* Copies.make({ size: 1 })
      const end = yield* Deferred.make<void>()
      const job = CronJob.run("tick", everyTenSeconds, writeLine("a", 60_000))
      const both = Effect.all(
        [Effect.raceFirst(job, Deferred.await(end)), Lock.withLock("other", () => Effect.never)],
        {
          concurrency: "unbounded"
        }
      )
      yield* start(both)
      yield* TestClock.adjust("9 seconds")
      yield* Deferred.succeed(end, undefined)
      yield* TestClock.adjust("2 seconds")
      yield* start(CronJob.run("tick", everyTenSeconds, writeLine("b")))
      yield* TestClock.adjust("8 seconds")
      assert.deepStrictEqual(log, ["a 00:10 at 00:10", "b 00:20 at 00:20"])
      assert.deepStrictEqual(statuses(yield* ask(CronJob.runs("tick"))), ["00:20 finished", "00:10 interrupted"])
    }))

  it.effect("begins no more runs, and ends with the last one, if it is asked to", () =>
    Effect.gen(function*() {
      const { ask, log, start, writeLine } = yield* Copies.make({ size: 1 })
      const asked = yield* Deferred.make<void>()
      const job = CronRun.run("tick", everyTenSeconds, writeLine("a", 14_000), { overlap: "parallel" }).pipe(
        Effect.provideService(StopRequest, Deferred.await(asked))
      )
      const ended = yield* Deferred.make<void>()
      yield* start(Effect.andThen(job, Deferred.succeed(ended, undefined)))
      yield* TestClock.adjust("9 seconds")
      yield* Deferred.succeed(asked, undefined)
      yield* TestClock.adjust("12 seconds")
      assert.isFalse(yield* Deferred.isDone(ended))
      yield* TestClock.adjust("3 seconds")
      assert.isTrue(yield* Deferred.isDone(ended))
      assert.deepStrictEqual(log, ["a 00:10 at 00:10"])
      assert.deepStrictEqual(statuses(yield* ask(CronJob.runs("tick"))), ["00:10 finished"])
    }))
})

describe("an interrupted job with a time to finish", () => {
  it.effect("finishes its run, and begins no other", () =>
    Effect.gen(function*() {
      const { ask, log, start, writeLine } = yield* Copies.make({ size: 1 })
      const options: CronJob.Options = { finishWithin: "1 minute", ttl: "5 seconds", restarts: 1, overlap: "parallel" }
      const copy = yield* start(CronJob.run("tick", everyTenSeconds, writeLine("a", 25_000), options))
      yield* TestClock.adjust("9 seconds")
      yield* copy.stop
      yield* start(CronJob.run("tick", everyTenSeconds, writeLine("b"), options))
      yield* TestClock.adjust("4 seconds")
      assert.deepStrictEqual(log, ["a 00:10 at 00:10", "b 00:30 at 00:35"])
      assert.deepStrictEqual(statuses(yield* ask(CronJob.runs("tick"))), ["00:30 finished", "00:10 finished"])
    }))

  it.effect("is interrupted when the time is over", () =>
    Effect.gen(function*() {
      const { ask, start, writeLine } = yield* Copies.make({ size: 1 })
      const options: CronJob.Options = { finishWithin: "5 seconds" }
      const copy = yield* start(CronJob.run("tick", everyTenSeconds, writeLine("a", 25_000), options))
      yield* TestClock.adjust("9 seconds")
      yield* copy.stop
      assert.deepStrictEqual(statuses(yield* ask(CronJob.runs("tick"))), ["00:10 interrupted"])
    }))
})

describe("a program that stops when a run is due", () => {
  it.effect.each([1, 2, 3, 4, 5, 6])(
    "leaves the run to another one, or has begun it: seed %i",
    (seed) =>
      Effect.gen(function*() {
        const { log, start, writeLine } = yield* Copies.make({ size: 1, seed })
        const copy = yield* start(CronJob.run("tick", everyTenSeconds, writeLine("a")))
        yield* TestClock.adjust("8 seconds")
        yield* TestClock.adjust(randomBelow(seed)(12))
        yield* copy.stop
        yield* start(CronJob.run("tick", everyTenSeconds, writeLine("b")))
        yield* TestClock.adjust("5 seconds")
        assert.deepStrictEqual(log.map((line) => line.slice(2, 7)), ["00:10"])
      })
  )
})

describe("a run that outlasts a hundred later ones", () => {
  it.effect("does not count as running when it has ended", () =>
    Effect.gen(function*() {
      const { ask, start } = yield* Copies.make({ size: 1 })
      let count = 0
      const work = () => Effect.suspend(() => ++count === 1 ? Effect.sleep("105 seconds") : Effect.void)
      const first = yield* start(CronJob.run("tick", "* * * * * *", work, { overlap: "parallel" }))
      yield* TestClock.adjust("110 seconds")
      yield* first.stop
      const before = count
      yield* start(CronJob.run("tick", "* * * * * *", work))
      yield* TestClock.adjust("3 seconds")
      assert.isAbove(count, before)
      const runs = yield* ask(CronJob.runs("tick"))
      assert.deepStrictEqual([runs.length, new Set(runs.map(({ status }) => status))], [100, new Set(["finished"])])
    }), { tags: "slow" })
})

describe("a job that no program has any more", () => {
  it.effect("has no next run", () =>
    Effect.gen(function*() {
      const { ask, start, writeLine } = yield* Copies.make({ size: 1 })
      const copies = [
        yield* start(CronJob.run("tick", everyTenSeconds, writeLine("a"), { label: "a" })),
        yield* start(CronJob.run("tick", everyTenSeconds, writeLine("b"), { label: "b" }))
      ]
      yield* TestClock.adjust("10 seconds")
      const found = () =>
        Effect.map(ask(CronJob.list), ([job]) => [job?.programs, job?.next?.toISOString().slice(14, 19)])
      assert.deepStrictEqual(yield* found(), [["a", "b"], "00:20"])
      yield* copies[0]?.kill ?? Effect.void
      yield* copies[1]?.stop ?? Effect.void
      yield* TestClock.adjust("12 seconds")
      assert.deepStrictEqual(yield* found(), [[], undefined])
    }))
})

describe("a run with a time limit", () => {
  it.effect.each(
    [
      ["and ends at once", (work: Effect.Effect<void>) => work],
      ["although its work can't be interrupted", (work: Effect.Effect<void>) => Effect.uninterruptible(work)]
    ] as const
  )("fails when the time is over, %s", ([, change]) =>
    Effect.gen(function*() {
      const { ask, start } = yield* Copies.make({ size: 1 })
      const work = (_: CronJob.Run, finish: () => void) =>
        change(Effect.andThen(Effect.sleep("7 seconds"), Effect.sync(finish)))
      yield* start(CronRun.run("tick", everyTenSeconds, work, { timeLimit: "5 seconds" }))
      yield* TestClock.adjust("16 seconds")
      const [run] = yield* ask(CronJob.runs("tick"))
      assert.deepStrictEqual([run?.status, run?.error], ["failed", "interrupted after its time limit of 5s"])
    }))
})

describe("a job", () => {
  it.effect("begins no runs while it is paused, and then makes up for the latest one", () =>
    Effect.gen(function*() {
      const { ask, log, start, writeLine } = yield* Copies.make({ size: 1 })
      assert.isFalse(yield* ask(CronJob.pause("tick")))
      yield* start(CronJob.run("tick", everyTenSeconds, writeLine("a"), { overlap: "parallel" }))
      yield* TestClock.adjust("9 seconds")
      assert.isTrue(yield* ask(CronJob.pause("tick")))
      yield* start(CronJob.run("tick", everyTenSeconds, writeLine("b"), { overlap: "parallel" }))
      yield* TestClock.adjust("24 seconds")
      const [status] = yield* ask(CronJob.list)
      assert.deepStrictEqual([status?.isPaused, status?.next], [true, undefined])
      assert.include(String(yield* Effect.flip(ask(CronJob.start("tick")))), "is paused; resume it first")
      assert.isTrue(yield* ask(CronJob.resume("tick")))
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(log.map((line) => line.slice(2, 7)), ["00:10", "00:30"])
    }))

  it.effect("runs at once when it is asked to, and goes on with its schedule", () =>
    Effect.gen(function*() {
      const { ask, log, start, writeLine } = yield* Copies.make({ size: 1 })
      assert.isUndefined(yield* ask(CronJob.start("tick")))
      yield* start(CronJob.run("tick", everyTenSeconds, writeLine("a")))
      yield* TestClock.adjust("1 second")
      const at = yield* ask(CronJob.start("tick"))
      yield* TestClock.adjust("8 seconds")
      assert.deepStrictEqual(log.map((line) => line.slice(2, 7)), [at?.toISOString().slice(14, 19), "00:10"])
      assert.deepStrictEqual((yield* ask(CronJob.runs("tick"))).at(-1)?.at, at)
    }))
})
