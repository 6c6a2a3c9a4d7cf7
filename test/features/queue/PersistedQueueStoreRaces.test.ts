/**
 * Workers and leaders whose steps overlap with slow reads, new leaders and steady load.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { RetryLater } from "../../../src/features/queue/client/JobErrors.ts"
import { keysOf } from "../../../src/features/queue/model/QueueKeys.ts"
import { subscribe } from "../../../src/services/RaftClient.ts"
import { whileTimePasses } from "../../../src/testing/TestCluster.ts"
import { fill, inBackground, queueOver, startCluster } from "./QueueProcesses.ts"

it.effect("a job that begins and ends while its worker reads its jobs runs once", () =>
  Effect.gen(function*() {
    const { cluster } = yield* startCluster(1, { size: 1 })
    const queue = yield* queueOver({
      ...cluster.client,
      read: (query, options) => Effect.delay(cluster.client.read(query, options), 90)
    })
    const jobs = Array.from({ length: 30 }, (_, i) => String(i))
    yield* whileTimePasses(queue.addMany(jobs.map((payload) => ({ payload }))))
    const started: Array<string> = []
    yield* inBackground(queue.work((text) => {
      started.push(text)
      return Effect.andThen(Effect.sleep(Number(text) < 5 ? 0 : 60), Effect.fail(new RetryLater({ delay: "1 hour" })))
    }))
    yield* TestClock.adjust("10 seconds")
    assert.deepStrictEqual(started, jobs)
  }))

it.effect("a worker that connects again goes on, although the store is full", () =>
  Effect.gen(function*() {
    const { cluster, store } = yield* startCluster(1, { size: 1, storeBytesMax: 1 << 20 })
    const queue = yield* queueOver({
      ...cluster.client,
      subscribe: (request, options) =>
        Stream.interruptWhen(subscribe(cluster.client, request, options), Effect.sleep(3000))
    })
    const started: Array<string> = []
    yield* inBackground(queue.work((text) => Effect.sync(() => void started.push(text))))
    yield* whileTimePasses(queue.add("a", { delay: "20 seconds" }))
    yield* whileTimePasses(fill(store))
    yield* TestClock.adjust("25 seconds")
    assert.deepStrictEqual(started, ["a"])
  }))

it.effect("the job of a dead worker runs again while delays end without a pause", () =>
  Effect.gen(function*() {
    const { cluster, store } = yield* startCluster()
    cluster.network.setFaults({ delayMsMin: 5, delayMsMax: 5 })
    const queue = yield* queueOver(cluster.client)
    const { workers } = keysOf("jobs")
    const attempts: Array<number> = []
    const work = queue.work((text, { attempt }) => {
      if (text !== "long") return Effect.void
      attempts.push(attempt)
      return Effect.never
    })
    yield* whileTimePasses(queue.add("long", { priority: 1 }))
    yield* inBackground(work)
    yield* TestClock.adjust("1 second")
    const [dead] = (yield* whileTimePasses(store.range({ prefix: workers }))).items
    yield* whileTimePasses(queue.addMany(Array.from({ length: 120 }, (_, i) => ({ payload: "", delay: 1000 + 5 * i }))))
    yield* inBackground(work)
    yield* TestClock.adjust(1050)
    yield* whileTimePasses(store.leases.revoke(dead?.lease ?? 0))
    yield* TestClock.adjust(200)
    assert.deepStrictEqual(attempts, [1, 2])
    assert.isAbove((yield* whileTimePasses(queue.counts)).delayed, 0)
  }))
