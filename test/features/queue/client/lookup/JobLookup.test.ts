/**
 * Lists and results that are read while others write.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as JobQueue from "../../../../../src/features/queue/JobQueue.ts"
import { states } from "../../../../../src/features/queue/model/Job.ts"
import * as KeyValueClient from "../../../../../src/layers/kv/KeyValueClient.ts"
import { type RaftClient, subscribe } from "../../../../../src/services/RaftClient.ts"
import { whileTimePasses } from "../../../../../src/testing/TestCluster.ts"
import { inBackground, startQueues } from "../../QueueProcesses.ts"

const queueOn = (store: KeyValueClient.Service) =>
  Effect.provideService(JobQueue.make<string, string>({ name: "jobs" }), KeyValueClient.KeyValueClient, store)

/** Returns a queue that runs `meanwhile` once, after it has read the first keys of a list. */
const interrupted = Effect.fnUntraced(function*(store: KeyValueClient.Service, meanwhile: Effect.Effect<unknown>) {
  const once = yield* Effect.cached(meanwhile)
  return yield* queueOn({ ...store, scan: (...given) => Stream.tap(store.scan(...given), () => once) })
})

describe("a list of jobs", () => {
  it.effect("has each job once although jobs move and the history is compacted meanwhile", () =>
    Effect.gen(function*() {
      const { store } = yield* startQueues
      const queue = yield* queueOn(store)
      yield* whileTimePasses(queue.add("a", { id: "completes" }))
      for (const id of ["moves", "stays"]) yield* whileTimePasses(queue.add(id, { id, delay: "1 hour" }))
      const meanwhile = Effect.gen(function*() {
        yield* Effect.raceFirst(queue.result("completes"), queue.work(Effect.succeed))
        yield* queue.retry("moves")
        yield* store.compact()
      })
      const reader = yield* interrupted(store, Effect.orDie(meanwhile))
      const jobs = yield* whileTimePasses(Stream.runCollect(reader.jobs([...states, "delayed"])))
      assert.deepStrictEqual(jobs.map(({ id, state }) => `${id} ${state}`), [
        "completes completed",
        "moves waiting",
        "stays delayed"
      ])
    }))

  it.effect("does not show the payload of a later job with the same id", () =>
    Effect.gen(function*() {
      const { store } = yield* startQueues
      const queue = yield* queueOn(store)
      yield* whileTimePasses(queue.add("first", { id: "a" }))
      const replace = Effect.andThen(queue.remove("a"), queue.add("second", { id: "a", delay: "1 hour" }))
      const reader = yield* interrupted(store, Effect.orDie(replace))
      const jobs = yield* whileTimePasses(Stream.runCollect(reader.jobs(states)))
      assert.deepStrictEqual(jobs.map(({ payload, state }) => `${payload} ${state}`), ["first waiting"])
    }))
})

describe("a program that waits for a result", () => {
  it.effect("receives the result once, and never the payload", () =>
    Effect.gen(function*() {
      const { cluster: { client }, store } = yield* startQueues
      let received = ""
      const note = (bytes: Uint8Array) => Effect.sync(() => received += new TextDecoder().decode(bytes))
      const observed: RaftClient["Service"] = {
        ...client,
        read: (query, options) => Effect.tap(client.read(query, options), note),
        subscribe: (request, options) => Stream.tap(subscribe(client, request, options), note)
      }
      const caller = yield* queueOn(KeyValueClient.make(observed))
      const worker = yield* queueOn(store)
      yield* inBackground(
        worker.work((_, { id }) => Effect.delay(id === "bad" ? Effect.fail("no") : Effect.succeed("RESULT"), 500))
      )
      yield* TestClock.adjust("1 second")
      assert.strictEqual(yield* whileTimePasses(caller.run("PAYLOAD")), "RESULT")
      const failed = yield* Effect.flip(whileTimePasses(caller.run("PAYLOAD", { id: "bad", attempts: 1 })))
      assert.deepInclude(failed, { _tag: "JobFailed", attempts: 1 })
      assert.deepStrictEqual([...received.match(/PAYLOAD|RESULT/g) ?? []], ["RESULT"])
    }))
})

