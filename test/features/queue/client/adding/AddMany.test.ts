/**
 * Adds and removes many jobs at once.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import type * as JobQueue from "../../../../../src/features/queue/JobQueue.ts"
import { keysOf } from "../../../../../src/features/queue/model/QueueKeys.ts"
import { TooLarge } from "../../../../../src/services/errors/RaftErrors.ts"
import { whileTimePasses } from "../../../../../src/testing/TestCluster.ts"
import {
  fill,
  inBackground,
  Link,
  queueOver,
  startCluster,
  startQueues,
  startQueuesWith
} from "../../QueueProcesses.ts"

const { root } = keysOf("jobs")

const list = (length: number, options: JobQueue.AddOptions = {}) =>
  Array.from({ length }, (_, i) => ({ payload: String(i), ...options }))

const waiting = <B>(queue: JobQueue.JobQueue<string, B>) => whileTimePasses(Stream.runCollect(queue.jobs("waiting")))

describe("addMany", () => {
  it.effect("adds jobs in their order, with few commands", () =>
    Effect.gen(function*() {
      const link = new Link()
      const queue = yield* queueOver((yield* startCluster()).cluster.client, link)
      const jobs = [...list(300), { payload: "a", id: "a" }, { payload: "again", id: "a" }]
      const added = yield* whileTimePasses(queue.addMany(jobs))
      assert.strictEqual(link.writes, 5)
      assert.deepStrictEqual(added.at(-1), { id: "a", isNew: false })
      assert.deepStrictEqual(
        (yield* waiting(queue)).map(({ id, payload }) => ({ id, isNew: true, payload })),
        added.slice(0, -1).map(({ id, isNew }, i) => ({ id, isNew, payload: jobs[i]?.payload }))
      )
      assert.deepStrictEqual(yield* queue.addMany([]), [])
    }))

  it.effect("adds nothing if any job is wrong, or too large for the servers", () =>
    Effect.gen(function*() {
      const { client } = (yield* startCluster()).cluster
      const tooLarge = (bytes: number) => new TooLarge({ sizeBytes: bytes, limitBytes: 1 << 19 })
      const queue = yield* queueOver({
        ...client,
        propose: (command) => command.length > 1 << 19 ? tooLarge(command.length) : client.propose(command)
      })
      const cases = [
        ["text", "job at index 200: it has no field payload"],
        [{ payload: "", priority: 0.5 }, "job at index 200: priority must be"],
        [{ payload: 1n }, "job at index 200: the payload is not valid"],
        [{ payload: "x".repeat(1 << 19) }, String(1 << 19)]
      ] as const
      for (const [job, message] of cases) {
        const error = yield* Effect.flip(whileTimePasses(queue.addMany([...list(200), job as never])))
        assert.include(error.message, message)
      }
      assert.include((yield* Effect.flip(queue.addMany("a" as never))).message, "addMany takes an array")
      assert.deepStrictEqual(yield* waiting(queue), [])
    }))

  it.effect("says which jobs it has added before the store was full", () =>
    Effect.gen(function*() {
      const queue = yield* (yield* startQueuesWith({ storeBytesMax: 200_000 })).queue()
      const error = yield* Effect.flip(whileTimePasses(queue.addMany(list(2000))))
      if (error._tag !== "PartlyAdded") return assert.fail(error.message)
      assert.deepStrictEqual(error.uncertain, [])
      assert.deepStrictEqual((yield* waiting(queue)).map(({ id }) => id), error.added.map(({ id }) => id))
      assert.match(error.message, /has the first \d+ jobs of the list\. .* has failed: not applied/)
    }))
})

/** Starts a queue with a job in each state, and more of those that wait. */
const busy = Effect.gen(function*() {
  const { queue: open, store } = yield* startQueues
  const queue = yield* open({ attempts: 1 })
  const mayEnd = Latch.makeUnsafe()
  const started = [] as Array<string>
  const worker = yield* inBackground(queue.work((text, { log }) => {
    started.push(text)
    return Effect.andThen(
      log(text),
      text === "failed" ? Effect.fail(text) : text === "runs" ? mayEnd.await : Effect.void
    )
  }, { limit: { jobs: 1000, per: "1 hour" } }))
  yield* whileTimePasses(queue.addMany(["done", "failed", "runs"].map((id) => ({ payload: id, id, group: "g" }))))
  yield* TestClock.adjust("2 seconds")
  const more = [...list(330), ...list(5, { group: "g" }), ...list(5, { group: "h" }), ...list(10, { delay: "1 hour" })]
  yield* whileTimePasses(queue.addMany(more))
  return { queue, store, mayEnd, started, worker }
})

