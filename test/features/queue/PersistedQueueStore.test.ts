/**
 * The guarantees that the memory, Redis and SQL stores of `PersistedQueue` give, on a cluster in
 * simulated time.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { inBackground, startCluster } from "./QueueProcesses.ts"

const { whileTimePasses } = TestCluster

/** Returns what a handler gets. */
const received = <A>(value: A, { attempts }: { readonly attempts: number }) => Effect.succeed([value, attempts])

const failing = () => Effect.fail("boom")

describe("the store of PersistedQueue", () => {
  it.effect("delivers jobs in the order in which they were added, by any program", () =>
    Effect.gen(function*() {
      const { program } = yield* startCluster()
      const a = yield* (yield* program).texts()
      const b = yield* (yield* program).texts()
      for (const [queue, text] of [[a, "1"], [b, "2"], [a, "3"], [b, "4"]] as const) {
        yield* whileTimePasses(queue.offer(text))
      }
      const taken = []
      for (const queue of [b, b, a, b]) {
        taken.push(yield* whileTimePasses(queue.take(received)))
        // A program gets its next job with the end of the last one, and returns it soon.
        yield* TestClock.adjust(500)
      }
      assert.deepStrictEqual(taken, [["1", 1], ["2", 1], ["3", 1], ["4", 1]])
    }))

  for (const maxAttempts of [Infinity, 2.5]) {
    it.effect(`takes jobs with maxAttempts ${maxAttempts}`, () =>
      Effect.gen(function*() {
        const queue = yield* (yield* (yield* startCluster()).program).texts({ maxAttempts })
        yield* whileTimePasses(queue.offer("1"))
        for (let i = 0; i < 2; i++) yield* whileTimePasses(Effect.flip(queue.take(failing)))
        assert.deepStrictEqual(yield* whileTimePasses(queue.take(received)), ["1", 3])
      }))
  }

  it.effect("tries a job again although its schedule dies, or its error can't be read", () =>
    Effect.gen(function*() {
      const worker = yield* (yield* startCluster()).program
      const queue = yield* worker.texts()
      const dying = yield* worker.texts({ retrySchedule: Schedule.modifyDelay(Schedule.forever, Effect.die) })
      const unreadable = Object.defineProperty({}, "_tag", { get: () => assert.fail("no tag") })
      yield* whileTimePasses(queue.offer("1"))
      yield* whileTimePasses(Effect.exit(dying.take(failing)))
      yield* whileTimePasses(Effect.exit(queue.take(() => Effect.fail(unreadable))))
      assert.deepStrictEqual(yield* whileTimePasses(queue.take(received)), ["1", 3])
    }))

  it.effect("leaves the next job to others if a program takes only one and then computes", () =>
    Effect.gen(function*() {
      const { program } = yield* startCluster()
      const a = yield* program
      const b = yield* program
      const first = yield* a.texts()
      const second = yield* b.texts()
      for (const text of ["1", "2"]) yield* whileTimePasses(first.offer(text))
      yield* whileTimePasses(Effect.map(first.take(received), () => a.link.cut()))
      const next = yield* whileTimePasses(second.take(received))
      a.link.restore()
      assert.deepStrictEqual(next, ["2", 1])
    }))

  it.effect("a waiting worker gets a new job at once", () =>
    Effect.gen(function*() {
      const { program } = yield* startCluster()
      const queue = yield* (yield* program).texts()
      const worker = yield* Effect.forkChild(Effect.replicateEffect(queue.take(received), 3))
      yield* TestClock.adjust("1 minute")
      for (const text of ["1", "2", "3"]) {
        yield* whileTimePasses((yield* (yield* program).texts()).offer(text))
        // Requests and their answers need steps of their own.
        for (let ms = 0; ms < 150; ms += 10) yield* TestClock.adjust(10)
      }
      assert.deepStrictEqual(worker.pollUnsafe()?._tag, "Success")
    }))

  it.effect("adds a job with the same id only once, until its record is removed", () =>
    Effect.gen(function*() {
      const { program } = yield* startCluster()
      const worker = yield* program
      const queue = yield* worker.texts()
      assert.strictEqual(yield* whileTimePasses(queue.offer("1", { id: "a" })), "a")
      yield* whileTimePasses(queue.offer("2", { id: "a" }))
      assert.deepStrictEqual(yield* whileTimePasses(queue.take(received)), ["1", 1])
      yield* whileTimePasses(queue.offer("3", { id: "a" }))
      yield* whileTimePasses(queue.offer("4", { id: "b" }))
      assert.deepStrictEqual(yield* whileTimePasses(queue.take(received)), ["4", 1])
      yield* TestClock.adjust("10 seconds")
      const options = { timeToLive: Duration.seconds(10), failedTimeToLive: undefined }
      yield* whileTimePasses(worker.store.cleanup(options))
      yield* whileTimePasses(queue.offer("5", { id: "a" }))
      assert.deepStrictEqual(yield* whileTimePasses(queue.take(received)), ["5", 1])
    }))

  it.effect("adds a job again after it has ended, if it is deduplicated until then", () =>
    Effect.gen(function*() {
      const { program } = yield* startCluster()
      const queue = yield* (yield* program).texts({ maxAttempts: 1 })
      const offer = (text: string) => whileTimePasses(queue.offer(text, { id: "a", deduplicate: "untilExecuted" }))
      yield* offer("1")
      yield* offer("ignored")
      const during = queue.take((text) =>
        Effect.as(queue.offer("ignored", { id: "a", deduplicate: "untilExecuted" }), text)
      )
      assert.strictEqual(yield* whileTimePasses(during), "1")
      yield* offer("2")
      assert.strictEqual(yield* Effect.flip(whileTimePasses(queue.take(failing))), "boom")
      yield* offer("3")
      assert.deepStrictEqual(yield* whileTimePasses(queue.take(received)), ["3", 1])
    }))

  it.effect("retries a failed job after its delay, and gives up after the last attempt", () =>
    Effect.gen(function*() {
      const { program } = yield* startCluster()
      const queue = yield* (yield* program).texts({
        maxAttempts: 2,
        retrySchedule: Schedule.spaced("10 seconds").pipe(Schedule.map(() => Effect.succeed(0)))
      })
      yield* whileTimePasses(queue.offer("1", { id: "a" }))
      yield* Effect.flip(whileTimePasses(queue.take(failing)))
      const second = yield* Effect.forkChild(Effect.flip(queue.take((_, { attempts }) => Effect.fail(attempts))))
      yield* TestClock.adjust("9 seconds")
      assert.isUndefined(second.pollUnsafe())
      yield* TestClock.adjust("2 seconds")
      assert.strictEqual(yield* Fiber.join(second), 2)
      yield* whileTimePasses(queue.offer("1", { id: "a" }))
      yield* whileTimePasses(queue.offer("2"))
      assert.deepStrictEqual(yield* whileTimePasses(queue.take(received)), ["2", 1])
    }))

  it.effect("delivers a delayed job when its time has come, and not before", () =>
    Effect.gen(function*() {
      const { program } = yield* startCluster()
      const queue = yield* (yield* program).texts()
      yield* whileTimePasses(queue.offer("late", { delay: "30 seconds" }))
      yield* whileTimePasses(queue.offer("soon", { delay: "10 seconds" }))
      yield* whileTimePasses(queue.offer("now"))
      const taken: Array<string> = []
      yield* inBackground(Effect.forever(queue.take((text) => Effect.sync(() => taken.push(text)))))
      yield* TestClock.adjust("9 seconds")
      assert.deepStrictEqual(taken, ["now"])
      yield* TestClock.adjust("2 seconds")
      assert.deepStrictEqual(taken, ["now", "soon"])
      yield* whileTimePasses(queue.offer("sooner", { delay: "5 seconds" }))
      yield* TestClock.adjust("6 seconds")
      assert.deepStrictEqual(taken, ["now", "soon", "sooner"])
      yield* TestClock.adjust("20 seconds")
      assert.deepStrictEqual(taken, ["now", "soon", "sooner", "late"])
    }))

  it.effect("an interrupted attempt does not count", () =>
    Effect.gen(function*() {
      const { program } = yield* startCluster()
      const queue = yield* (yield* program).texts({ maxAttempts: 1 })
      yield* whileTimePasses(queue.offer("1"))
      const worker = yield* Effect.forkChild(queue.take(() => Effect.never))
      yield* TestClock.adjust("1 second")
      yield* whileTimePasses(Fiber.interrupt(worker))
      assert.deepStrictEqual(yield* whileTimePasses(queue.take(received)), ["1", 1])
    }))

  it.effect("skips a job that the schema of the queue can't decode", () =>
    Effect.gen(function*() {
      const { program } = yield* startCluster()
      const worker = yield* program
      yield* whileTimePasses((yield* worker.texts()).offer("text", { id: "a" }))
      const queue = yield* worker.queue(Schema.Int)
      yield* whileTimePasses(queue.offer(1))
      assert.deepStrictEqual(yield* whileTimePasses(queue.take(received)), [1, 1])
    }))

  it.effect("refuses names and ids that can't be keys, and says so", () =>
    Effect.gen(function*() {
      const { program } = yield* startCluster()
      const worker = yield* program
      const queue = yield* worker.texts()
      const long = yield* Effect.flip(queue.offer("text", { id: "x".repeat(4046), delay: "1 second" }))
      assert.match(long.message, /^job "x{60}…" was not added to queue "jobs": not applied: .*4,?096 bytes/)
      const unnamed = yield* worker.texts({ name: "" })
      for (const error of [yield* Effect.flip(unnamed.offer("text")), yield* Effect.flip(unnamed.take(received))]) {
        assert.match(String(error), /not applied: the name of a queue must not be empty/)
      }
    }))
})
