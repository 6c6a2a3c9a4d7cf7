/**
 * Lists and results that are read while others write.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as KeyValueClient from "../../../../src/layers/kv/KeyValueClient.ts"
import * as JobQueue from "../../../../src/layers/queue/JobQueue.ts"
import { states } from "../../../../src/layers/queue/model/Job.ts"
import { type RaftClient, subscribe } from "../../../../src/services/RaftClient.ts"
import { whileTimePasses } from "../../../../src/testing/TestCluster.ts"
import { inBackground, startQueues } from "../QueueProcesses.ts"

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
      const [caller, worker] = [yield* queueOn(KeyValueClient.make(observed)), yield* queueOn(store)]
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
