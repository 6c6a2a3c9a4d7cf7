/**
 * Queues in a full quota or a full store, in simulated time.
 *
 * @module-tag long/limits
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Logger from "effect/Logger"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import type * as JobQueue from "../../../../src/features/queue/JobQueue.ts"
import { keysOf } from "../../../../src/features/queue/model/QueueKeys.ts"
import * as Txn from "../../../../src/layers/kv/client/Txn.ts"
import { sizeOf } from "../../../../src/layers/kv/store/PartSizes.ts"
import { whileTimePasses as run } from "../../../../src/testing/TestCluster.ts"
import { inBackground, startQueuesWith } from "../../../features/queue/QueueProcesses.ts"

const bytesMax = 100_000

const limits = { "a full quota": { quotas: [`queue:jobs=${bytesMax}`] }, "a full store": { storeBytesMax: bytesMax } }

const start = Effect.fnUntraced(function*(name: keyof typeof limits) {
  const { queue, store } = yield* startQueuesWith({ size: 1, ...limits[name] })
  const jobs = yield* queue<string>()
  /** Adds jobs until not even a small one fits. Returns the number of the large ones. */
  const fill = Effect.fnUntraced(function*(payload: string, options: JobQueue.AddOptions = {}) {
    let added = 0
    for (let round = 0; round < 3; round++) {
      yield* run(Effect.flip(Effect.forever(Effect.map(jobs.add(payload, options), () => added++))))
      yield* TestClock.adjust(100)
    }
    yield* run(Effect.flip(Effect.forever(jobs.add("", { delay: "1 hour" }))))
    return added
  })
  const used = Effect.map(
    run(Stream.runCollect(store.scan("_titan/"))),
    (all) => all.reduce((sum, { key, value }) => key.includes("/parts/") ? sum : sum + sizeOf(key, value.length), 0)
  )
  const warnings: Array<string> = []
  const logger = Logger.layer([Logger.make(({ message }) => void warnings.push(String(message)))])
  const work = (queue: typeof jobs, ...[perform, options]: Parameters<typeof jobs.work<unknown, never>>) =>
    inBackground(Effect.provide(queue.work(perform, options), logger))
  return { fill, jobs, parts: yield* queue<string>({ name: "parts" }), queue, store, used, warnings, work }
})

