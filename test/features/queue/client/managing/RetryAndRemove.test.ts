/**
 * Changes of many failed jobs.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import * as RetryAndRemove from "../../../../../src/features/queue/client/managing/RetryAndRemove.ts"
import { keysOf, splitKey } from "../../../../../src/features/queue/model/QueueKeys.ts"
import * as Txn from "../../../../../src/layers/kv/client/Txn.ts"
import type * as KeyValueClient from "../../../../../src/layers/kv/KeyValueClient.ts"
import { DiskFull } from "../../../../../src/services/errors/RaftErrors.ts"
import { whileTimePasses } from "../../../../../src/testing/TestCluster.ts"
import { inBackground, startQueues } from "../../QueueProcesses.ts"

const keys = keysOf("jobs")

const failJobs = Effect.gen(function*() {
  const { queue, store } = yield* startQueues
  const jobs = yield* queue()
  const attempts: Array<string> = []
  const work = (payload: string) => Effect.andThen(Effect.sync(() => void attempts.push(payload)), Effect.fail("no"))
  yield* inBackground(jobs.work(work, { concurrency: 50, attempts: 1 }))
  const ids = Array.from({ length: 250 }, (_, i) => `${i}`)
  yield* whileTimePasses(Effect.forEach(ids, (id) => jobs.add(id, { id }), { concurrency: "unbounded" }))
  yield* TestClock.adjust("2 seconds")
  assert.deepInclude(yield* whileTimePasses(jobs.counts), { failed: 250 })
  return { jobs, store, attempts }
})

describe("many failed jobs", () => {
  it.effect("run again in steps, each once, although they fail again meanwhile", () =>
    Effect.gen(function*() {
      const { attempts, jobs, store } = yield* failJobs
      const first = yield* whileTimePasses(RetryAndRemove.changeMany(store, keys, "retry", { limit: 24 }))
      assert.strictEqual(first.count, 144)
      yield* TestClock.adjust("2 seconds")
      assert.deepInclude(yield* whileTimePasses(jobs.counts), { failed: 250, waiting: 0 })
      const rest = yield* whileTimePasses(RetryAndRemove.changeMany(store, keys, "retry", { upTo: first.upTo }))
      assert.deepStrictEqual(rest, { count: 106, upTo: undefined })
      yield* TestClock.adjust("2 seconds")
      assert.deepStrictEqual(attempts.toSorted(), [...attempts.slice(0, 250), ...attempts.slice(0, 250)].toSorted())
      assert.deepInclude(yield* whileTimePasses(jobs.counts), { failed: 250, waiting: 0 })
    }))

  it.effect("are removed together, and their ids can be used again", () =>
    Effect.gen(function*() {
      const { jobs, store } = yield* failJobs
      const done = yield* whileTimePasses(RetryAndRemove.changeMany(store, keys, "remove"))
      assert.deepStrictEqual(done, { count: 250, upTo: undefined })
      assert.deepStrictEqual((yield* whileTimePasses(store.range({ prefix: keys.jobs }))).items, [])
      assert.deepStrictEqual(
        [yield* whileTimePasses(jobs.retryFailed), yield* whileTimePasses(jobs.removeFailed)],
        [0, 0]
      )
      assert.isTrue((yield* whileTimePasses(jobs.add("again", { id: "1" }))).isNew)
    }))

  it.effect("run again once, although their times are later because a clock was wrong", () =>
    Effect.gen(function*() {
      const { attempts, store } = yield* failJobs
      const { items: [letter] } = yield* whileTimePasses(store.range({ prefix: keys.failed }, { limit: 1 }))
      assert.isDefined(letter)
      const { id } = splitKey(keys.failed, letter.key)
      const at = (yield* Clock.currentTimeMillis) + 3_600_000
      yield* whileTimePasses(store.txn(Txn.all(
        Txn.delete(letter.key),
        Txn.put(keys.failedAt(at, id), letter.value),
        Txn.put(keys.endOf(id), `failed ${at}`)
      )))
      const { upTo } = yield* whileTimePasses(RetryAndRemove.changeMany(store, keys, "retry", { limit: 24 }))
      yield* TestClock.adjust("2 seconds")
      yield* whileTimePasses(RetryAndRemove.changeMany(store, keys, "retry", { upTo }))
      yield* TestClock.adjust("2 seconds")
      assert.strictEqual(attempts.length, 500)
    }))

  it.effect("are counted although a later change fails", () =>
    Effect.gen(function*() {
      const { store } = yield* failJobs
      let left = 4
      const full: KeyValueClient.Service = {
        ...store,
        txn: (txn, reading) =>
          Effect.suspend(() =>
            left-- > 0
              ? store.txn(txn, reading)
              : Effect.fail(new DiskFull({ isStoreFull: true, outcome: "not-applied" }))
          )
      }
      // One of them reads the jobs.
      const { count, problem, upTo } = yield* whileTimePasses(RetryAndRemove.changeMany(full, keys, "remove"))
      assert.deepStrictEqual([count, problem?._tag], [72, "DiskFull"])
      const failed = yield* whileTimePasses(Effect.flip(RetryAndRemove.changeMany(full, keys, "remove", { upTo })))
      assert.strictEqual(failed._tag, "DiskFull")
      assert.strictEqual(
        (yield* whileTimePasses(RetryAndRemove.changeMany(store, keys, "remove", { upTo }))).count,
        178
      )
    }))
})
