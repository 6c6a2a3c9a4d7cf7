/**
 * The logs of jobs.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import type * as JobQueue from "../../../../../src/features/queue/JobQueue.ts"
import { keysOf } from "../../../../../src/features/queue/model/QueueKeys.ts"
import * as Txn from "../../../../../src/layers/kv/client/Txn.ts"
import type * as KeyValueClient from "../../../../../src/layers/kv/KeyValueClient.ts"
import { whileTimePasses } from "../../../../../src/testing/TestCluster.ts"
import { inBackground, startQueues } from "../../QueueProcesses.ts"

const keys = keysOf("jobs")

const logKeys = (store: KeyValueClient.Service) =>
  Effect.map(
    whileTimePasses(store.range({ prefix: keys.root })),
    ({ items }) => items.map(({ key }) => key.slice(keys.root.length)).filter((key) => key.includes("logs/"))
  )

const long = (i: number) => `${i} ${"é".repeat(500)}`

describe("the log of a job", () => {
  it.effect("has the lines of all attempts, and goes with the record", () =>
    Effect.gen(function*() {
      const { queue: open, store } = yield* startQueues
      const queue = yield* open({ backoff: 0 })
      yield* inBackground(
        queue.work((_, { attempt, log }) =>
          Effect.andThen(log(`attempt\n"${attempt}"`), attempt === 1 ? Effect.die("no") : log(""))
        )
      )
      yield* whileTimePasses(queue.addMany([{ payload: "", id: "a/b", keep: "5 seconds" }, { payload: "" }]))
      yield* TestClock.adjust("2 seconds")
      assert.deepStrictEqual(yield* whileTimePasses(queue.logs("a/b")), ["attempt\n\"1\"", "attempt\n\"2\"", ""])
      assert.deepStrictEqual(yield* whileTimePasses(queue.logs("a")), [])
      assert.deepStrictEqual(yield* logKeys(store), ["logs/a/b"])
      yield* TestClock.adjust("6 seconds")
      assert.deepStrictEqual(yield* logKeys(store), [])
    }))

  it.effect("keeps its latest 64 KiB in order, also if the work waits for no line", () =>
    Effect.gen(function*() {
      const { queue: open, store } = yield* startQueues
      const queue = yield* open()
      yield* inBackground(queue.work((_, { log }) =>
        Effect.gen(function*() {
          for (let i = 0; i < 90; i++) yield* Effect.delay(log(long(i)), 1)
          for (let i = 90; i < 100; i++) yield* Effect.forkDetach(log(long(i)), { startImmediately: true })
          yield* Effect.forkDetach(log("x".repeat(5000)), { startImmediately: true })
        })
      ))
      yield* whileTimePasses(queue.run("", { id: "a" }))
      const expected = [...Array.from({ length: 61 }, (_, i) => long(39 + i)), `${"x".repeat(4095)}…`]
      assert.deepStrictEqual(yield* whileTimePasses(queue.logs("a")), expected)
      yield* whileTimePasses(queue.remove("a"))
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(yield* logKeys(store), [])
    }))

  it.effect("takes only text, and only while the attempt counts", () =>
    Effect.gen(function*() {
      const queue = yield* (yield* startQueues).queue({ backoff: 0 })
      const attempts: Array<JobQueue.RunningJob> = []
      yield* inBackground(queue.work((_, job) => attempts.push(job) === 1 ? Effect.fail("no") : Effect.never))
      yield* whileTimePasses(queue.add("", { id: "a" }))
      yield* TestClock.adjust("1 second")
      for (const { attempt, log } of attempts) {
        yield* whileTimePasses(log(`from ${attempt}`))
        assert.include((yield* Effect.flip(log(7 as never))).message, "log takes a string, but got the number 7")
      }
      assert.deepStrictEqual(yield* whileTimePasses(queue.logs("a")), ["from 2"])
    }))

  it.effect("goes if a program of an earlier version ends the job, or replaces it", () =>
    Effect.gen(function*() {
      const { queue: open, store } = yield* startQueues
      const queue = yield* open()
      yield* inBackground(queue.work((_, { log }) => Effect.andThen(log("line"), Effect.never), { concurrency: 3 }))
      yield* whileTimePasses(queue.addMany(["a", "b", "c"].map((id) => ({ payload: "", id }))))
      yield* TestClock.adjust("1 second")
      const changes: ReadonlyArray<Txn.Txn<unknown, unknown>> = [
        Txn.all(Txn.delete(keys.job("a")), Txn.delete(keys.job("b"))),
        Txn.all(Txn.put(keys.job("b"), "1"))
      ]
      yield* whileTimePasses(Effect.forEach(changes, (change) => store.txn(change), { concurrency: 2 }))
      assert.deepStrictEqual(yield* whileTimePasses(Effect.forEach(["a", "b", "c"], (id) => queue.logs(id))), [
        [],
        [],
        ["line"]
      ])
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(yield* logKeys(store), ["logs/c"])
    }))
})
