/**
 * Jobs on several copies of a program, in simulated time.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as References from "effect/References"
import * as TestClock from "effect/testing/TestClock"
import * as CronJob from "../../../src/features/cron/CronJob.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import * as Copies from "./cronCopies.ts"

const statuses = (runs: ReadonlyArray<CronJob.PastRun>) =>
  runs.map(({ at, label, starts, status }) => `${at.toISOString().slice(14, 19)} ${status} on ${label}, ${starts}`)

const everyTenSeconds = "*/10 * * * * *"

describe("a job on several copies of a program", () => {
  it.effect("runs once at each time, although the clocks differ and a copy is killed", () =>
    Effect.gen(function*() {
      const { log, start, writeLine } = yield* Copies.make({ size: 1 })
      const copies = []
      for (const [id, aheadMs] of [["a", 0], ["b", 4000], ["c", -7000]] as const) {
        copies.push(yield* start(CronJob.run("tick", everyTenSeconds, writeLine(id)), aheadMs))
      }
      yield* TestClock.adjust("22 seconds")
      const first = log[0]?.startsWith("a") === true ? 0 : 1
      yield* copies[first]?.kill ?? Effect.void
      yield* TestClock.adjust("20 seconds")
      assert.deepStrictEqual(log.map((line) => line.slice(2)), [
        "00:10 at 00:10",
        "00:20 at 00:20",
        "00:30 at 00:30",
        "00:40 at 00:40"
      ])
      assert.notStrictEqual(log[1]?.[0], log[2]?.[0])
    }))

  it.effect("waits for the leader's clock on a machine whose clock is an hour ahead", () =>
    Effect.gen(function*() {
      const { log, start, writeLine } = yield* Copies.make({ size: 1 })
      yield* start(CronJob.run("tick", everyTenSeconds, writeLine("a")), 3_600_000)
      yield* TestClock.adjust("20 seconds")
      assert.deepStrictEqual(log, ["a 00:10 at 00:10", "a 00:20 at 00:20"])
    }))

  it.effect("starts at its time although an operator has just revoked the lease of its program", () =>
    Effect.gen(function*() {
      const { ask, log, start, writeLine } = yield* Copies.make({ size: 1 })
      yield* start(CronJob.run("tick", everyTenSeconds, writeLine("a")))
      yield* TestClock.adjust("7 seconds")
      const leases = yield* ask(
        Effect.flatMap(
          KeyValueClient.KeyValueClient,
          (store) => Effect.tap(store.leases.list, (all) => Effect.forEach(all, (lease) => store.leases.revoke(lease)))
        )
      )
      assert.strictEqual(leases.length, 1)
      yield* TestClock.adjust("5 seconds")
      assert.deepStrictEqual(log, ["a 00:10 at 00:10"])
    }))

  it.effect("goes on after all clocks were a day ahead and were set back", () =>
    Effect.gen(function*() {
      const { cluster, log, start, writeLine } = yield* Copies.make({ size: 1 })
      const dayMs = 86_400_000
      const server = cluster.processes.get("n1")
      server?.setWallClock(dayMs)
      const { process } = yield* start(CronJob.run("tick", "0 * * * * *", writeLine("a")), dayMs)
      yield* TestClock.adjust("70 seconds")
      assert.deepStrictEqual(log, ["a 01:00 at 01:00"])
      server?.setWallClock(-dayMs)
      process.setWallClock(-dayMs)
      yield* TestClock.adjust("9 minutes")
      // The clocks may be corrected again soon.
      assert.strictEqual(log.length, 1)
      yield* TestClock.adjust("3 minutes")
      assert.deepStrictEqual(log.slice(1), ["a 12:00 at 12:00", "a 13:00 at 13:00"])
    }), { tags: "slow", timeout: 60_000 })

  it.effect("does not repeat a run whose copy has died, unless restarts are allowed", () =>
    Effect.gen(function*() {
      const { ask, log, start, writeLine } = yield* Copies.make({ size: 1 })
      const run = (name: string, id: string, restarts: number) =>
        CronJob.run(name, "10 * * * * *", writeLine(`${id}-${name}`, 20_000), { label: id, restarts })
      const first = yield* start(Effect.all([run("once", "a", 0), run("again", "a", 1)], { concurrency: "unbounded" }))
      yield* TestClock.adjust("10 seconds")
      yield* start(Effect.all([run("once", "b", 0), run("again", "b", 1)], { concurrency: "unbounded" }))
      yield* TestClock.adjust("5 seconds")
      yield* first.kill
      yield* TestClock.adjust("40 seconds")
      assert.deepStrictEqual(log.toSorted(), ["a-again 00:10 at 00:10", "a-once 00:10 at 00:10", log[2]])
      assert.match(log[2] ?? "", /^b-again 00:10 at 00:2\d$/)
      assert.deepStrictEqual(statuses(yield* ask(CronJob.runs("once"))), ["00:10 interrupted on a, 1"])
      assert.deepStrictEqual(statuses(yield* ask(CronJob.runs("again"))), ["00:10 finished on b, 2"])
    }))

  it.effect("waits for the previous run, skips, or runs in parallel", () =>
    Effect.gen(function*() {
      const { log, start, writeLine } = yield* Copies.make({ size: 1 })
      for (const overlap of ["wait", "skip", "parallel"] as const) {
        const job = CronJob.run(overlap, everyTenSeconds, writeLine(overlap, 14_000), { overlap })
        yield* start(job)
        yield* start(job)
      }
      yield* TestClock.adjust("43 seconds")
      const linesOf = (overlap: string) =>
        log.filter((line) => line.startsWith(overlap)).map((line) => line.split(" ").slice(1).join(" "))
      assert.deepStrictEqual(linesOf("wait"), ["00:10 at 00:10", "00:20 at 00:24", "00:30 at 00:38"])
      assert.deepStrictEqual(linesOf("skip"), ["00:10 at 00:10", "00:30 at 00:30"])
      assert.deepStrictEqual(linesOf("parallel"), [
        "00:10 at 00:10",
        "00:20 at 00:20",
        "00:30 at 00:30",
        "00:40 at 00:40"
      ])
    }))

  it.effect("makes up for as many missed runs as allowed when no copy was up", () =>
    Effect.gen(function*() {
      const { log, start, writeLine } = yield* Copies.make({ size: 1 })
      const job = (missed: number) => CronJob.run(`${missed}`, everyTenSeconds, writeLine(`${missed}`), { missed })
      const both = Effect.all([job(1), job(3)], { concurrency: "unbounded" })
      const first = yield* start(both)
      yield* TestClock.adjust("7 seconds")
      yield* first.stop
      yield* TestClock.adjust("35 seconds")
      yield* start(both)
      yield* TestClock.adjust("2 seconds")
      assert.deepStrictEqual(log.map((line) => line.slice(0, 7)).toSorted(), [
        "1 00:40",
        "3 00:20",
        "3 00:30",
        "3 00:40"
      ])
    }))
})