describe("calls of run at the same time", () => {
  /** Starts a worker that needs `payload` ms for a job, and counts the watches of ends. */
  const start = Effect.fnUntraced(
    function*(changed: (store: KeyValueClient.Service) => KeyValueClient.Service = (store) => store) {
      const { store } = yield* startQueues
      const watches = { opened: 0, open: 0 }
      const count = Effect.acquireRelease(
        Effect.sync(() => [watches.opened++, watches.open++]),
        () => Effect.sync(() => watches.open--)
      )
      const inner = changed(store)
      const caller = yield* queueOn({
        ...inner,
        watch: (keys, options) =>
          Stream.unwrap(Effect.as(options?.only === "put" ? count : Effect.void, inner.watch(keys, options)))
      })
      const worker = yield* queueOn(store)
      yield* inBackground(worker.work((ms) => Effect.as(Effect.sleep(Number(ms)), ms), { concurrency: 10 }))
      yield* TestClock.adjust("1 second")
      const run = (ms: number) => Effect.forkScoped(caller.run(String(ms)))
      return { run, watches }
    }
  )

  const resultsOf = (fibers: ReadonlyArray<Fiber.Fiber<string, unknown>>) =>
    fibers.map((fiber) => {
      const exit = fiber.pollUnsafe()
      return exit?._tag === "Success" ? exit.value : exit?._tag
    })

  it.effect("share one watch, which outlives the call that opened it and ends with the last", () =>
    Effect.gen(function*() {
      const { run, watches } = yield* start()
      const first = yield* run(5_000)
      yield* TestClock.adjust(100)
      const others = yield* Effect.forEach([200, 250, 300], run)
      yield* TestClock.adjust(200)
      yield* Fiber.interrupt(first)
      yield* TestClock.adjust(500)
      assert.deepStrictEqual(resultsOf(others), ["200", "250", "300"])
      assert.deepStrictEqual(watches, { opened: 1, open: 0 })
    }))

  // The watch begins before the end of the job, or after it.
  for (const isWatching of [true, false]) {
    it.effect(`see an end that comes while the answer to a read is late (watching: ${isWatching})`, () =>
      Effect.gen(function*() {
        const answers = Latch.makeUnsafe(true)
        const late = Latch.makeUnsafe(false)
        const { run } = yield* start((store) => ({
          ...store,
          txn: (...given) => Effect.tap(store.txn(...given), () => answers.isOpen() ? Effect.void : late.await)
        }))
        if (isWatching) yield* run(5_000)
        yield* TestClock.adjust(100)
        answers.closeUnsafe()
        const quick = yield* run(100)
        yield* TestClock.adjust(300)
        answers.openUnsafe()
        const after = yield* run(5_000)
        yield* TestClock.adjust(100)
        assert.deepStrictEqual(resultsOf([quick]), [undefined])
        late.openUnsafe()
        yield* TestClock.adjust(200)
        assert.deepStrictEqual(resultsOf([quick, after]), ["100", undefined])
      }))
  }

  it.effect("open another watch when theirs fails", () =>
    Effect.gen(function*() {
      const failures = [Stream.fail(new KeyValueClient.Compacted({ revision: 1 }))]
      const { run, watches } = yield* start((store) => ({
        ...store,
        watch: (keys, options) => failures.pop() ?? store.watch(keys, options)
      }))
      const calls = yield* Effect.forEach([2_000, 3_000], run)
      yield* TestClock.adjust(1_500)
      assert.deepStrictEqual(watches, { opened: 2, open: 1 })
      yield* TestClock.adjust(2_000)
      assert.deepStrictEqual(resultsOf(calls), ["2000", "3000"])
    }))
})