describe("drain", () => {
  it.effect("removes the jobs that wait or are delayed, and no others", () =>
    Effect.gen(function*() {
      const { mayEnd, queue } = yield* busy
      assert.strictEqual(yield* whileTimePasses(queue.drain), 350)
      const counts = { waiting: 0, delayed: 0, running: 1, failed: 1, completed: 1 }
      assert.deepInclude(yield* whileTimePasses(queue.counts), counts)
      yield* mayEnd.open
      for (const group of ["g", "h"]) yield* whileTimePasses(queue.run("next", { group }))
    }))

  it.effect("ends while others add, and leaves their jobs", () =>
    Effect.gen(function*() {
      const { client } = (yield* startCluster()).cluster
      const other = yield* queueOver(client)
      let added = 0
      const add = Effect.suspend(() => {
        added += 3
        return Effect.orDie(other.addMany([1, 0, -1].map((priority) => ({ payload: "new", priority }))))
      })
      const queue = yield* queueOver({ ...client, read: (...given) => Effect.tap(client.read(...given), () => add) })
      yield* whileTimePasses(other.addMany(list(400)))
      assert.strictEqual(yield* whileTimePasses(queue.drain), 400)
      assert.isAbove(added, 9)
      assert.strictEqual((yield* waiting(other)).length, added)
    }))
})

describe("delete", () => {
  it.effect("refuses while a job runs, and with force leaves no key", () =>
    Effect.gen(function*() {
      const { queue, store, worker } = yield* busy
      assert.deepInclude(yield* Effect.flip(whileTimePasses(queue.delete())), { _tag: "QueueBusy", running: 1 })
      assert.deepInclude(yield* whileTimePasses(queue.counts), { waiting: 340, isPaused: false })
      assert.include((yield* Effect.flip(queue.delete({ force: 1 as never }))).message, "force must be true or false")
      yield* whileTimePasses(queue.pause)
      yield* whileTimePasses(Fiber.interrupt(worker))
      assert.strictEqual(yield* whileTimePasses(queue.delete()), 353)
      assert.deepStrictEqual((yield* whileTimePasses(store.range({ prefix: root }))).items.map(({ key }) => key), [])
    }))

  it.effect("lets a worker go on whose job it has removed, and gives it no job while it is busy", () =>
    Effect.gen(function*() {
      const { mayEnd, queue, started } = yield* busy
      const events: Array<string> = []
      yield* inBackground(
        Stream.runForEach(queue.events, ({ id, type }) => Effect.sync(() => events.push(`${type} ${id}`)))
      )
      assert.strictEqual(yield* whileTimePasses(queue.delete({ force: true })), 353)
      yield* whileTimePasses(queue.add("next", { id: "next" }))
      yield* TestClock.adjust("3 seconds")
      assert.include(events, "removed runs")
      assert.isBelow(events.filter((event) => event === "started next").length, 4)
      yield* mayEnd.open
      yield* whileTimePasses(queue.result("next"))
      assert.deepStrictEqual(started, ["done", "failed", "runs", "next"])
      assert.deepInclude(yield* whileTimePasses(queue.counts), { completed: 1, failed: 0, workers: 1 })
    }))

  it.effect("removes a flow without starting its parent, as drain does", () =>
    Effect.gen(function*() {
      const { queue: open, store } = yield* startQueues
      const queue = yield* open()
      for (const remove of [queue.drain, queue.delete()]) {
        yield* whileTimePasses(queue.add("parent", { children: [...list(2), { payload: "", delay: "1 hour" }] }))
        yield* whileTimePasses(remove)
        yield* TestClock.adjust("2 seconds")
        assert.deepStrictEqual((yield* whileTimePasses(store.range({ prefix: "_titan/" }))).items, [])
      }
    }))

  it.effect("makes room in a full store", () =>
    Effect.gen(function*() {
      const { queue: open, store } = yield* startQueuesWith({ storeBytesMax: 200_000 })
      const queue = yield* open()
      yield* whileTimePasses(Effect.andThen(queue.addMany(list(20)), fill(store)))
      assert.strictEqual(yield* whileTimePasses(queue.delete()), 20)
    }))
})