describe.each(["a full quota", "a full store"] as const)("in %s", (name) => {
  it.effect("a new worker finishes all flows, with results that are larger than the payloads", () =>
    Effect.gen(function*() {
      const { fill, jobs, work } = yield* start(name)
      const flows = yield* fill("parent", { children: [{ payload: "a" }, { payload: "b" }] })
      const sums: Array<number> = []
      const perform = (_: string, { children }: JobQueue.RunningJob) =>
        Effect.sync(() => {
          if (children.length > 0) sums.push(children.join("").length)
          return "r".repeat(3000)
        })
      yield* work(jobs, perform, { concurrency: 4, groupLimit: 2, limit: { jobs: 1000, per: 100 } })
      yield* TestClock.adjust("20 seconds")
      assert.deepStrictEqual(sums, Array.from({ length: flows }, () => 6000))
    }))

  it.effect("jobs report and fail, and an operator pauses, retries and removes them", () =>
    Effect.gen(function*() {
      const { fill, jobs, work } = yield* start(name)
      yield* run(jobs.add("first", { id: "first", attempts: 1 }))
      yield* run(jobs.add("later", { id: "later", delay: "1 hour" }))
      const added = 1 + (yield* fill("x".repeat(500), { attempts: 1 }))
      yield* run(Effect.all([jobs.pause, jobs.retry("later"), jobs.remove("later"), jobs.resume]))
      yield* fill("x".repeat(500), { delay: "1 hour" })
      const report = (job: JobQueue.RunningJob) => Effect.all([job.progress("p".repeat(400)), job.log("l".repeat(400))])
      const worker = yield* work(
        jobs,
        (payload, job) =>
          Effect.andThen(report(job), Effect.delay(Effect.fail("e".repeat(300)), payload === "first" ? 2000 : 0))
      )
      yield* TestClock.adjust("1 second")
      assert.strictEqual(Option.getOrThrow(yield* run(jobs.get("first"))).progress, "p".repeat(400))
      assert.deepStrictEqual(yield* run(jobs.logs("first")), ["l".repeat(400)])
      yield* TestClock.adjust("5 seconds")
      yield* run(Fiber.interrupt(worker))
      const errors = (yield* run(Stream.runCollect(jobs.jobs("failed")))).map(({ error }) => error?.includes("eeee"))
      assert.deepStrictEqual(errors, Array.from({ length: added }, () => true))
      yield* run(jobs.retry("first"))
      assert.strictEqual(yield* run(jobs.retryFailed), added - 1)
      yield* run(jobs.delete())
      assert.isTrue((yield* run(jobs.add("more"))).isNew)
    }))

  it.effect("the oldest flow finishes with results of a third of the limit", () =>
    Effect.gen(function*() {
      const { fill, jobs, work } = yield* start(name)
      yield* fill("x".repeat(8000), { children: ["a", "b", "c"].map((payload) => ({ payload })) })
      yield* work(jobs, () => Effect.succeed("r".repeat(bytesMax / 10)), { concurrency: 8 })
      yield* TestClock.adjust("20 seconds")
      assert.deepInclude(yield* run(jobs.counts), { waiting: 0, running: 0, failed: 0 })
    }))

  it.effect("a program repeats its calls, and promotes a job after failures have filled all reserves", () =>
    Effect.gen(function*() {
      const { fill, jobs, work } = yield* start(name)
      const later = { id: "later", delay: "1 hour", group: "g" } as const
      const flow = { id: "flow", children: [{ payload: "", delay: "1 hour" as const }] }
      yield* run(Effect.all([jobs.add("", later), jobs.add("", flow)]))
      yield* fill("", { attempts: 1 })
      const worker = yield* work(jobs, () => Effect.fail("e".repeat(1000)), { concurrency: 20 })
      yield* Effect.andThen(TestClock.adjust("5 seconds"), run(Fiber.interrupt(worker)))
      const again = [jobs.add("", later), jobs.add("", flow), jobs.addMany([{ payload: "", ...later }])] as const
      assert.deepStrictEqual((yield* run(Effect.all(again))).flat().map(({ isNew }) => isNew), [false, false, false])
      yield* run(jobs.retry("later"))
      assert.deepInclude(Option.getOrThrow(yield* run(jobs.get("later"))), { state: "waiting" })
    }))

  it.effect("other writes get none of the reserves", () =>
    Effect.gen(function*() {
      const { fill, jobs, store } = yield* start(name)
      yield* fill("x".repeat(500))
      const adding = Effect.flatMap(jobs.adding("x".repeat(500)), (job) => store.txn(Txn.all(job)))
      const junk = store.put(`${keysOf("jobs").root}junk`, "x".repeat(bytesMax / 3))
      for (const write of [adding, junk, jobs.add("a", { children: [{ payload: "b" }] })]) {
        assert.deepInclude(yield* run(Effect.flip(Effect.asVoid<unknown, unknown, never>(write))), {
          _tag: "DiskFull",
          isStoreFull: true
        })
      }
    }))
})

