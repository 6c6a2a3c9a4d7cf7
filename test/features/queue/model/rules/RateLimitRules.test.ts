/**
 * Limits of workers, and jobs that ask to run later.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as TestClock from "effect/testing/TestClock"
import * as JobQueue from "../../../../../src/features/queue/JobQueue.ts"
import { keysOf } from "../../../../../src/features/queue/model/QueueKeys.ts"
import { whileTimePasses } from "../../../../../src/testing/TestCluster.ts"
import { inBackground, Link, queueOver, startCluster, startQueues } from "../../QueueProcesses.ts"

const hourMs = 3_600_000

const setUp = Effect.fnUntraced(function*(size: number = 1) {
  const { cluster, store } = yield* startCluster(1, { size })
  const source: JobQueue.JobQueue<string, void> = yield* queueOver(cluster.client)
  const starts: Array<number> = []
  const work = Effect.fnUntraced(function*(limit?: JobQueue.Limit, client = cluster.client) {
    const begin = () => Effect.map(Clock.currentTimeMillis, (nowMs) => void starts.push(nowMs))
    const fiber = yield* inBackground((yield* queueOver(client)).work(begin, { limit, concurrency: 2 }))
    yield* TestClock.adjust("500 millis")
    return fiber
  })
  return {
    cluster,
    store,
    source,
    starts,
    work,
    add: (length: number) => whileTimePasses(source.addMany(Array.from({ length }, () => ({ payload: "" })))),
    /** Returns the most starts in any stretch of this time. */
    most: (ms: number) => Math.max(...starts.map((from) => starts.filter((at) => at >= from && at < from + ms).length))
  }
})

describe("the limit of a worker", () => {
  it.effect("holds after many deployments with other limits, whose time has not ended", () =>
    Effect.gen(function*() {
      const { add, starts, work } = yield* setUp()
      for (let jobs = 100; jobs < 117; jobs++) {
        const worker = yield* work({ jobs, per: "1 day" })
        yield* Effect.all([add(1), TestClock.adjust(100), whileTimePasses(Fiber.interrupt(worker))])
      }
      yield* Effect.all([work({ jobs: 2, per: "2 seconds" }), add(10), TestClock.adjust("3 seconds")])
      assert.strictEqual(starts.length, 17 + 4)
    }))

  it.effect("holds in any stretch of its time, for all workers together", () =>
    Effect.gen(function*() {
      const { add, most, source, starts, work } = yield* setUp()
      for (let i = 0; i < 2; i++) yield* work({ jobs: 3, per: "4 seconds" })
      yield* add(1)
      yield* TestClock.adjust("3 seconds")
      yield* add(8)
      yield* TestClock.adjust("500 millis")
      assert.deepInclude(yield* whileTimePasses(source.counts), { waiting: 6, running: 0, delayed: 0 })
      yield* TestClock.adjust("10 seconds")
      assert.deepStrictEqual([starts.length, most(4000)], [9, 3])
    }))

  it.effect("holds for the only worker, which sends nothing while it waits, and after its restart", () =>
    Effect.gen(function*() {
      const { add, cluster, starts, store, work } = yield* setUp()
      const limit = { jobs: 2, per: 8000 }
      const link = new Link()
      const first = yield* work(limit, link.over(cluster.client))
      for (let i = 0; i < 4; i++) yield* Effect.andThen(add(1), TestClock.adjust("100 millis"))
      link.writes = 0
      yield* TestClock.adjust("3 seconds")
      assert.deepStrictEqual([starts.length, link.writes], [2, 0])
      yield* whileTimePasses(Fiber.interrupt(first))
      const second = yield* work(limit)
      assert.strictEqual(starts.length, 2)
      yield* TestClock.adjust("5 seconds")
      assert.strictEqual(starts.length, 4)
      yield* whileTimePasses(Fiber.interrupt(second))
      yield* TestClock.adjust("9 seconds")
      assert.deepStrictEqual((yield* whileTimePasses(store.range({ prefix: keysOf("jobs").root }))).items, [])
    }))

  it.effect("binds workers with another limit or none, until its worker has gone", () =>
    Effect.gen(function*() {
      const { add, most, starts, work } = yield* setUp()
      yield* work()
      const quick = yield* work({ jobs: 2, per: "1 second" })
      const slow = yield* work({ jobs: 5, per: "1 hour" })
      yield* add(40)
      yield* TestClock.adjust("5 seconds")
      assert.strictEqual(starts.length, 5)
      yield* whileTimePasses(Fiber.interrupt(slow))
      yield* TestClock.adjust("1500 millis")
      assert.deepStrictEqual([starts.length, most(900)], [9, 2])
      yield* whileTimePasses(Fiber.interrupt(quick))
      yield* TestClock.adjust("2 seconds")
      assert.strictEqual(starts.length, 40)
    }))

  it.effect("counts from the time at which a late request gets its jobs", () =>
    Effect.gen(function*() {
      const { add, cluster: { client }, most, starts, work } = yield* setUp()
      yield* add(6)
      const propose: typeof client.propose = (command) =>
        Effect.delay(client.propose(command), starts.length === 0 ? 2500 : 0)
      yield* work({ jobs: 2, per: "2 seconds" }, { ...client, propose })
      yield* TestClock.adjust("20 seconds")
      assert.deepStrictEqual([starts.length, most(2000)], [6, 2])
    }))

  it.effect("goes on after the clocks are set back, and under the next leader", () =>
    Effect.gen(function*() {
      const { add, cluster, most, starts, work } = yield* setUp(3)
      for (const server of cluster.processes.values()) server.setWallClock(hourMs)
      yield* work({ jobs: 2, per: "5 seconds" })
      yield* add(6)
      yield* TestClock.adjust("1 second")
      for (const server of cluster.processes.values()) server.setWallClock(-hourMs)
      yield* TestClock.adjust("10 seconds")
      assert.strictEqual(starts.length, 4)
      yield* whileTimePasses(cluster.crash((yield* cluster.leader) ?? assert.fail("no leader")))
      yield* TestClock.adjust("10 seconds")
      assert.deepStrictEqual([starts.length, most(5000)], [6, 2])
    }))

  it.effect("must be a number of jobs and a time", () =>
    Effect.gen(function*() {
      const queue = yield* (yield* startQueues).queue()
      const cases = [
        [10, "limit must be an object"],
        [{ jobs: 0, per: 1 }, "limit.jobs must be a whole number"],
        [{ jobs: 1 }, "limit.per must be a duration longer than 0"],
        [{ jobs: 1, per: 0 }, "limit.per must be a duration longer than 0"],
        [{ max: 1, duration: 1 }, "max"]
      ] as const
      for (const [limit, message] of cases) {
        assert.include((yield* Effect.flip(queue.work(() => Effect.void, { limit: limit as never }))).message, message)
      }
    }))
})

