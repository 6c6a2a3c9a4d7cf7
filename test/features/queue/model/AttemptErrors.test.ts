/** The errors that a job keeps of its attempts. */
import { assert, describe, it } from "@effect/vitest"
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Option from "effect/Option"
import * as Schedule from "effect/Schedule"
import * as Struct from "effect/Struct"
import * as TestClock from "effect/testing/TestClock"
import * as JobQueue from "../../../../src/features/queue/JobQueue.ts"
import { errorLines } from "../../../../src/features/queue/model/AttemptErrors.ts"
import { keysOf } from "../../../../src/features/queue/model/QueueKeys.ts"
import * as Txn from "../../../../src/layers/kv/client/Txn.ts"
import type * as KeyValueClient from "../../../../src/layers/kv/KeyValueClient.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { fill, inBackground, Link, queueOver, startCluster, startQueuesWith } from "../QueueProcesses.ts"

const run = TestCluster.whileTimePasses

const startQueues = startQueuesWith({ size: 1 })

const keys = keysOf("jobs")

class MailError extends Data.TaggedError("MailError")<{ readonly code: number; readonly cause?: unknown }> {}

const failing = (_: string, { attempt }: JobQueue.RunningJob) => Effect.fail(new MailError({ code: attempt }))

const errorsOf = <B>(queue: JobQueue.JobQueue<string, B>, id: string) =>
  Effect.map(run(queue.get(id)), (job) => Option.getOrThrow(job).errors)

const attemptsOf = <B>(queue: JobQueue.JobQueue<string, B>, id: string) =>
  Effect.map(errorsOf(queue, id), (errors) => errors?.map(({ attempt, tag }) => `${attempt} ${tag}`))