describe("the results of children", () => {
  const children = Array.from({ length: 100 }, () => ({ payload: "large", queue: "parts" }))

  it.effect("stay within the reserve of their parent's quota, and hold up no other job", () =>
    Effect.gen(function*() {
      const { jobs, parts, used, warnings, work } = yield* start("a full quota")
      yield* run(jobs.add("root", { id: "root", children: children.slice(0, 30) }))
      yield* work(parts, (payload) => Effect.succeed(payload === "large" ? "r".repeat(10_000) : payload))
      yield* TestClock.adjust("5 seconds")
      assert.isAbove(yield* used, bytesMax)
      assert.isAtMost(yield* used, 1.125 * bytesMax)
      assert.strictEqual(yield* run(parts.run("small")), "small")
      assert.deepStrictEqual(warnings, [
        "in queue \"parts\", results of finished jobs wait in this worker, because the quota of queue:jobs is full; remove jobs, also completed ones, or raise --quota"
      ])
      yield* run(jobs.remove("root"))
      yield* TestClock.adjust("2 seconds")
      assert.deepInclude(yield* run(parts.counts), { running: 0, waiting: 0 })
    }))

  it.effect("of many flows leave room for those that finish one", () =>
    Effect.gen(function*() {
      const { jobs, parts, queue, work } = yield* start("a full quota")
      const children = ["parts", "slow", "slow"].map((queue) => ({ payload: "", queue }))
      for (let i = 0; i < 30; i++) yield* run(jobs.add("root", { children }))
      const result = Effect.succeed("r".repeat(4000))
      yield* Effect.all([
        work(parts, () => result),
        work(jobs, () => Effect.succeed("")),
        TestClock.adjust("2 seconds")
      ])
      yield* work(yield* queue<string>({ name: "slow" }), () => result, { concurrency: 8 })
      yield* TestClock.adjust("20 seconds")
      assert.deepInclude(yield* run(jobs.counts), { waiting: 0, running: 0, failed: 0 })
    }))

  it.effect("wait in a worker up to a limit, and cost no attempt when it stops", () =>
    Effect.gen(function*() {
      const { jobs, parts, work } = yield* start("a full quota")
      yield* run(jobs.add("root", { children }))
      const worker = yield* work(parts, () => Effect.succeed("r".repeat(100_000)))
      yield* TestClock.adjust("5 seconds")
      assert.deepInclude(yield* run(parts.counts), { running: 65, waiting: 35 })
      yield* run(Fiber.interrupt(worker))
      const waiting = yield* run(Stream.runCollect(parts.jobs("waiting")))
      assert.deepStrictEqual(waiting.map(({ attempts }) => attempts), children.map(() => 0))
    }))

  it.effect.each([
    { delay: 2000 },
    { priority: -1 },
    { priority: -1, queue: "parts" }
  ])("make way in a full worker for a child of the oldest flow with %j", (late) =>
    Effect.gen(function*() {
      const { jobs, parts, work } = yield* start("a full quota")
      const child = { payload: "child", attempts: 1, queue: late.queue ?? "jobs" }
      yield* run(jobs.add("root", { children: [{ ...child, ...late }] }))
      for (let i = 0; i < 9; i++) yield* run(jobs.add("root", { children: Array.from({ length: 8 }, () => child) }))
      // Jobs for a later day fill the rest of the quota.
      yield* run(Effect.flip(Effect.forever(jobs.add("x".repeat(2000), { delay: "1 day" }))))
      const runs: Array<string> = []
      const perform = (payload: string) =>
        Effect.as(Effect.sync(() => runs.push(payload)), payload === "root" ? "" : "r".repeat(3500))
      yield* Effect.all([work(jobs, perform), work(parts, perform)])
      yield* TestClock.adjust("8 seconds")
      assert.notInclude(runs, "root")
      yield* TestClock.adjust("40 seconds")
      assert.deepInclude(yield* run(jobs.counts), { waiting: 0, running: 0, failed: 0 })
      assert.lengthOf(runs, 2 + 9 * 9, "each job runs once")
    }))

  it.effect("keep the order of their group in a full worker", () =>
    Effect.gen(function*() {
      const { jobs, work } = yield* start("a full quota")
      const child = { payload: "large" }
      yield* run(jobs.add("root", { children: [{ ...child, priority: -1 }] }))
      for (let i = 0; i < 9; i++) yield* run(jobs.add("root", { children: Array.from({ length: 8 }, () => child) }))
      yield* run(jobs.add("root", { children: ["1", "2"].map((payload) => ({ payload, group: "g" })) }))
      yield* run(jobs.add("3", { group: "g" }))
      yield* run(Effect.flip(Effect.forever(jobs.add("x".repeat(2000), { delay: "1 day" }))))
      const runs: Array<string> = []
      yield* work(
        jobs,
        (payload) => Effect.as(Effect.sync(() => runs.push(payload)), payload === "large" ? "r".repeat(3500) : "")
      )
      yield* TestClock.adjust("48 seconds")
      assert.deepStrictEqual(
        runs.filter(({ length }) => length === 1),
        ["1", "2", "3"]
      )
    }))

  it.effect("that can never fit let their job fail", () =>
    Effect.gen(function*() {
      const { jobs, parts, work } = yield* start("a full quota")
      yield* work(parts, () => Effect.succeed("r".repeat(2 * bytesMax)))
      const { message } = yield* run(Effect.flip(jobs.run("root", { children: children.slice(0, 1) })))
      assert.include(message, "the work is done, but its result is too large")
    }))

  it.effect("count towards the parent's quota if a transaction stores them", () =>
    Effect.gen(function*() {
      const { jobs, store } = yield* start("a full quota")
      yield* run(jobs.add("root", { children: [{ payload: "a", id: "a", queue: "parts" }] }))
      const put = store.put(keysOf("parts").endOf("a"), "r".repeat(2 * bytesMax))
      assert.deepInclude(yield* run(Effect.flip(put)), { quota: "queue:jobs" })
    }))
})
