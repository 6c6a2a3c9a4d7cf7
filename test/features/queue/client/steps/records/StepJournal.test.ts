/**
 * Steps in a full quota, messages that no wait has accepted, and late news of children.
 *
 * @module-tag long/features
 */
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as ManagedRuntime from "effect/ManagedRuntime"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import { once } from "node:events"
import { keysOf } from "../../../../../../src/features/queue/model/QueueKeys.ts"
import { KeyValueClient } from "../../../../../../src/layers/kv/KeyValueClient.ts"
import * as Queue from "../../../../../../src/promise/Queue.ts"
import * as Runner from "../../../../../../src/promise/Runner.ts"
import { whileTimePasses as run } from "../../../../../../src/testing/TestCluster.ts"
import { inBackground, startQueuesWith } from "../../../QueueProcesses.ts"

describe("a queue whose steps fill its quota", { tags: "slow" }, () => {
  const start = Effect.fnUntraced(function*(length: number, options: { readonly group?: string } = {}) {
    const jobs = yield* (yield* startQueuesWith({ size: 1, quotas: ["queue:jobs=50000"] })).queue({ attempts: 1 })
    yield* run(jobs.addMany(Array.from({ length }, () => ({ payload: "", ...options }))))
    const counts = { fetched: 0, done: 0 }
    const fetch = Effect.sync(() => {
      counts.fetched++
      return "x".repeat(2000)
    })
    return { jobs, counts, fetch, finish: Effect.sync(() => counts.done++) }
  })

  it.effect("postpones new jobs, so that the others finish and no step runs twice", () =>
    Effect.gen(function*() {
      const { counts, fetch, finish, jobs } = yield* start(50)
      yield* inBackground(
        jobs.workflow(
          (_, job) =>
            Effect.all([job.step("fetch", fetch), job.sleep("nap", "1 minute"), job.step("finish", finish)], {
              discard: true
            }),
          { concurrency: 2 }
        )
      )
      yield* TestClock.adjust("10 minutes")
      assert.deepStrictEqual(counts, { fetched: 50, done: 50 })
    }))

  it.effect("aborts the signal of promises if a job leaves while another of its steps runs", () =>
    Effect.gen(function*() {
      const { store } = yield* startQueuesWith({ size: 1, quotas: ["queue:jobs=20000"] })
      const context = Context.add(yield* Effect.context<never>(), KeyValueClient, store)
      const promises = Runner.make(ManagedRuntime.make(Layer.succeedContext(context)))
      yield* Effect.addFinalizer(() => run(Effect.promise(() => promises.close())))
      const jobs = Queue.make(promises)("jobs")
      const reasons = [] as Array<string>
      void jobs.workflow((isLarge, job) =>
        isLarge && Promise.all([
          job.step("slow", () => once(job.signal, "abort").then(() => reasons.push(job.signal.reason.message))),
          ...["a", "b", "c"].map((name) => job.step(name, () => "x".repeat(15_000)))
        ])
      )
      yield* run(Effect.promise(() => jobs.addMany([{ payload: true }, { payload: false }])))
      for (let seconds = 0; seconds < 45; seconds++) yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(reasons, ["the job has left until the store has room"])
    }))

  it.effect.each([["workers", {}], ["turns", { group: "all" }]] as const)(
    "takes %s from steps without room, if all jobs have begun before",
    ([, options]) =>
      Effect.gen(function*() {
        const { counts, fetch, finish, jobs } = yield* start(30, options)
        yield* inBackground(
          jobs.workflow(
            (_, job) =>
              Effect.all([job.sleep("first", 5000), job.step("fetch", fetch), job.sleep("nap", 5000), finish], {
                discard: true
              }),
            { concurrency: 4 }
          )
        )
        yield* TestClock.adjust("10 minutes")
        assert.strictEqual(counts.done, 30)
      })
  )
})

