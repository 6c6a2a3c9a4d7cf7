/**
 * Jobs that a worker gets before it has time for them, and the ends of its attempts.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as JobQueue from "../../../../../src/features/queue/JobQueue.ts"
import { countJobs } from "../../../../../src/features/queue/PersistedQueueStore.ts"
import * as KeyValueClient from "../../../../../src/layers/kv/KeyValueClient.ts"
import { subscribe } from "../../../../../src/services/RaftClient.ts"
import { whileTimePasses } from "../../../../../src/testing/TestCluster.ts"
import { inBackground, Link, startCluster } from "../../QueueProcesses.ts"

const start = Effect.gen(function*() {
  const { cluster } = yield* startCluster()
  const program = Effect.fnUntraced(function*() {
    const link = new Link()
    const store = KeyValueClient.make(link.over(cluster.client))
    const queue = yield* Effect.provideService(
      JobQueue.make<number, void>({ name: "jobs", attempts: 2 }),
      KeyValueClient.KeyValueClient,
      store
    )
    return { link, queue }
  })
  return { program }
})

const add = (queue: JobQueue.JobQueue<number, void>, jobs: ReadonlyArray<number>) =>
  whileTimePasses(Effect.forEach(jobs, (job) => queue.add(job), { concurrency: "unbounded" }))

it.effect("quick jobs share their writes, and run in order", () =>
  Effect.gen(function*() {
    const { program } = yield* start
    const { link, queue } = yield* program()
    const jobs = Array.from({ length: 200 }, (_, i) => i)
    yield* add(queue, jobs)
    const before = link.writes
    const done: Array<number> = []
    yield* inBackground(queue.work((job) => Effect.sync(() => void done.push(job))))
    yield* TestClock.adjust("2 seconds")
    assert.deepStrictEqual(done, jobs)
    assert.isBelow(link.writes - before, 150)
  }))

it.effect("a worker with idle capacity needs no more commands for a job than one without", () =>
  Effect.gen(function*() {
    const writesAt = Effect.fnUntraced(function*(concurrency: number) {
      const { program } = yield* start
      const worker = yield* program()
      const { queue } = yield* program()
      yield* inBackground(worker.queue.work(() => Effect.sleep(20), { concurrency }))
      yield* TestClock.adjust("1 second")
      const before = worker.link.writes
      for (const job of [1, 2, 3]) yield* Effect.andThen(add(queue, [job]), TestClock.adjust(200))
      return worker.link.writes - before
    }, Effect.scoped)
    assert.deepStrictEqual([yield* writesAt(1), yield* writesAt(8)], [3, 3])
  }))

it.effect("quick and slow jobs run in order", () =>
  Effect.gen(function*() {
    const { program } = yield* start
    const { queue } = yield* program()
    const jobs = Array.from({ length: 40 }, (_, i) => i)
    yield* add(queue, jobs)
    const done: Array<number> = []
    const work = (job: number) =>
      Effect.andThen(Effect.sync(() => void done.push(job)), job % 4 === 3 ? Effect.sleep(60) : Effect.void)
    yield* inBackground(queue.work(work))
    yield* TestClock.adjust("10 seconds")
    assert.deepStrictEqual(done, jobs)
  }))

it.effect("a slow job does not hold up the jobs that were claimed with it", () =>
  Effect.gen(function*() {
    const { program } = yield* start
    const slow = yield* program()
    const other = yield* program()
    const jobs = Array.from({ length: 40 }, (_, i) => i)
    yield* add(slow.queue, jobs)
    const done: Array<number> = []
    const work = (job: number) =>
      Effect.andThen(job === 20 ? Effect.sleep("1 hour") : Effect.void, Effect.sync(() => done.push(job)))
    yield* inBackground(slow.queue.work((job) => Effect.asVoid(work(job))))
    yield* TestClock.adjust("1 second")
    yield* inBackground(other.queue.work((job) => Effect.asVoid(work(job))))
    yield* TestClock.adjust("2 seconds")
    assert.deepStrictEqual(done.toSorted((a, b) => a - b), jobs.filter((job) => job !== 20))
  }))

it.effect("the ends of quick jobs do not wait for a slow one that the worker has got with them", () =>
  Effect.gen(function*() {
    const { queue } = yield* (yield* start).program()
    yield* add(queue, [0, 1, 2, 3])
    yield* inBackground(queue.work((job) => job === 3 ? Effect.never : Effect.void))
    yield* TestClock.adjust("1 second")
    assert.deepInclude(yield* whileTimePasses(queue.counts), { waiting: 0, running: 1 })
  }))

it.effect("a worker that computes holds no other job while there is a second worker", () =>
  Effect.gen(function*() {
    const { program } = yield* start
    const programs = [yield* program(), yield* program()]
    const done: Array<number> = []
    for (const { link, queue } of programs) {
      // A program that computes sends nothing, and its timers don't help the others.
      const work = (job: number) =>
        Effect.suspend(() => {
          if (job !== 50) return Effect.succeed(done.push(job))
          link.cut()
          return Effect.never
        })
      yield* inBackground(queue.work((job) => Effect.asVoid(work(job))))
    }
    yield* TestClock.adjust("1 second")
    const { queue } = yield* program()
    yield* add(queue, Array.from({ length: 100 }, (_, i) => i))
    yield* TestClock.adjust("5 seconds")
    const counts = yield* whileTimePasses(queue.counts)
    for (const { link } of programs) link.restore()
    assert.deepInclude(counts, { waiting: 0, running: 1 })
    assert.lengthOf(done, 99)
  }))

it.effect("a worker of PersistedQueue needs one command for each quick job, and gets none in advance", () =>
  Effect.gen(function*() {
    const { program, run } = yield* startCluster(1, { size: 1 })
    const worker = yield* program
    const queue = yield* worker.texts()
    yield* whileTimePasses(Effect.replicateEffect(queue.offer("text"), 30, { concurrency: "unbounded" }))
    yield* whileTimePasses(queue.take(Effect.succeed))
    const { writes } = worker.link
    const takes = Effect.andThen(Effect.replicateEffect(queue.take(Effect.succeed), 20), countJobs("jobs"))
    assert.isAtMost((yield* run(takes)).running, 1)
    assert.isAtMost(worker.link.writes - writes, 22)
  }))

it.effect("a worker without a connection stops soon after the time to live of its lease", () =>
  Effect.gen(function*() {
    const { program } = yield* start
    const { link, queue } = yield* program()
    yield* add(queue, [1])
    const working = yield* Effect.forkChild(queue.work(() => Effect.sleep("5 seconds"), { ttl: "10 seconds" }))
    yield* TestClock.adjust("1 second")
    link.cut()
    yield* TestClock.adjust("10 seconds")
    const stopping = yield* Effect.forkChild(Fiber.interrupt(working))
    yield* TestClock.adjust("20 seconds")
    link.restore()
    assert.isDefined(stopping.pollUnsafe())
  }))

it.effect("a worker whose cluster is gone stops soon, although it can't store the end of its job", () =>
  Effect.gen(function*() {
    const { program } = yield* start
    const { link, queue } = yield* program()
    yield* add(queue, [1])
    const work = queue.work(() => Effect.sleep("3 seconds"), { finishWithin: "5 seconds" })
    const working = yield* Effect.forkChild(work)
    yield* TestClock.adjust("1 second")
    link.cut()
    const stopping = yield* Effect.forkChild(Fiber.interrupt(working))
    yield* TestClock.adjust("25 seconds")
    const stopped = stopping.pollUnsafe()
    link.restore()
    assert.isDefined(stopped)
  }))

it.effect("a worker that stops while a job is on its way returns it, and uses up no attempt", () =>
  Effect.gen(function*() {
    const { cluster, store } = yield* startCluster()
    let delayMs = 0
    const slow = KeyValueClient.make({
      ...cluster.client,
      subscribe: (request, options) =>
        Stream.tap(subscribe(cluster.client, request, options), () => Effect.sleep(delayMs))
    })
    const queueOn = (client: KeyValueClient.Service) =>
      Effect.provideService(
        JobQueue.make<string, void>({ name: "jobs", attempts: 1 }),
        KeyValueClient.KeyValueClient,
        client
      )
    const queue = yield* queueOn(slow)
    const source = yield* queueOn(store)
    const working = yield* Effect.forkChild(queue.work(() => Effect.void))
    yield* TestClock.adjust("1 second")
    delayMs = 500
    yield* whileTimePasses(source.add("text", { id: "a" }))
    // One message wakes the worker, and the next one has the job.
    yield* TestClock.adjust(700)
    assert.deepInclude(yield* whileTimePasses(source.counts), { running: 1 })
    yield* whileTimePasses(Fiber.interrupt(working))
    const job = Option.getOrThrow(yield* whileTimePasses(source.get("a")))
    assert.deepInclude(job, { state: "waiting", attempts: 0 })
  }))