describe("RetryLater", () => {
  it.effect("delays a job without using up an attempt", () =>
    Effect.gen(function*() {
      const queue = yield* (yield* startQueues).queue({ attempts: 1 })
      const at = new Date((yield* Clock.currentTimeMillis) + 10_000)
      const attempts = [] as Array<number>
      yield* inBackground(queue.work((_, { attempt }) => {
        if (attempts.push(attempt) === 1) return Effect.fail(new JobQueue.RetryLater({ delay: "4 seconds" }))
        if (attempts.length === 2) throw new JobQueue.RetryLater({ at })
        return Effect.void
      }))
      yield* whileTimePasses(queue.add("", { id: "a" }))
      const job = Effect.map(whileTimePasses(queue.get("a")), Option.getOrThrow)
      yield* TestClock.adjust("3 seconds")
      assert.deepStrictEqual(attempts, [1])
      yield* TestClock.adjust("3 seconds")
      assert.deepInclude(yield* job, { state: "delayed", attempts: 0, at, error: undefined })
      yield* TestClock.adjust("5 seconds")
      assert.deepStrictEqual([attempts, (yield* job).state], [[1, 1, 1], "completed"])
    }))

  it.effect("keeps its time if the clocks are set back", () =>
    Effect.gen(function*() {
      const { cluster, queue: open } = yield* startQueues
      for (const server of cluster.processes.values()) server.setWallClock(hourMs)
      const queue = yield* open()
      const at = new Date(hourMs + 60_000)
      yield* inBackground(queue.work(() => Effect.fail(new JobQueue.RetryLater({ at }))))
      yield* whileTimePasses(queue.add("", { id: "a" }))
      yield* TestClock.adjust("1 second")
      for (const server of cluster.processes.values()) server.setWallClock(-hourMs)
      yield* TestClock.adjust("12 seconds")
      assert.deepInclude(Option.getOrThrow(yield* whileTimePasses(queue.get("a"))), { state: "delayed", at })
    }))

  it("refuses anything but one delay or one time", () => {
    const wrong = [
      undefined,
      5,
      {},
      { delay: 1, at: 1 },
      { delay: -1 },
      { delay: undefined },
      { delay: "soon" },
      { after: 1 },
      ...[NaN, 1e16, "2030-01-01", new Date(NaN), null].map((at) => ({ at }))
    ]
    for (const given of wrong) assert.throws(() => new JobQueue.RetryLater(given as never), TypeError, /^RetryLater: /)
  })
})

it.effect("a job is not completed if its work returns RetryLater instead of throwing it", () =>
  Effect.gen(function*() {
    const queue = yield* (yield* startQueues).queue()
    yield* inBackground(queue.work(() => Effect.succeed(new JobQueue.RetryLater({ delay: "1 hour" }))))
    yield* whileTimePasses(queue.add("a"))
    yield* TestClock.adjust("1 second")
    assert.strictEqual((yield* whileTimePasses(queue.counts)).delayed, 1)
  }))

it.effect("a place that totalConcurrency gets back from a silent worker goes to an idle one", () =>
  Effect.gen(function*() {
    const { cluster, store } = yield* startCluster(1, { size: 1 })
    const queue = yield* queueOver(cluster.client)
    const keys = keysOf("jobs")
    const done = new Array<string>()
    const held = [
      [keys.worker("silent"), ""],
      [keys.job("a"), "1"],
      [keys.runningAt("silent", "a"), "[1,1,1,3]"]
    ] as const
    for (const [key, value] of held) yield* whileTimePasses(store.put(key, value))
    yield* inBackground(queue.work((text) => Effect.sync(() => void done.push(text)), { totalConcurrency: 1 }))
    yield* Effect.andThen(whileTimePasses(queue.add("next")), TestClock.adjust("1 second"))
    assert.deepStrictEqual(done, [])
    yield* Effect.andThen(whileTimePasses(queue.cancel("a")), TestClock.adjust("1 second"))
    assert.deepStrictEqual(done, ["next"])
  }))
