/**
 * Attempts that end badly, and workers whose store is full or out of reach.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import { keysOf } from "../../../../../src/features/queue/model/QueueKeys.ts"
import { encodeHeader } from "../../../../../src/features/queue/model/QueueRecords.ts"
import * as Txn from "../../../../../src/layers/kv/client/Txn.ts"
import { whileTimePasses } from "../../../../../src/testing/TestCluster.ts"
import { fill, inBackground, Link, queueOver, startQueuesWith } from "../../QueueProcesses.ts"

const start = startQueuesWith({ size: 1 })

const keys = keysOf("jobs")

class Unreadable extends Error {
  override get message(): string {
    throw new Error("no body")
  }
}

it.effect("an attempt has failed although its error throws when it is read", () =>
  Effect.gen(function*() {
    const queue = yield* (yield* start).queue({ attempts: 2, backoff: 100 })
    yield* inBackground(queue.work(() => Effect.die(new Unreadable())))
    const { message } = yield* Effect.flip(whileTimePasses(queue.run("a")))
    assert.include(message, "after 2 attempts: the attempt has failed with an error that throws when it is read")
  }))

const noEffect = (): Effect.Effect<void> => "no effect" as never

it.effect("only the attempt fails if the work or a step is no effect", () =>
  Effect.gen(function*() {
    const queue = yield* (yield* start).queue({ attempts: 1 })
    yield* inBackground(
      queue.workflow((kind, job) =>
        kind === "work" ? noEffect() : job.step("a", kind === "step" ? noEffect : Promise.resolve() as never)
      )
    )
    for (const kind of ["work", "step", "promise"]) {
      assert.include((yield* Effect.flip(whileTimePasses(queue.run(kind)))).message, "must be an effect; wrap")
    }
  }))

it.effect("a worker dies with the reason if a function within its work returns no effect", () =>
  Effect.gen(function*() {
    const queue = yield* (yield* start).queue()
    yield* whileTimePasses(queue.add("a"))
    const worker = queue.work(() => Effect.flatMap(Effect.yieldNow, noEffect))
    assert.match(String(yield* whileTimePasses(Effect.exit(worker))), /Die.*Not a valid effect: no effect/)
  }))

it.effect("run does not call a job removed that was there before, and has left no record", () =>
  Effect.gen(function*() {
    const queue = yield* (yield* start).queue()
    yield* whileTimePasses(queue.add("a", { id: "a", keep: 0 }))
    yield* inBackground(queue.work(() => Effect.sleep("1 second")))
    const error = yield* Effect.flip(whileTimePasses(queue.run("a", { id: "a" })))
    assert.strictEqual(error._tag, "JobNotFound")
    assert.include(error.message, "it was completed and its record is gone")
  }))

describe("a job that the schema of a worker refuses", () => {
  const payload = Schema.String.check(Schema.isPattern(/^email/))

  for (const attempts of [1, 10]) {
    it.effect(
      `waits for a worker that knows it, and keeps its ${attempts} attempts`,
      () =>
        Effect.gen(function*() {
          const { queue } = yield* start
          const earlier = yield* queue({ payload })
          const later = yield* queue({ attempts })
          const working = yield* Effect.forkChild(earlier.work(() => Effect.void))
          yield* whileTimePasses(later.add("sms", { id: "sms" }))
          yield* TestClock.adjust("2 seconds")
          assert.strictEqual(yield* whileTimePasses(later.run("email")), null)
          yield* whileTimePasses(Fiber.interrupt(working))
          yield* inBackground(later.work((_, { attempt }) => Effect.succeed(attempt)))
          assert.strictEqual(yield* whileTimePasses(later.result("sms")), 1)
        })
    )
  }

  it.effect("fails in the end if no worker knows it", () =>
    Effect.gen(function*() {
      const { queue, store } = yield* start
      const header = { attempts: 0, payloadBytes: 5, isCustomId: true, maxAttempts: 0, options: { declines: 69 } }
      const stored = [Txn.put(keys.job("a"), "\"sms\""), Txn.put(keys.waitingAt("0", "a"), encodeHeader(header))]
      yield* whileTimePasses(store.txn(Txn.all(...stored)))
      const jobs = yield* queue({ payload })
      yield* inBackground(jobs.work(() => Effect.void))
      const state = Effect.map(whileTimePasses(jobs.get("a")), Option.getOrThrow)
      yield* TestClock.adjust("50 seconds")
      assert.deepInclude(yield* state, { state: "delayed", attempts: 0 })
      yield* TestClock.adjust("15 seconds")
      assert.deepInclude(yield* state, { state: "failed", attempts: 1 })
      assert.include((yield* state).error, "email")
    }))
})

describe("a full store", () => {
  const startFull = startQueuesWith({ size: 1, storeBytesMax: 1 << 20 })

  it.effect("keeps the id of a job reserved that ends meanwhile", () =>
    Effect.gen(function*() {
      const { queue, store } = yield* startFull
      const jobs = yield* queue()
      const started: Array<string> = []
      const work = (text: string) => Effect.as(Effect.sleep(3000), text.repeat(started.push(text) * 200))
      yield* inBackground(jobs.work(work, { concurrency: 2 }))
      for (const id of ["a", "b"]) yield* whileTimePasses(jobs.add(id, { id }))
      yield* whileTimePasses(fill(store))
      yield* TestClock.adjust("8 seconds")
      yield* whileTimePasses(store.deleteRange("filler/"))
      yield* TestClock.adjust("5 seconds")
      for (const id of ["a", "b"]) assert.isFalse((yield* whileTimePasses(jobs.add(id, { id }))).isNew)
      assert.lengthOf(String(yield* whileTimePasses(jobs.result("b"))), 400)
      assert.deepStrictEqual(started, ["a", "b"])
    }))

  it.effect("is emptied by its workers", () =>
    Effect.gen(function*() {
      const { queue, store } = yield* startFull
      const jobs = yield* queue({ backoff: 100 })
      yield* inBackground(jobs.work((_, { attempt }) => attempt === 1 ? Effect.fail("x".repeat(999)) : Effect.void))
      yield* whileTimePasses(Effect.replicateEffect(jobs.add("x".repeat(20_000), { delay: "5 seconds" }), 20))
      yield* whileTimePasses(fill(store))
      yield* TestClock.adjust("15 seconds")
      assert.deepInclude(yield* whileTimePasses(jobs.counts), { waiting: 0, delayed: 0, running: 0, failed: 0 })
    }))
})

it.effect(
  "a worker that was cut off for longer than its lease keeps a finished job that nobody has taken",
  () =>
    Effect.gen(function*() {
      const { cluster, queue } = yield* start
      const link = new Link()
      const source = yield* queue()
      let starts = 0
      const worker = yield* queueOver(cluster.client, link)
      yield* inBackground(worker.work(() => Effect.sleep(2000 + starts++), { ttl: "3 seconds" }))
      yield* whileTimePasses(source.add("a", { id: "a", attempts: 1 }))
      yield* TestClock.adjust("1 second")
      link.cut()
      yield* TestClock.adjust("8 seconds")
      assert.deepInclude(yield* whileTimePasses(source.counts), { workers: 0 })
      link.restore()
      yield* TestClock.adjust("3 seconds")
      assert.deepInclude(yield* whileTimePasses(source.counts), { completed: 1, workers: 1 })
      assert.strictEqual(starts, 1)
    })
)
