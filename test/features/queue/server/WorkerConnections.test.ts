/**
 * Tests how jobs reach idle workers. The only worker gets them in the command that adds them. If
 * there are several, the server wakes one.
 *
 * @module-tag long/features
 */
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import type * as JobQueue from "../../../../src/features/queue/JobQueue.ts"
import * as Txn from "../../../../src/layers/kv/client/Txn.ts"
import { SubscriptionFailed } from "../../../../src/services/errors/RaftErrors.ts"
import { subscribe } from "../../../../src/services/RaftClient.ts"
import { whileTimePasses } from "../../../../src/testing/TestCluster.ts"
import { inBackground, Link, queueOver, startCluster, startProgram, startQueues } from "../QueueProcesses.ts"

describe("a job for an idle worker", () => {
  it.effect("starts with the write that adds it, and needs one more to end", () =>
    Effect.gen(function*() {
      const { cluster } = yield* startCluster()
      const adding = new Link()
      const working = new Link()
      const source = yield* queueOver(cluster.client, adding)
      const queue = yield* queueOver(cluster.client, working)
      const started: Array<string> = []
      yield* inBackground(queue.work((text) => Effect.sync(() => void started.push(text))))
      for (const text of ["first", "second"]) {
        yield* TestClock.adjust("1 second")
        yield* whileTimePasses(source.add(text))
      }
      yield* TestClock.adjust("1 second")
      adding.writes = working.writes = 0
      yield* whileTimePasses(source.add("third"))
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(started, ["first", "second", "third"])
      assert.deepStrictEqual([adding.writes, working.writes], [1, 1])
    }))

  it.effect("is not given to a worker that has another one", () =>
    Effect.gen(function*() {
      const { queue } = yield* startQueues
      const source = yield* queue()
      const worker = yield* queue()
      yield* inBackground(worker.work(() => Effect.sleep("10 seconds")))
      yield* TestClock.adjust("1 second")
      for (const text of ["a", "b"]) yield* whileTimePasses(source.add(text))
      assert.deepInclude(yield* whileTimePasses(source.counts), { waiting: 1, running: 1 })
    }))

  it.effect("runs elsewhere if the worker was cut off, and not there once more", () =>
    Effect.gen(function*() {
      const { cluster } = yield* startCluster()
      const link = new Link()
      const source = yield* queueOver(cluster.client)
      const cutOff = yield* queueOver(cluster.client, link)
      const starts: Array<string> = []
      const start = (worker: string) => (text: string, { attempt }: JobQueue.RunningJob) =>
        Effect.sync(() => void starts.push(`${worker} ${text} ${attempt}`))
      yield* inBackground(cutOff.work(start("first"), { ttl: "10 seconds" }))
      yield* TestClock.adjust("1 second")
      link.cut()
      yield* whileTimePasses(source.add("a"))
      yield* inBackground(source.work(start("second"), { ttl: "10 seconds" }))
      yield* TestClock.adjust("5 seconds")
      assert.deepStrictEqual(starts, [])
      yield* TestClock.adjust("20 seconds")
      link.restore()
      yield* TestClock.adjust("20 seconds")
      assert.deepStrictEqual(starts, ["second a 2"])
    }))

  it.effect("runs although the worker did not watch when it got the job, and no attempt is lost", () =>
    Effect.gen(function*() {
      const { cluster } = yield* startCluster()
      let isWatching = true
      let broken = Deferred.makeUnsafe<never, SubscriptionFailed>()
      const queue = yield* queueOver({
        ...cluster.client,
        subscribe: (request, options) =>
          Stream.merge(
            Stream.filter(subscribe(cluster.client, request, options), () => isWatching),
            Stream.fromEffect(Deferred.await(broken))
          )
      })
      const source = yield* queueOver(cluster.client)
      const attempts: Array<number> = []
      yield* inBackground(queue.work((_, { attempt }) => Effect.sync(() => void attempts.push(attempt))))
      yield* TestClock.adjust("1 second")
      isWatching = false
      yield* whileTimePasses(source.add("a"))
      yield* TestClock.adjust("5 seconds")
      assert.deepStrictEqual(attempts, [])
      assert.deepInclude(yield* whileTimePasses(source.counts), { running: 1 })
      isWatching = true
      const failing = broken
      broken = Deferred.makeUnsafe()
      yield* Deferred.fail(failing, new SubscriptionFailed({ reason: "Refused", message: "" }))
      yield* TestClock.adjust("10 seconds")
      assert.deepStrictEqual(attempts, [1])
    }))

  it.effect("waits for another one if the worker stops before it learns of the job", () =>
    Effect.gen(function*() {
      const { cluster } = yield* startCluster()
      let isWatching = true
      const queue = yield* queueOver({
        ...cluster.client,
        subscribe: (request, options) => Stream.filter(subscribe(cluster.client, request, options), () => isWatching)
      })
      const source = yield* queueOver(cluster.client)
      const working = yield* Effect.forkChild(queue.work(() => Effect.void))
      yield* TestClock.adjust("1 second")
      isWatching = false
      yield* whileTimePasses(source.add("a", { id: "a", attempts: 2 }))
      assert.deepInclude(yield* whileTimePasses(source.counts), { running: 1 })
      yield* whileTimePasses(Fiber.interrupt(working))
      const counts = yield* whileTimePasses(source.counts)
      assert.deepInclude(counts, { waiting: 1, running: 0, failed: 0 })
      const attempts: Array<number> = []
      yield* inBackground(source.work((_, { attempt }) => Effect.sync(() => void attempts.push(attempt))))
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(attempts, [1])
    }))

  it.effect("is not given to a program that stopped using the queue while it was cut off", () =>
    Effect.gen(function*() {
      const { cluster } = yield* startCluster()
      const link = new Link()
      const program = yield* whileTimePasses(startProgram(cluster.client, link))
      const other = yield* program.texts({ name: "other" })
      const queue = yield* program.texts()
      yield* whileTimePasses(other.offer("long"))
      yield* inBackground(other.take(() => Effect.sleep("1 hour")))
      yield* whileTimePasses(queue.offer("first"))
      yield* whileTimePasses(queue.take(() => Effect.void))
      // The program leaves the queue 30 seconds after its last job.
      yield* TestClock.adjust("28 seconds")
      link.cut()
      yield* TestClock.adjust("8 seconds")
      link.restore()
      yield* TestClock.adjust("10 seconds")
      const source = yield* queueOver(cluster.client)
      yield* whileTimePasses(source.add("second"))
      const done: Array<string> = []
      yield* inBackground(source.work((text) => Effect.sync(() => void done.push(text))))
      yield* TestClock.adjust("10 seconds")
      assert.deepStrictEqual(done, ["second"])
    }))

  it.effect("is given to an idle one although many others are busy", () =>
    Effect.gen(function*() {
      const { cluster } = yield* startCluster()
      const source = yield* queueOver(cluster.client)
      const work = Effect.flatMap(queueOver(cluster.client), (queue) => queue.work(() => Effect.sleep("1 hour")))
      for (let i = 0; i < 4; i++) yield* inBackground(work)
      yield* TestClock.adjust("1 second")
      for (let busy = 1; busy <= 4; busy++) {
        yield* whileTimePasses(source.add("text"))
        yield* TestClock.adjust("1 second")
        assert.deepInclude(yield* whileTimePasses(source.counts), { waiting: 0, running: busy })
      }
    }))

  it.effect("with a single attempt is not lost if the worker is dead", () =>
    Effect.gen(function*() {
      const { cluster } = yield* startCluster()
      const link = new Link()
      const source = yield* queueOver(cluster.client)
      const dead = yield* queueOver(cluster.client, link)
      const starts: Array<string> = []
      yield* inBackground(dead.work(() => Effect.void, { ttl: "10 seconds" }))
      yield* TestClock.adjust("1 second")
      link.cut()
      yield* whileTimePasses(source.add("a", { attempts: 1 }))
      yield* inBackground(source.work((text) => Effect.sync(() => void starts.push(text)), { ttl: "10 seconds" }))
      yield* TestClock.adjust("40 seconds")
      assert.deepStrictEqual(starts, ["a"])
    }))

  it.effect("starts although the same transaction adds another one", () =>
    Effect.gen(function*() {
      const { queue, store } = yield* startQueues
      const source = yield* queue()
      const worker = yield* queue()
      const starts: Array<string> = []
      yield* inBackground(worker.work((text) => Effect.sync(() => void starts.push(text))))
      yield* TestClock.adjust("1 second")
      const adding = [yield* whileTimePasses(source.adding("a")), yield* whileTimePasses(source.adding("b"))]
      yield* whileTimePasses(store.txn(Txn.all(...adding)))
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual(starts, ["a", "b"])
    }))

  it.effect.each([1, 2, 3])(
    "starts at once while other workers are cut off (seed %i)",
    (seed) =>
      Effect.gen(function*() {
        const { cluster } = yield* startCluster(seed)
        const source = yield* queueOver(cluster.client)
        const starts: Array<string> = []
        for (let i = 0; i < 3; i++) {
          const link = new Link()
          const worker = yield* queueOver(cluster.client, link)
          yield* inBackground(worker.work((text) =>
            Effect.suspend(() => {
              starts.push(text)
              link.cut()
              return Effect.never
            })
          ))
        }
        yield* TestClock.adjust("1 second")
        for (const text of ["a", "b", "c"]) yield* whileTimePasses(source.add(text))
        yield* TestClock.adjust("2 seconds")
        assert.deepStrictEqual(starts.toSorted(), ["a", "b", "c"])
      })
  )

  it.effect("does not wait for the lease of another idle worker that has died", () =>
    Effect.gen(function*() {
      const { cluster } = yield* startCluster()
      const link = new Link()
      const dead = yield* queueOver(cluster.client, link)
      const queue = yield* queueOver(cluster.client)
      const done: Array<string> = []
      yield* inBackground(dead.work(() => Effect.void))
      yield* TestClock.adjust("1 second")
      yield* inBackground(
        queue.work((text, { attempt }) =>
          text === "repeated" && attempt === 1 ? Effect.fail("once") : Effect.sync(() => void done.push(text))
        )
      )
      yield* TestClock.adjust("1 second")
      link.cut()
      const jobs = {
        plain: {},
        delayed: { delay: 500 },
        repeated: { backoff: 500 },
        a: { group: "g" },
        b: { group: "g" }
      }
      for (const [text, options] of Object.entries(jobs)) {
        yield* whileTimePasses(queue.add(text, options))
        if (text === "plain") {
          yield* TestClock.adjust("1 second")
        }
        assert.include(done, "plain")
      }
      yield* TestClock.adjust("2 seconds")
      link.restore()
      assert.sameMembers(done, Object.keys(jobs))
    }))
})

it.effect("jobs run in the order in which programs have added them, whatever each knew of the others", () =>
  Effect.gen(function*() {
    const { cluster } = yield* startCluster()
    const a = yield* queueOver(cluster.client)
    const b = yield* queueOver(cluster.client)
    const added = [a, b, b, b, a, a, b, a, b, b, a]
    for (const [i, queue] of added.entries()) yield* whileTimePasses(queue.add(String(i)))
    const done: Array<string> = []
    yield* inBackground(a.work((text) => Effect.sync(() => void done.push(text))))
    yield* TestClock.adjust("1 second")
    assert.deepStrictEqual(done, added.map((_, i) => String(i)))
  }))
