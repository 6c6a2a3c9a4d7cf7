/**
 * Job queues on a cluster in simulated time.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as JobQueue from "../../../src/features/queue/JobQueue.ts"
import * as Txn from "../../../src/layers/kv/client/Txn.ts"
import { whileTimePasses } from "../../../src/testing/TestCluster.ts"
import { inBackground, startQueues as start } from "./QueueProcesses.ts"

describe("a job queue", () => {
  it.effect("runs jobs by their priority, and otherwise in their order", () =>
    Effect.gen(function*() {
      const queue = yield* (yield* start).queue()
      for (const [payload, priority] of [["a", 0], ["low", -5], ["b", 0], ["higher", 2], ["high", 1]] as const) {
        yield* whileTimePasses(queue.add(payload, { priority, ...(payload === "a" ? { delay: 0 } : {}) }))
      }
      const done: Array<string> = []
      yield* inBackground(queue.work((payload) => Effect.sync(() => void done.push(payload))))
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(done, ["higher", "high", "a", "b", "low"])
      assert.deepStrictEqual(yield* whileTimePasses(queue.counts), {
        waiting: 0,
        running: 0,
        delayed: 0,
        failed: 0,
        completed: 0,
        workers: 1,
        isPaused: false
      })
    }))

  it.effect("tries a job again after growing pauses, as often as the job allows", () =>
    Effect.gen(function*() {
      const queue = yield* (yield* start).queue()
      const { id } = yield* whileTimePasses(
        queue.add("a", { attempts: 3, backoff: { first: "10 seconds", factor: 3 } })
      )
      const attempts: Array<number> = []
      yield* inBackground(queue.work((_, { attempt }) => {
        attempts.push(attempt)
        return Effect.fail(`attempt ${attempt}`)
      }))
      yield* TestClock.adjust("9 seconds")
      assert.deepStrictEqual(attempts, [1])
      yield* TestClock.adjust("2 seconds")
      assert.deepStrictEqual(attempts, [1, 2])
      const delayed = Option.getOrThrow(yield* whileTimePasses(queue.get(id)))
      assert.deepInclude(delayed, { state: "delayed", attempts: 2 })
      assert.match(delayed.error ?? "", /attempt 2/)
      yield* TestClock.adjust("28 seconds")
      assert.deepStrictEqual(attempts, [1, 2])
      yield* TestClock.adjust("1 minute")
      assert.deepStrictEqual(attempts, [1, 2, 3])
      const job = Option.getOrThrow(yield* whileTimePasses(queue.get(id)))
      assert.deepInclude(job, { id, state: "failed", payload: "a", attempts: 3 })
      assert.match(job.error ?? "", /attempt 3/)
    }))

  it.effect("does not try a job again that can't succeed", () =>
    Effect.gen(function*() {
      const queue = yield* (yield* start).queue()
      yield* whileTimePasses(queue.add("a"))
      yield* inBackground(queue.work(() => Effect.fail(new JobQueue.Unrecoverable("no address"))))
      yield* TestClock.adjust("1 second")
      const [job] = yield* whileTimePasses(Stream.runCollect(queue.jobs("failed")))
      assert.deepInclude(job, { payload: "a", attempts: 1 })
    }))

  it.effect("counts an attempt that interrupts itself", () =>
    Effect.gen(function*() {
      const queue = yield* (yield* start).queue()
      yield* whileTimePasses(queue.add("a", { attempts: 2, backoff: "10 seconds" }))
      let attempts = 0
      yield* inBackground(queue.work(() => ++attempts > 2 ? Effect.void : Effect.interrupt))
      yield* TestClock.adjust("5 seconds")
      assert.strictEqual(attempts, 1)
      yield* TestClock.adjust("20 seconds")
      const [job] = yield* whileTimePasses(Stream.runCollect(queue.jobs("failed")))
      assert.deepInclude(job, { payload: "a", attempts: 2 })
    }))

  it.effect("refuses progress that JSON does not have, without an end of the attempt", () =>
    Effect.gen(function*() {
      const queue = yield* (yield* start).queue({ attempts: 1 })
      yield* inBackground(
        queue.work((_, { progress }) => Effect.map(Effect.flip(progress(1n)), ({ message }) => message))
      )
      assert.match(String(yield* whileTimePasses(queue.run("a"))), /not applied: .*BigInt/)
    }))

  it.effect("ends an attempt that takes too long", () =>
    Effect.gen(function*() {
      const queue = yield* (yield* start).queue({ attempts: 1 })
      yield* whileTimePasses(queue.add("a", { timeLimit: "5 seconds" }))
      const ended = yield* Deferred.make<void>()
      yield* inBackground(queue.work(() => Effect.onInterrupt(Effect.never, () => Deferred.succeed(ended, undefined))))
      yield* TestClock.adjust("4 seconds")
      assert.isFalse(Deferred.isDoneUnsafe(ended))
      yield* TestClock.adjust("2 seconds")
      assert.isTrue(Deferred.isDoneUnsafe(ended))
      const [job] = yield* whileTimePasses(Stream.runCollect(queue.jobs("failed")))
      assert.match(job?.error ?? "", /the attempt was ended after its time limit of 5000 ms/)
    }))

  it.effect("adds a job with the same id once, until its record is gone", () =>
    Effect.gen(function*() {
      const queue = yield* (yield* start).queue()
      const add = () => whileTimePasses(queue.add("a", { id: "x", keep: "10 seconds" }))
      assert.deepStrictEqual(yield* add(), { id: "x", isNew: true })
      assert.deepStrictEqual(yield* add(), { id: "x", isNew: false })
      yield* inBackground(queue.work(() => Effect.void))
      yield* TestClock.adjust("1 second")
      assert.isFalse((yield* add()).isNew)
      yield* TestClock.adjust("40 seconds")
      assert.isTrue((yield* add()).isNew)
    }))

  it.effect("accepts infinite durations", () =>
    Effect.gen(function*() {
      const queue = yield* (yield* start).queue()
      yield* whileTimePasses(queue.add("held", { delay: Infinity }))
      yield* whileTimePasses(queue.add("fails", { backoff: { first: "10 seconds", longest: Infinity } }))
      const { id } = yield* whileTimePasses(queue.add("kept", { keep: Infinity, timeLimit: Infinity }))
      const done: Array<string> = []
      yield* inBackground(queue.work((payload) => {
        done.push(payload)
        return payload === "fails" ? Effect.fail("boom") : Effect.void
      }))
      yield* TestClock.adjust("5 seconds")
      assert.deepStrictEqual(done, ["fails", "kept"])
      assert.deepInclude(Option.getOrThrow(yield* whileTimePasses(queue.get(id))), { state: "completed" })
    }))

  it.effect("keeps the options of a job whose queue has null as the limit of groups", () =>
    Effect.gen(function*() {
      const source = yield* (yield* start).queue({ groupLimit: null as never })
      yield* whileTimePasses(source.add("a", { id: "a", group: "ada", priority: 3 }))
      const job = yield* Effect.flatMap(whileTimePasses(source.get("a")), Effect.fromOption)
      assert.deepInclude(job, { group: "ada", priority: 3 })
    }))

  it.effect("runs only so many jobs of a group at a time, and lets the others pass", () =>
    Effect.gen(function*() {
      const { queue } = yield* start
      const source = yield* queue({ groupLimit: 2 })
      const worker = yield* queue()
      const running = new Set<string>()
      const most = new Map<string, number>()
      const done: Array<string> = []
      for (let i = 0; i < 6; i++) yield* whileTimePasses(source.add(`ada ${i}`, { group: "a/da" }))
      yield* whileTimePasses(source.add("bob 0", { group: "bob" }))
      yield* inBackground(worker.work((payload) =>
        Effect.gen(function*() {
          const group = payload.slice(0, 3)
          running.add(payload)
          const count = [...running].filter((one) => one.startsWith(group)).length
          most.set(group, Math.max(count, most.get(group) ?? 0))
          yield* Effect.sleep("1 second")
          running.delete(payload)
          done.push(payload)
        }), { concurrency: 10 }))
      yield* TestClock.adjust("1500 millis")
      assert.deepStrictEqual(done.toSorted(), ["ada 0", "ada 1", "bob 0"])
      yield* TestClock.adjust("3 seconds")
      assert.deepStrictEqual(done.length, 7)
      assert.deepStrictEqual([...most].toSorted(), [["ada", 2], ["bob", 1]])
    }))

  it.effect("begins no job while it is paused", () =>
    Effect.gen(function*() {
      const { queue } = yield* start
      const source = yield* queue()
      const worker = yield* queue()
      const done: Array<string> = []
      yield* inBackground(worker.work((payload) => Effect.sync(() => void done.push(payload))))
      yield* whileTimePasses(source.pause)
      yield* whileTimePasses(source.add("a"))
      yield* whileTimePasses(source.add("b"))
      yield* TestClock.adjust("1 minute")
      assert.deepStrictEqual(done, [])
      assert.deepInclude(yield* whileTimePasses(source.counts), { waiting: 2, isPaused: true })
      yield* whileTimePasses(source.resume)
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(done, ["a", "b"])
    }))

  it.effect("stores a job together with other changes, or none of them", () =>
    Effect.gen(function*() {
      const { queue, store } = yield* start
      const emails = yield* queue()
      const order = (id: string) =>
        Effect.flatMap(
          emails.adding(`email ${id}`, { id }),
          (job) => store.txn(Txn.if(Txn.isMissing("order")).then(Txn.put("order", id), job))
        )
      assert.deepInclude(yield* whileTimePasses(order("1")), { succeeded: true })
      assert.deepInclude(yield* whileTimePasses(order("2")), { succeeded: false })
      const waiting = yield* whileTimePasses(Stream.runCollect(emails.jobs("waiting")))
      assert.deepStrictEqual(
        waiting.map(({ payload }) => payload),
        ["email 1"]
      )
    }))

  it.effect("lists, removes and repeats jobs in each state", () =>
    Effect.gen(function*() {
      const { queue } = yield* start
      const jobs = yield* queue({ attempts: 1 })
      const done: Array<string> = []
      const add = (id: string, options = {}) => whileTimePasses(jobs.add(id, { id, ...options }))
      const states = Effect.gen(function*() {
        const found: Array<string> = []
        for (const state of ["waiting", "delayed", "running", "completed", "failed"] as const) {
          for (const { id } of yield* whileTimePasses(Stream.runCollect(jobs.jobs(state)))) found.push(`${id} ${state}`)
        }
        return found
      })
      yield* add("first")
      yield* add("fails")
      yield* add("runs")
      yield* inBackground(jobs.work((payload) =>
        Effect.gen(function*() {
          if (payload === "runs") return yield* Effect.never
          if (payload === "fails") return yield* Effect.fail("boom")
          done.push(payload)
        })
      ))
      yield* TestClock.adjust("1 second")
      yield* add("waits")
      yield* add("grouped", { group: "a" })
      yield* add("late", { delay: "1 hour" })
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(yield* states, [
        "waits waiting",
        "grouped waiting",
        "late delayed",
        "runs running",
        "first completed",
        "fails failed"
      ])
      assert.strictEqual((yield* Effect.flip(whileTimePasses(jobs.remove("runs"))))._tag, "JobRunning")
      assert.strictEqual((yield* Effect.flip(whileTimePasses(jobs.remove("other"))))._tag, "JobNotFound")
      for (const id of ["waits", "grouped", "fails"]) yield* whileTimePasses(jobs.remove(id))
      for (const id of ["first", "late"]) yield* whileTimePasses(jobs.retry(id))
      assert.deepStrictEqual(yield* states, ["first waiting", "late waiting", "runs running"])
      yield* inBackground(jobs.work((payload) => Effect.sync(() => void done.push(payload))))
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(done, ["first", "first", "late"])
      assert.isTrue((yield* add("waits")).isNew)
    }))

  it.effect("lists each job once while they change their states", () =>
    Effect.gen(function*() {
      const jobs = yield* (yield* start).queue()
      const ids = ["a", "b", "c", "d", "e", "f", "g", "h"]
      for (const id of ids) yield* whileTimePasses(jobs.add(id, { id }))
      yield* inBackground(jobs.work(() => Effect.sleep(10)))
      const seen = new Set<string>()
      while (seen.size < 3) {
        const listed = yield* whileTimePasses(Stream.runCollect(jobs.jobs(["waiting", "running", "completed"])))
        assert.sameMembers(listed.map(({ id }) => id), ids)
        for (const { state } of listed) seen.add(state)
      }
    }))

  it.effect("tells what happens to its jobs", () =>
    Effect.gen(function*() {
      const { queue } = yield* start
      const source = yield* queue()
      const worker = yield* queue({ backoff: "1 second", attempts: 2 })
      const events: Array<string> = []
      yield* inBackground(
        Stream.runForEach(source.events, ({ id, type }) => Effect.sync(() => events.push(`${id} ${type}`)))
      )
      yield* inBackground(
        worker.work((payload, { progress }) =>
          Effect.andThen(progress(50), payload === "fails" ? Effect.fail("boom") : Effect.sleep(100))
        )
      )
      yield* TestClock.adjust("1 second")
      for (const id of ["a", "fails", "gone"]) {
        yield* whileTimePasses(source.add(id, { id, ...(id === "gone" ? { delay: "1 hour" } : {}) }))
        yield* TestClock.adjust("5 seconds")
      }
      yield* whileTimePasses(source.remove("gone"))
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(events, [
        "a added",
        "a started",
        "a progress",
        "a completed",
        "fails added",
        "fails started",
        "fails progress",
        "fails retrying",
        "fails started",
        "fails progress",
        "fails failed",
        "gone added",
        "gone removed"
      ])
    }))

  it.effect("tells that a job is tried again without a pause", () =>
    Effect.gen(function*() {
      const queue = yield* (yield* start).queue({ backoff: 0, attempts: 2 })
      const events: Array<string> = []
      yield* inBackground(Stream.runForEach(queue.events, ({ type }) => Effect.sync(() => events.push(type))))
      yield* inBackground(queue.work(() => Effect.fail("boom")))
      yield* TestClock.adjust("1 second")
      yield* whileTimePasses(queue.add("a"))
      yield* TestClock.adjust("2 seconds")
      assert.deepStrictEqual(events, ["added", "started", "retrying", "started", "failed"])
    }))

  it.effect("lets running jobs finish when it stops, and returns the others", () =>
    Effect.gen(function*() {
      const { queue } = yield* start
      const jobs = yield* queue({ attempts: 1 })
      for (const id of ["short", "long", "next"]) yield* whileTimePasses(jobs.add(id, { id, keep: 0 }))
      const done: Array<string> = []
      const worker = yield* Effect.forkChild(jobs.work(
        (payload) =>
          Effect.andThen(Effect.sleep(payload === "short" ? 5000 : 60_000), Effect.sync(() => done.push(payload))),
        { concurrency: 2, finishWithin: "30 seconds" }
      ))
      yield* TestClock.adjust("1 second")
      const stopping = yield* Effect.forkChild(Fiber.interrupt(worker))
      yield* TestClock.adjust("10 seconds")
      assert.deepStrictEqual(done, ["short"])
      assert.isUndefined(stopping.pollUnsafe())
      yield* TestClock.adjust("25 seconds")
      assert.isDefined(stopping.pollUnsafe())
      const waiting = yield* whileTimePasses(Stream.runCollect(jobs.jobs("waiting")))
      assert.deepStrictEqual(waiting.map(({ attempts, id }) => [id, attempts]).toSorted(), [["long", 0], ["next", 0]])
    }))

  it.effect("begins no job that it has claimed in advance when it stops", () =>
    Effect.gen(function*() {
      const queue = yield* (yield* start).queue()
      const names = Array.from({ length: 100 }, (_, i) => `job ${i}`)
      yield* whileTimePasses(Effect.forEach(names, (name) => queue.add(name), { concurrency: "unbounded" }))
      let started = 0
      const isStopped = yield* Deferred.make<void>()
      const worker = yield* Effect.forkChild(queue.work(
        () => ++started < 50 ? Effect.void : Effect.andThen(Deferred.succeed(isStopped, undefined), Effect.sleep(20)),
        { finishWithin: "10 seconds" }
      ))
      yield* Effect.forkChild(Effect.andThen(Deferred.await(isStopped), Fiber.interrupt(worker)))
      yield* TestClock.adjust("5 seconds")
      assert.strictEqual(started, 50)
      assert.deepInclude(yield* whileTimePasses(queue.counts), { waiting: 50, running: 0 })
    }))

  it.effect("keeps the order of jobs that were claimed in advance when one before them is slow", () =>
    Effect.gen(function*() {
      const queue = yield* (yield* start).queue()
      const names = Array.from({ length: 100 }, (_, i) => `job ${i}`)
      yield* whileTimePasses(Effect.forEach(names, (name) => queue.add(name), { concurrency: "unbounded" }))
      const done: Array<string> = []
      yield* inBackground(queue.work((name) => {
        done.push(name)
        return name === "job 40" ? Effect.sleep("1 second") : Effect.void
      }))
      yield* TestClock.adjust("5 seconds")
      assert.deepStrictEqual(done, names)
    }))

  it.effect("refuses options that make no sense, and says why", () =>
    Effect.gen(function*() {
      const { queue } = yield* start
      const jobs = yield* queue()
      for (
        const [options, problem] of [
          [{ attempts: 0 }, /attempts must be a whole number from 1/],
          [{ priority: 1001 }, /priority must be a whole number from -1000 to 1000/],
          [{ delay: "soon" }, /delay must be a duration, such as "10 minutes"/],
          [{ dealy: 1 }, /dealy/],
          [{ id: "" }, /id must be text that is not empty/],
          [{ backoff: { first: "1 second", factor: 0 } }, /backoff.factor must be a number from 1/]
        ] as const
      ) {
        const error = yield* Effect.flip(jobs.add("a", options as JobQueue.AddOptions))
        assert.match(error.message, problem)
      }
      assert.match(
        (yield* Effect.flip(jobs.work(() => Effect.void, { ttl: 0 }))).message,
        /ttl must be a duration above 0/
      )
      const error = yield* Effect.flip(jobs.add(1 as never))
      assert.match(error.message, /not applied: the payload is not valid/)
    }))
})
