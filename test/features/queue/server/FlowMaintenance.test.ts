/** Flows after outages and behind backlogs, in simulated time. */
import { assert, describe, it } from "@effect/vitest"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as JobQueue from "../../../../src/features/queue/JobQueue.ts"
import { keysOf } from "../../../../src/features/queue/model/QueueKeys.ts"
import * as Txn from "../../../../src/layers/kv/client/Txn.ts"
import * as KeyValueClient from "../../../../src/layers/kv/KeyValueClient.ts"
import { whileTimePasses as run } from "../../../../src/testing/TestCluster.ts"
import { inBackground, startProgram, startQueuesWith } from "../QueueProcesses.ts"

const start = startQueuesWith({ size: 1 })

const numbers = (length: number) => Array.from({ length }, (_, i) => `${i}`)

describe("a parent", () => {
  it.effect(
    "gets results whose records are overdue when the leader sees them",
    () =>
      Effect.gen(function*() {
        const { queue, store } = yield* start
        const jobs = yield* queue()
        const keys = keysOf("parts")
        const ids = numbers(120)
        yield* run(jobs.add("root", { children: ids.map((id) => ({ payload: id, id, keep: 0, queue: "parts" })) }))
        yield* TestClock.adjust("1 second")
        // The leader follows the children in the opposite order of their times.
        const ends = ids.toReversed().map((id) =>
          Txn.all(
            Txn.delete(keys.job(id)),
            Txn.put(keys.endOf(id), `completed 1 ["${id}",null,{}]`),
            Txn.put(keys.expiringAt(Number(id), id), "")
          )
        )
        const all = [store.deleteRange(keys.waiting), ...ends.map((end) => store.txn(end))]
        yield* run(Effect.all(all, { concurrency: "unbounded" }))
        const got: Array<unknown> = []
        yield* inBackground(jobs.work((_, { children }) => Effect.sync(() => void got.push(...children))))
        yield* TestClock.adjust("2 seconds")
        assert.deepStrictEqual(got, ids)
      })
  )

  it.effect("keeps a failed child that the cleanup of PersistedQueue finds", () =>
    Effect.gen(function*() {
      const { cluster, queue } = yield* start
      const jobs = yield* queue({ attempts: 1 })
      yield* run(Effect.all([jobs.add("root", { children: [{ payload: "child" }] }), jobs.add("plain")]))
      yield* inBackground(jobs.work(Effect.fail))
      yield* TestClock.adjust("2 seconds")
      const { store } = yield* run(startProgram(cluster.client))
      yield* run(store.cleanup({ timeToLive: Duration.zero, failedTimeToLive: Duration.zero }))
      const left = yield* run(Stream.runCollect(jobs.jobs(["waiting", "failed"])))
      assert.deepStrictEqual(left.map(({ payload }) => payload), ["root", "child"])
    }))

  it.effect("passes its priority on to children without one, and they keep their own keep", () =>
    Effect.gen(function*() {
      const jobs = yield* (yield* start).queue()
      const children = [{ payload: "a", id: "a", keep: 2000 }, { payload: "b", priority: 0 }]
      yield* run(Effect.all([jobs.add("x"), jobs.add("P", { priority: 5, children })]))
      const order: Array<string> = []
      yield* inBackground(jobs.work((payload) => Effect.sleep(50 + order.push(payload))))
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual([order.join(""), (yield* run(jobs.counts)).completed], ["axbP", 1])
      yield* TestClock.adjust("2 seconds")
      assert.strictEqual((yield* run(jobs.counts)).completed, 0)
    }))

  it.effect("begins before the children of later flows", () =>
    Effect.gen(function*() {
      const jobs = yield* (yield* start).queue()
      for (const name of "ABC") yield* run(jobs.add(name, { children: numbers(2).map((payload) => ({ payload })) }))
      const order: Array<string> = []
      yield* inBackground(jobs.work((payload) => Effect.sleep(50 + order.push(payload))))
      yield* TestClock.adjust("2 seconds")
      assert.strictEqual(order.join(""), "01A01B01C")
    }))

  it.effect("waits for a worker from the command on that completes its last child", () =>
    Effect.gen(function*() {
      const { queue, store } = yield* start
      const jobs = yield* queue()
      const parts = yield* queue({ name: "parts" })
      yield* run(jobs.add("root", { children: [{ payload: "a", id: "a", queue: "parts" }] }))
      yield* inBackground(parts.work(Effect.succeed))
      yield* TestClock.adjust("1 second")
      const revisionOf = (prefix: string) => Effect.map(run(store.range(prefix)), ({ items }) => items[0]?.revision)
      const released = yield* revisionOf(keysOf("jobs").waiting)
      assert.isDefined(released)
      assert.strictEqual(released, yield* revisionOf(keysOf("parts").ended))
    }))
})

it.effect("an outage between two parts of a flow does not count as the death of its program", () =>
  Effect.gen(function*() {
    const { cluster } = yield* start
    let writes = 0
    const slow = KeyValueClient.make({
      ...cluster.client,
      propose: (command) => Effect.delay(cluster.client.propose(command), ++writes === 2 ? "65 seconds" : 0)
    })
    const jobs = yield* Effect.provideService(JobQueue.make({ name: "jobs" }), KeyValueClient.KeyValueClient, slow)
    const adding = yield* inBackground(jobs.add("root", { children: numbers(50).map((payload) => ({ payload })) }))
    yield* Effect.all([TestClock.adjust("1 second"), cluster.crash("n1"), TestClock.adjust("1 minute")])
    yield* run(cluster.restart("n1"))
    assert.isTrue((yield* run(Fiber.join(adding))).isNew)
    assert.deepInclude(yield* run(jobs.counts), { waiting: 51 })
  }))