const reportKeys = (store: KeyValueClient.Service) =>
  Effect.map(
    run(store.range({ prefix: keys.root })),
    ({ items }) => items.map(({ key }) => key).filter((key) => /\/(errors|logs)\//.test(key))
  )

it("an error has a line for itself and for each cause", () => {
  const cause = { tag: "Error", message: "refused", fields: { port: 25 }, cause: { tag: "A", message: "", fields: {} } }
  assert.deepStrictEqual(errorLines({ tag: "MailError", message: "", fields: { code: 552 }, cause }), [
    "MailError: {\"code\":552}",
    "caused by Error: refused {\"port\":25}",
    "caused by A"
  ])
})

describe("the errors of a job", () => {
  it.effect("are in get and in the failure of run, with their attempts and times", () =>
    Effect.gen(function*() {
      const queue = yield* (yield* startQueues).queue({ attempts: 2, backoff: "1 second" })
      yield* inBackground(
        queue.work((_, { attempt }) =>
          attempt === 1 ? Effect.die(new TypeError("bug")) : Effect.fail(new MailError({ code: 552, cause: "full" }))
        )
      )
      const failure = yield* run(Effect.flip(queue.run("", { id: "a" })))
      const job = Option.getOrThrow(yield* run(queue.get("a")))
      assert.deepStrictEqual(
        job.errors?.map((error) => Struct.omit(error, ["at"])),
        [
          { attempt: 1, tag: "TypeError", message: "bug", fields: {} },
          {
            attempt: 2,
            tag: "MailError",
            message: "",
            fields: { code: 552 },
            cause: { tag: "string", message: "full", fields: {} }
          }
        ]
      )
      const [first, second] = job.errors?.map(({ at }) => at.getTime()) ?? []
      assert.strictEqual(second, job.at?.getTime())
      // The pause begins at the failure, but `at` is the time of its report, which may have waited.
      assert.closeTo(Number(second) - Number(first), 1000, 50)
      assert.deepStrictEqual(failure._tag === "JobFailed" && failure.errors, job.errors)
      assert.include(failure.message, "after 2 attempts: MailError: {\"code\":552}")
    }))

  it.effect("reach the caller of a flow from a child", () =>
    Effect.gen(function*() {
      const queue = yield* (yield* startQueues).queue({ attempts: 1 })
      yield* inBackground(queue.work(failing))
      const failure = yield* run(Effect.flip(queue.run("", { children: [{ payload: "" }] })))
      assert.deepStrictEqual(failure._tag === "JobFailed" && failure.errors?.[0]?.fields, { code: 1 })
    }))

  it.effect("stay after a retry, leave out RetryLater, and go with the record", () =>
    Effect.gen(function*() {
      const { queue: open, store } = yield* startQueues
      const queue = yield* open({ attempts: 1, keep: "5 seconds" })
      const errors = [new MailError({ code: 1 }), new JobQueue.RetryLater({ delay: 0 }), new Error()]
      yield* inBackground(queue.work(() => errors.length > 0 ? Effect.fail(errors.shift()) : Effect.void))
      yield* run(Effect.flip(queue.run("", { id: "a" })))
      yield* run(Effect.andThen(queue.retry("a"), Effect.flip(queue.result("a"))))
      yield* run(Effect.andThen(queue.retry("a"), queue.result("a")))
      assert.deepStrictEqual(yield* attemptsOf(queue, "a"), ["1 MailError", "1 Error"])
      yield* run(queue.remove("a"))
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(yield* reportKeys(store), [])
    }))

  it.effect("go when the job completes without a record, or is removed with all failed ones", () =>
    Effect.gen(function*() {
      const { queue: open, store } = yield* startQueues
      const queue = yield* open({ attempts: 2, backoff: 0 })
      yield* inBackground(
        queue.work((text, job) => text === "ok" && job.attempt > 1 ? Effect.void : failing(text, job))
      )
      yield* run(queue.addMany([{ payload: "ok" }, { payload: "", id: "a" }]))
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(yield* reportKeys(store), [keys.errorsOf("a"), keys.log("a")])
      yield* run(queue.removeFailed)
      assert.deepStrictEqual(yield* reportKeys(store), [])
    }))

  it.effect("leave out damaged lines, and those of an earlier job with the id", () =>
    Effect.gen(function*() {
      const { queue: open, store } = yield* startQueues
      const queue = yield* open()
      const lines = "[1,0,{\"tag\":7}]\n{\n[2,0,{\"tag\":\"A\",\"message\":\"\",\"fields\":{}}]\n"
      yield* run(Effect.andThen(store.put(keys.errorsOf("a"), lines), queue.add("", { id: "a" })))
      assert.isUndefined(yield* errorsOf(queue, "a"))
      yield* run(store.txn(Txn.all(Txn.put(keys.errorsOf("a"), lines))))
      assert.deepStrictEqual(yield* attemptsOf(queue, "a"), ["2 A"])
    }))

  it.effect("are the latest that fit into 16 KiB", () =>
    Effect.gen(function*() {
      const queue = yield* (yield* startQueues).queue({ attempts: 7, backoff: 0 })
      yield* inBackground(queue.work(() => Effect.die(new Error("x".repeat(3500)))))
      yield* run(Effect.flip(queue.run("", { id: "a" })))
      assert.deepStrictEqual(yield* attemptsOf(queue, "a"), ["4 Error", "5 Error", "6 Error", "7 Error"])
    }))

  it.effect("are stored for more simultaneous failures than one command holds", () =>
    Effect.gen(function*() {
      const { program, run: withStore } = yield* startCluster(1, { size: 1 })
      const texts = yield* (yield* program).texts({ maxAttempts: 2, retrySchedule: Schedule.spaced(0) })
      const queue = yield* withStore(JobQueue.make<string>({ name: "jobs" }))
      const added = yield* run(queue.addMany(Array.from({ length: 70 }, () => ({ payload: "" }))))
      const allRun = yield* Latch.make()
      const begun = new Set<string>()
      const take = Effect.ignore(texts.take((_, { id }) => {
        if (begun.add(id).size === added.length) allRun.openUnsafe()
        return Effect.andThen(allRun.await, Effect.fail(new MailError({ code: 1 })))
      }))
      yield* run(Effect.replicateEffect(take, 140, { concurrency: 70 }))
      const jobs = yield* run(Effect.forEach(added, ({ id }) => queue.get(id), { concurrency: 70 }))
      assert.deepStrictEqual(jobs.map((job) => Option.getOrThrow(job).errors?.length), added.map(() => 2))
    }), { tags: "slow" })

  it.effect("name an attempt whose worker has died", () =>
    Effect.gen(function*() {
      const { cluster, queue: open } = yield* startQueues
      const queue = yield* open()
      const link = new Link()
      const dying = yield* queueOver(cluster.client, link)
      yield* inBackground(dying.work(() => Effect.andThen(Effect.sync(() => link.cut()), Effect.never), { ttl: 3000 }))
      yield* run(queue.add("", { id: "a" }))
      yield* TestClock.adjust("1 second")
      yield* inBackground(queue.work(() => Effect.void))
      yield* run(queue.result("a"))
      link.restore()
      assert.deepStrictEqual(yield* attemptsOf(queue, "a"), ["1 WorkerDied"])
    }))

  it.effect("use the reserve of a full store, and then don't keep jobs from failing", () =>
    Effect.gen(function*() {
      const { queue: open, store } = yield* startQueuesWith({ size: 1, storeBytesMax: 1 << 16 })
      const queue = yield* open({ attempts: 1 })
      yield* run(queue.addMany(Array.from({ length: 20 }, (_, i) => ({ payload: "", id: `${i}` }))))
      yield* run(fill(store))
      yield* inBackground(queue.work(() => Effect.die(new Error("x".repeat(2000)))))
      yield* TestClock.adjust("3 seconds")
      assert.strictEqual((yield* run(queue.counts)).failed, 20)
      assert.deepStrictEqual([yield* attemptsOf(queue, "0"), yield* attemptsOf(queue, "19")], [["1 Error"], undefined])
    }))
})
