/**
 * Results of jobs, and the records that keep them.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { LeaderClock } from "../../../../src/features/queue/client/LeaderClock.ts"
import { cleanup } from "../../../../src/features/queue/client/managing/RetryAndRemove.ts"
import * as JobQueue from "../../../../src/features/queue/JobQueue.ts"
import * as KeyValueClient from "../../../../src/layers/kv/KeyValueClient.ts"
import { whileTimePasses } from "../../../../src/testing/TestCluster.ts"
import { inBackground, startQueues as start } from "../QueueProcesses.ts"

describe("the result of a job", () => {
  it.effect("returns the result of a job, and keeps it for a while", () =>
    Effect.gen(function*() {
      const { queue } = yield* start
      const source = yield* queue({ result: Schema.Int })
      const worker = yield* queue({ result: Schema.Int })
      yield* inBackground(
        worker.work((payload) => payload === "" ? Effect.fail("empty") : Effect.succeed(payload.length))
      )
      assert.strictEqual(yield* whileTimePasses(source.run("four")), 4)
      const { id } = yield* whileTimePasses(source.add("seven", { keep: "10 seconds" }))
      assert.strictEqual(yield* whileTimePasses(source.result(id)), 5)
      assert.deepInclude(Option.getOrThrow(yield* whileTimePasses(source.get(id))), {
        state: "completed",
        payload: "seven",
        result: 5
      })
      yield* TestClock.adjust("40 seconds")
      assert.strictEqual((yield* Effect.flip(whileTimePasses(source.result(id))))._tag, "JobNotFound")
      const failed = yield* Effect.flip(whileTimePasses(source.run("", { attempts: 1 })))
      assert.strictEqual(failed._tag, "JobFailed")
      assert.match(failed.message, /^job ".*" of queue ".*" has failed after 1 attempt: .*empty.*$/)
    }))

  it.effect("does not repeat a job whose result is too large", () =>
    Effect.gen(function*() {
      const queue = yield* (yield* start).queue({ keep: "1 hour" })
      yield* inBackground(queue.work(() => Effect.succeed("x".repeat(8 << 20))))
      const failed = yield* Effect.flip(whileTimePasses(queue.run("a")))
      assert.match(failed.message, /has failed after 1 attempt: the work is done, but .*result/)
    }))

  it.effect("returns a result that is as large as the servers allow", () =>
    Effect.gen(function*() {
      const queue = yield* (yield* start).queue()
      yield* inBackground(queue.work((text) => Effect.succeed(text.repeat(2 << 20))))
      assert.lengthOf(String(yield* whileTimePasses(queue.run("x"))), 2 << 20)
    }))

  it.effect("fails a job whose payload and result are together too large for a record", () =>
    Effect.gen(function*() {
      const queue = yield* (yield* start).queue()
      yield* inBackground(queue.work(() => Effect.succeed("x".repeat(1 << 19))))
      const failed = yield* Effect.flip(whileTimePasses(queue.run("a".repeat(15 << 19))))
      assert.include(failed.message, "the work is done, but its payload and result together exceed 8388608 bytes")
    }))

  it.effect("removes each record when its time has passed", () =>
    Effect.gen(function*() {
      const { queue, store } = yield* start
      const jobs = yield* queue()
      const working = yield* Effect.forkChild(jobs.work(() => Effect.succeed(1)))
      for (const seconds of [5, 10]) yield* whileTimePasses(jobs.add("a", { id: `${seconds}`, keep: seconds * 1000 }))
      yield* TestClock.adjust("4 seconds")
      assert.deepInclude(yield* whileTimePasses(jobs.counts), { completed: 2 })
      yield* TestClock.adjust("3 seconds")
      assert.deepInclude(yield* whileTimePasses(jobs.counts), { completed: 1 })
      yield* TestClock.adjust("5 seconds")
      yield* whileTimePasses(Fiber.interrupt(working))
      assert.deepStrictEqual((yield* whileTimePasses(store.range({ prefix: "_titan/queues/" }))).items, [])
    }))

  it.effect("outlasts the cleanup of PersistedQueue, if the job says how long it is kept", () =>
    Effect.gen(function*() {
      const { queue, store } = yield* start
      const jobs = yield* queue()
      yield* inBackground(jobs.work((payload) => Effect.succeed(payload)))
      const { id } = yield* whileTimePasses(jobs.add("a", { keep: "60 days" }))
      yield* TestClock.adjust("5 seconds")
      const clock = new LeaderClock(store, yield* Clock.Clock)
      yield* whileTimePasses(cleanup(store, clock, { timeToLive: Duration.zero, failedTimeToLive: undefined }))
      assert.strictEqual(yield* whileTimePasses(jobs.result(id)), "a")
    }))

  it.effect("waits for a result without reading the other jobs", () =>
    Effect.gen(function*() {
      const { queue, store } = yield* start
      const source = yield* Effect.provideService(JobQueue.make({ name: "jobs" }), KeyValueClient.KeyValueClient, {
        ...store,
        scan: () => Stream.die("a scan")
      })
      yield* inBackground((yield* queue()).work((payload) => Effect.succeed(payload)))
      assert.strictEqual(yield* whileTimePasses(source.run("a", { delay: "25 seconds" })), "a")
    }))

  it.effect("finds a job that changes its state meanwhile", () =>
    Effect.gen(function*() {
      const { store } = yield* start
      // The job begins before the delayed jobs are read, and after the running ones.
      const begin = Effect.gen(function*() {
        const [delayed] = yield* Stream.runCollect(store.scan({ prefix: "_titan/queues/jobs/delayed/" }))
        if (delayed === undefined) return
        yield* store.delete(delayed.key)
        yield* store.put("_titan/queues/jobs/running/1/x", delayed.value)
      })
      const client: KeyValueClient.Service = {
        ...store,
        scan: (keys, options) => {
          const isDelayed = JSON.stringify(keys).includes("/delayed/")
          return Stream.unwrap(Effect.as(isDelayed ? Effect.orDie(begin) : Effect.void, store.scan(keys, options)))
        }
      }
      const queue = yield* Effect.provideService(
        JobQueue.make({ name: "jobs" }),
        KeyValueClient.KeyValueClient,
        client
      )
      yield* whileTimePasses(queue.add("a", { id: "x", delay: "1 hour" }))
      assert.isTrue(Option.isSome(yield* whileTimePasses(queue.get("x"))))
    }))

  it.effect("reserves a chosen id for a day after waiting for the result", () =>
    Effect.gen(function*() {
      const queue = yield* (yield* start).queue()
      let attempts = 0
      yield* inBackground(queue.work(() => Effect.sync(() => ++attempts)))
      assert.strictEqual(yield* whileTimePasses(queue.run("a", { id: "x" })), 1)
      // The record of a job without an id would be gone by now.
      yield* TestClock.adjust("70 seconds")
      assert.strictEqual(yield* whileTimePasses(queue.run("a", { id: "x" })), 1)
    }))
})