describe("a message", () => {
  const start = Effect.gen(function*() {
    const jobs = yield* (yield* startQueuesWith({ size: 1 })).queue()
    yield* run(jobs.add("", { id: "a" }))
    const after = <A, E>(effect: Effect.Effect<A, E>) => Effect.andThen(TestClock.adjust("20 seconds"), run(effect))
    const shown = Effect.map(jobs.get("a"), (job) => Option.getOrThrow(job).steps?.find(({ name }) => name === "size"))
    const work = <A>(schema: Schema.Codec<A, unknown>) =>
      jobs.workflow((_, job) => Effect.andThen(job.waitFor("size", { schema }), job.sleep("nap", "1 day")))
    return { jobs, after, shown, work }
  })

  it.effect("is shown as unread until a wait has returned it", () =>
    Effect.gen(function*() {
      const { after, jobs, shown, work } = yield* start
      yield* run(jobs.send("a", "size", 1))
      assert.deepInclude(yield* after(shown), { state: "unread", result: 1 })
      yield* inBackground(work(Schema.Finite))
      assert.deepInclude(yield* after(shown), { state: "finished", result: 1 })
    }))

  it.effect("can be replaced after a schema has refused it, and then stays", () =>
    Effect.gen(function*() {
      const { after, jobs, shown, work } = yield* start
      yield* inBackground(work(Schema.Finite))
      assert.isTrue(yield* after(jobs.send("a", "size", "large")))
      assert.deepStrictEqual(yield* after(Effect.forEach([1, 2], (n) => jobs.send("a", "size", n))), [true, false])
      assert.deepInclude(yield* after(shown), { state: "finished", result: 1 })
    }))

  it.effect("stays if a worker with another schema has accepted it after a refusal", () =>
    Effect.gen(function*() {
      const { after, jobs, work } = yield* start
      yield* run(jobs.send("a", "size", "large"))
      yield* run(Effect.timeoutOption(work(Schema.Finite), "1 second"))
      yield* inBackground(work(Schema.String))
      assert.isFalse(yield* after(jobs.send("a", "size", "small")))
    }))
})

describe("the child of a step", () => {
  it.effect.each(["completes", "fails"])(
    "wakes a parent that is just leaving its worker when it %s",
    (end) =>
      Effect.gen(function*() {
        const jobs = yield* (yield* startQueuesWith({ size: 1 })).queue({ attempts: 1, onChildFailure: "fail" })
        yield* inBackground(jobs.workflow((kind, job): Effect.Effect<unknown, unknown> => {
          if (kind !== "parent") return Effect.delay(kind === "fails" ? Effect.fail("no") : Effect.void, "1 second")
          // The finalizer keeps the job running after its last look at the child.
          return Effect.onInterrupt(job.waitForChildren("all", [{ payload: end }]), () => Effect.sleep("3 seconds"))
        }, { concurrency: 2 }))
        yield* run(jobs.add("parent", { id: "a" }))
        yield* TestClock.adjust("5 seconds")
        assert.strictEqual(Option.getOrThrow(yield* run(jobs.get("a"))).state, end === "fails" ? "failed" : "completed")
      })
  )

  it.effect("wakes its parent after a second failure, although the leader has not seen its retry", () =>
    Effect.gen(function*() {
      const { queue, store } = yield* startQueuesWith({ size: 1 })
      const jobs = yield* queue({ attempts: 1 })
      let runs = 0
      yield* inBackground(
        jobs.workflow((kind, job): Effect.Effect<unknown, unknown> => {
          if (kind === "child") return Effect.fail("no")
          runs++
          return job.waitForChildren("all", [{ payload: "child", id: "b" }])
        })
      )
      yield* Effect.andThen(run(jobs.add("parent")), TestClock.adjust("2 seconds"))
      const before = runs
      const key = keysOf("jobs").endOf("b")
      const { value } = Option.getOrThrow(yield* run(store.get(key)))
      yield* Effect.andThen(run(store.put(key, value)), TestClock.adjust("2 seconds"))
      assert.strictEqual(runs, before + 1)
    }))
})
