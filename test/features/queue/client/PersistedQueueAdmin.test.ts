/**
 * Counts of jobs, and dead letters.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Data from "effect/Data"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Queue from "../../../../src/features/queue/PersistedQueueStore.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { inBackground, startCluster } from "../QueueProcesses.ts"

const { whileTimePasses } = TestCluster

class Broken extends Data.TaggedError("Broken")<{ readonly message: string }> {}

const boom = () => Effect.fail(new Broken({ message: "boom" }))

describe("failed jobs", () => {
  it.effect("are listed with their error, and can be run again or deleted", () =>
    Effect.gen(function*() {
      const { program, run } = yield* startCluster()
      const queue = yield* (yield* program).texts({ name: "a/b", maxAttempts: 1 })
      for (const id of ["1", "2/x", "3"]) {
        yield* whileTimePasses(queue.offer(`text ${id}`, { id }))
        yield* Effect.flip(whileTimePasses(queue.take(boom)))
      }
      const failed = run(Stream.runCollect(Queue.failedJobs("a/b")))
      const [first, ...others] = yield* failed
      assert.deepInclude(first, { id: "1", element: "text 1", attempts: 1 })
      assert.match(first?.error ?? "", /^Broken: boom\n/)
      assert.deepStrictEqual(others.map(({ id }) => id), ["2/x", "3"])

      yield* run(Queue.deleteJob("a/b", "1"))
      yield* run(Queue.retryJob("a/b", "2/x"))
      assert.deepStrictEqual((yield* failed).map(({ id }) => id), ["3"])
      const taken = queue.take((text, { attempts, id }) => Effect.succeed([text, id, attempts]))
      assert.deepStrictEqual(yield* whileTimePasses(taken), ["text 2/x", "2/x", 1])
      yield* whileTimePasses(queue.offer("another", { id: "1" }))
      assert.deepStrictEqual(yield* whileTimePasses(taken), ["another", "1", 1])
    }))

  it.effect("include jobs that the schema of the queue can't decode", () =>
    Effect.gen(function*() {
      const { program, run } = yield* startCluster()
      const worker = yield* program
      yield* whileTimePasses((yield* worker.texts()).offer("text"))
      const queue = yield* worker.queue(Schema.Int)
      yield* whileTimePasses(queue.offer(1))
      yield* whileTimePasses(queue.take(Effect.succeed))
      const [job] = yield* run(Stream.runCollect(Queue.failedJobs("jobs")))
      assert.match(job?.error ?? "", /Expected an integer|Expected number/)
    }))

  it.effect("wake a worker when they are run again", () =>
    Effect.gen(function*() {
      const { program, run } = yield* startCluster()
      const queue = yield* (yield* program).texts({ maxAttempts: 1 })
      yield* whileTimePasses(queue.offer("text", { id: "a" }))
      yield* Effect.flip(whileTimePasses(queue.take(boom)))
      const worker = yield* Effect.forkChild(queue.take(Effect.succeed))
      yield* TestClock.adjust("5 seconds")
      yield* run(Queue.retryJob("jobs", "a"))
      yield* TestClock.adjust("1 second")
      assert.strictEqual(worker.pollUnsafe()?._tag, "Success")
    }))

  it.effect("are removed after their own time to live", () =>
    Effect.gen(function*() {
      const { program, run } = yield* startCluster()
      const worker = yield* program
      const queue = yield* worker.texts({ maxAttempts: 1 })
      const fail = Effect.flip(Effect.andThen(queue.offer("text"), queue.take(boom)))
      yield* whileTimePasses(fail)
      yield* TestClock.adjust("5 seconds")
      yield* whileTimePasses(fail)
      const cleanup = (failedTimeToLive?: Duration.Duration) =>
        whileTimePasses(worker.store.cleanup({ timeToLive: Duration.zero, failedTimeToLive }))
      yield* cleanup()
      assert.strictEqual((yield* run(Queue.countJobs("jobs"))).failed, 2)
      yield* cleanup(Duration.seconds(5))
      assert.strictEqual((yield* run(Queue.countJobs("jobs"))).failed, 1)
    }))

  it.effect("are the only ones that can be run again or deleted", () =>
    Effect.gen(function*() {
      const { program, run } = yield* startCluster()
      const queue = yield* (yield* program).texts()
      yield* whileTimePasses(queue.offer("text", { id: "a" }))
      for (const change of [Queue.retryJob("jobs", "a"), Queue.deleteJob("jobs", "b")]) {
        const error = yield* Effect.flip(run(change))
        assert.match(error.message, /^not applied: queue "jobs" has no failed job "[ab]"; failedJobs lists/)
      }
      const unnamed = yield* Effect.flip(run(Queue.countJobs("")))
      assert.strictEqual(unnamed.message, "not applied: the name of a queue must not be empty")
    }))
})

it.effect("the jobs of a queue are counted by state", () =>
  Effect.gen(function*() {
    const { program, run } = yield* startCluster()
    const queue = yield* (yield* program).texts({ maxAttempts: 2, retrySchedule: everyMinute })
    for (let i = 0; i < 4; i++) yield* whileTimePasses(queue.offer("text"))
    yield* whileTimePasses(queue.offer("text", { delay: "1 minute" }))
    yield* Effect.flip(whileTimePasses(queue.take(boom)))
    yield* inBackground(queue.take(() => Effect.never))
    yield* TestClock.adjust("1 second")
    assert.deepStrictEqual(yield* run(Queue.countJobs("jobs")), { waiting: 2, running: 1, delayed: 2, failed: 0 })
  }))

const everyMinute = Schedule.map(Schedule.spaced("1 minute"), () => Effect.succeed(0))