describe("a scheduled run", () => {
  it.effect("is not lost when the cluster is down at its time", () =>
    Effect.gen(function*() {
      const { cluster, log, start, writeLine } = yield* Copies.make({ size: 1 })
      yield* start(CronJob.run("tick", "*/20 * * * * *", writeLine("a"), { missed: 0 }))
      yield* TestClock.adjust("17990 millis")
      yield* cluster.crash("n1")
      yield* TestClock.adjust("15 seconds")
      yield* cluster.restart("n1")
      yield* TestClock.adjust("10 seconds")
      assert.match(log.join(", "), /^a 00:20 at 00:3\d, a 00:40 at 00:40$/)
    }))

  it.effect("starts at its time after an outage that was longer than the lease", () =>
    Effect.gen(function*() {
      const { ask, cluster, start, writeLine } = yield* Copies.make({ size: 1 })
      yield* start(CronJob.run("tick", "*/20 * * * * *", writeLine("a"), { label: "a" }))
      yield* TestClock.adjust("20 seconds")
      yield* cluster.crash("n1")
      yield* TestClock.adjust("12 seconds")
      yield* cluster.restart("n1")
      yield* TestClock.adjust("10 seconds")
      const runs = yield* ask(CronJob.runs("tick"))
      assert.deepStrictEqual(statuses(runs), ["00:40 finished on a, 1", "00:20 finished on a, 1"])
    }))

  it.effect("is recorded with its error if it fails, and the job goes on", () =>
    Effect.gen(function*() {
      const { ask, start } = yield* Copies.make({ size: 1 })
      const work = () => Effect.sync(() => assert.fail("no paper"))
      yield* start(
        Effect.provideService(CronJob.run("print", everyTenSeconds, work), References.MinimumLogLevel, "None")
      )
      yield* TestClock.adjust("20 seconds")
      const runs = yield* ask(CronJob.runs("print"))
      assert.deepStrictEqual(runs.map(({ error, status }) => [status, error]), [
        ["failed", "no paper"],
        ["failed", "no paper"]
      ])
    }))

  it.effect("follows the schedule of the copy that has started last", () =>
    Effect.gen(function*() {
      const { ask, log, start, writeLine } = yield* Copies.make({ size: 1 })
      yield* start(CronJob.run("tick", "*/10 * * * * *", writeLine("a")))
      yield* TestClock.adjust("10 seconds")
      const second = yield* start(CronJob.run("tick", "5/10 * * * * *", writeLine("a"), { label: "b" }))
      yield* TestClock.adjust("8 seconds")
      yield* second.kill
      yield* TestClock.adjust("10 seconds")
      assert.deepStrictEqual(log, ["a 00:10 at 00:10", "a 00:15 at 00:15", "a 00:25 at 00:25"])
      const [job] = yield* ask(CronJob.list)
      assert.deepStrictEqual(
        [job?.name, job?.schedule, job?.next?.toISOString().slice(14, 19)],
        ["tick", "5/10 * * * * *", "00:35"]
      )
      const planned = yield* ask(CronJob.planned("tick", { limit: 2 }))
      assert.deepStrictEqual(planned.map((at) => at.toISOString().slice(14, 19)), ["00:35", "00:45"])
    }))

  it.effect(
    "returns to its own schedule when all copies with the newer one are gone, and not before",
    () =>
      Effect.gen(function*() {
        const { ask, start } = yield* Copies.make({ size: 1 })
        const scheduleAfter = (seconds: number) =>
          Effect.andThen(TestClock.adjust(seconds * 1000), Effect.map(ask(CronJob.list), ([job]) => job?.schedule))
        const copy = (schedule: string) => start(CronJob.run("report", schedule, () => Effect.void))
        yield* copy("0 3 * * *")
        yield* TestClock.adjust("1 second")
        const first = yield* copy("0 4 * * *")
        const second = yield* copy("0 4 * * *")
        yield* TestClock.adjust("1 second")
        yield* first.kill
        assert.strictEqual(yield* scheduleAfter(100), "0 4 * * *")
        yield* second.kill
        assert.strictEqual(yield* scheduleAfter(40), "0 4 * * *")
        assert.strictEqual(yield* scheduleAfter(60), "0 3 * * *")
      }),
    { tags: "slow" }
  )

  it.effect("is no longer listed after it has stopped, although another job keeps the program's lease", () =>
    Effect.gen(function*() {
      const { ask, start } = yield* Copies.make({ size: 1 })
      const job = (name: string) => CronJob.run(name, "0 3 * * *", () => Effect.void, { label: "a" })
      yield* start(Effect.all([job("lasting"), Effect.timeoutOption(job("stopped"), "2 seconds")], { concurrency: 2 }))
      yield* TestClock.adjust("4 seconds")
      assert.deepStrictEqual((yield* ask(CronJob.list)).map(({ programs }) => programs), [["a"], []])
    }))

  it.effect("can write to the store only as long as it is not taken for dead", () =>
    Effect.gen(function*() {
      const { ask, start } = yield* Copies.make({ size: 1 })
      const errors: Array<string> = []
      const paused = yield* start(CronJob.run("tick", "10 * * * * *", ({ store }) =>
        Effect.sleep("5 seconds").pipe(
          Effect.andThen(store.put("result", "late")),
          Effect.catch((error) => Effect.sync(() => void errors.push(error._tag))),
          Effect.uninterruptible
        )))
      yield* TestClock.adjust("10 seconds")
      yield* paused.kill
      yield* TestClock.adjust("20 seconds")
      paused.process.resume()
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(errors, ["LockLost"])
      assert.deepStrictEqual(statuses(yield* ask(CronJob.runs("tick"))), ["00:10 interrupted on process 1 on test, 1"])
    }))
})

describe("a job that is refused", () => {
  it.effect("is named in the error", () =>
    Effect.gen(function*() {
      const { ask } = yield* Copies.make({ size: 1 })
      const refused: ReadonlyArray<readonly [string, string, CronJob.Options]> = [
        ["", "* * * * *", {}],
        ["a", "daily", {}],
        ["a", "* * * * *", { missed: -1 }],
        ["a", "* * * * *", { restarts: 0.5 }],
        ["a", "* * * * *", { overlap: "never" as "skip" }],
        ["a", "* * * * *", { ttl: 0 }],
        ["a", "* * * * *", { timeZone: "Mars/Base" }],
        ["a", "* * * * *", { timezone: "UTC" } as object]
      ]
      const messages = yield* Effect.forEach(refused, ([name, schedule, options]) =>
        Effect.map(
          ask(Effect.flip(CronJob.run(name, schedule, () => Effect.void, options))),
          ({ message }) => message
        ))
      const expected = [
        "the name",
        "\"daily\"",
        "missed",
        "restarts",
        "overlap",
        "ttl",
        "Mars/Base",
        "no option \"timezone\""
      ]
      for (const [i, message] of messages.entries()) assert.include(message, expected[i] ?? "nothing")
    }))
})
