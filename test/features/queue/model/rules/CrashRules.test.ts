/** Jobs that crash their process, on a cluster in simulated time. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as JobQueue from "../../../../../src/features/queue/JobQueue.ts"
import * as KeyValueClient from "../../../../../src/layers/kv/KeyValueClient.ts"
import { whileTimePasses as run } from "../../../../../src/testing/TestCluster.ts"
import { Link, startQueuesWith } from "../../QueueProcesses.ts"

/**
 * Starts a process with a worker for each queue, and another one after each crash. A job is the
 * time for which it works; the job "bad" crashes its process after 50 ms.
 */
const start = Effect.fnUntraced(function*(...names: ReadonlyArray<string>) {
  const { cluster, queue, store } = yield* startQueuesWith({ size: 1 })
  const seen = { crashes: 0, running: 0, most: 0, done: [] as Array<string>, link: new Link() }
  const launch: Effect.Effect<void> = Effect.gen(function*() {
    const link = seen.link = new Link()
    const client = KeyValueClient.make(link.over(cluster.client))
    const perform = Effect.fnUntraced(function*(payload: string) {
      seen.most = Math.max(seen.most, ++seen.running)
      yield* Effect.sleep(payload === "bad" ? 50 : Number(payload))
      if (seen.link !== link) return yield* Effect.never
      if (payload === "bad") return yield* Effect.andThen(crash, Effect.never)
      seen.running--
      seen.done.push(payload)
    })
    for (const name of names) {
      const own = yield* Effect.provideService(JobQueue.make<string>({ name }), KeyValueClient.KeyValueClient, client)
      yield* Effect.forkDetach(own.work(perform, { concurrency: 10, ttl: "2 seconds" }))
    }
  }).pipe(Effect.orDie)
  const crash = Effect.suspend(() => {
    seen.link.cut()
    Object.assign(seen, { crashes: seen.crashes + 1, running: 0, most: 0 })
    return launch
  })
  const failed = (jobs: JobQueue.JobQueue<string, unknown>) =>
    Effect.map(run(Stream.runCollect(jobs.jobs("failed"))), (all) => all.map(({ payload }) => payload))
  return { cluster, crash, failed, launch, queue, seen, store }
})

const jobs = (count: number, payload: string) => Array.from({ length: count }, () => ({ payload }))

describe("a job that crashes its process", () => {
  it.effect.each([2, 3, 5])("fails alone after its %i attempts", (attempts) =>
    Effect.gen(function*() {
      const { failed, launch, queue, seen, store } = yield* start("jobs")
      const images = yield* queue({ attempts })
      yield* run(images.addMany([...jobs(4, "500"), { payload: "bad" }, ...jobs(5, "500")]))
      yield* launch
      yield* TestClock.adjust("25 seconds")
      assert.deepStrictEqual([yield* failed(images), seen.done.length, seen.crashes], [["bad"], 9, attempts])
      assert.deepStrictEqual((yield* run(store.range("_titan/suspects/"))).items, [])
    }))

  it.effect("spares the jobs of another queue in its process", () =>
    Effect.gen(function*() {
      const { failed, launch, queue, seen } = yield* start("jobs", "mails")
      const images = yield* queue({ attempts: 5 })
      const mails = yield* queue({ name: "mails", attempts: 3 })
      yield* run(Effect.all([images.add("bad"), mails.add("5000")]))
      yield* launch
      yield* TestClock.adjust("25 seconds")
      assert.deepStrictEqual([yield* failed(images), yield* failed(mails), seen.done], [["bad"], [], ["5000"]])
    }))
})

describe("the jobs of a killed worker", () => {
  it.effect("run together again", () =>
    Effect.gen(function*() {
      const { crash, launch, queue, seen } = yield* start("jobs")
      yield* run((yield* queue()).addMany(jobs(10, "60000")))
      yield* Effect.all([launch, TestClock.adjust("1 second"), crash, TestClock.adjust("4 seconds")])
      assert.strictEqual(seen.running, 10)
    }))

  it.effect("keep each other away for only five minutes, because one may wait for another", () =>
    Effect.gen(function*() {
      const { cluster, crash, launch, queue, seen } = yield* start("jobs")
      yield* run((yield* queue({ attempts: 2 })).addMany(jobs(3, "3600000")))
      yield* Effect.all([launch, TestClock.adjust("1 second"), crash, TestClock.adjust("4 seconds")])
      const running = []
      for (const aheadMs of [280_000, 20_000]) {
        for (const server of cluster.processes.values()) server.setWallClock(aheadMs)
        yield* TestClock.adjust("2 seconds")
        running.push(seen.running > 1)
      }
      assert.deepStrictEqual(running, [false, true])
    }))

  it.effect("run one at a time after a second crash, while other jobs pass them", () =>
    Effect.gen(function*() {
      const { crash, launch, queue, seen } = yield* start("jobs")
      const reports = yield* queue()
      yield* run(reports.addMany(jobs(3, "6000")))
      const pause = TestClock.adjust("4 seconds")
      yield* Effect.all([launch, pause, crash, pause, crash, pause])
      assert.deepInclude(yield* run(reports.counts), { running: 1, waiting: 2 })
      const { writes } = seen.link
      yield* TestClock.adjust("1 second")
      assert.strictEqual(seen.link.writes, writes)
      yield* run(reports.addMany(jobs(20, "10")))
      yield* TestClock.adjust("1 second")
      assert.lengthOf(seen.done, 20)
      yield* TestClock.adjust("15 seconds")
      assert.lengthOf(seen.done, 23)
    }))
})
