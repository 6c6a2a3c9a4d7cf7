/**
 * The events of a queue, on a cluster in simulated time.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as JobEvents from "../../../../../src/features/queue/client/lookup/JobEvents.ts"
import * as JobQueue from "../../../../../src/features/queue/JobQueue.ts"
import { keysOf } from "../../../../../src/features/queue/model/QueueKeys.ts"
import * as KeyValueClient from "../../../../../src/layers/kv/KeyValueClient.ts"
import { type RaftClient, subscribe } from "../../../../../src/services/RaftClient.ts"
import { whileTimePasses } from "../../../../../src/testing/TestCluster.ts"
import { inBackground, startQueues } from "../../QueueProcesses.ts"

const keys = keysOf("jobs")

/** Returns a queue whose subscriptions pass through `change`. */
const queueWith = (
  client: RaftClient["Service"],
  change: (messages: ReturnType<typeof subscribe>) => ReturnType<typeof subscribe>
) =>
  Effect.provideService(
    JobQueue.make<string, string>({ name: "jobs" }),
    KeyValueClient.KeyValueClient,
    KeyValueClient.make({ ...client, subscribe: (request, options) => change(subscribe(client, request, options)) })
  )

const take = <A, E>(events: Stream.Stream<A, E>, count: number) =>
  Effect.forkChild(Stream.runCollect(Stream.take(events, count)))

describe("the events of a queue", () => {
  it.effect("have progress and errors, and bring neither payloads nor results to the listener", () =>
    Effect.gen(function*() {
      const { cluster, queue, store } = yield* startQueues
      let received = ""
      const listener = yield* queueWith(
        cluster.client,
        Stream.tap((message: Uint8Array) => Effect.sync(() => received += new TextDecoder().decode(message)))
      )
      const events = yield* take(listener.events, 8)
      // Servers share the encoding of changes between watches, so one of them needs all values.
      const others = yield* Effect.forEach([1, 2, 3], () => take(store.watch(keys.jobs), 1))
      const jobs = yield* queue<string>({ attempts: 1 })
      yield* inBackground(
        jobs.work((_, { id, progress }) =>
          Effect.andThen(progress(id), id === "good" ? Effect.succeed("RESULT") : Effect.fail("no address"))
        )
      )
      for (const id of ["good", "bad"]) {
        yield* whileTimePasses(jobs.add("PAYLOAD", { id }))
        yield* TestClock.adjust("1 second")
      }
      const all = yield* Fiber.join(events)
      assert.deepStrictEqual(all.slice(2, 4), [
        { type: "progress", id: "good", progress: "good" },
        { type: "completed", id: "good" }
      ])
      assert.include(all[7]?.type === "failed" ? all[7].error : "", "no address")
      assert.notMatch(received, /PAYLOAD|RESULT/)
      for (const [change] of yield* Fiber.joinAll(others)) {
        assert.strictEqual(change?.type === "put" ? change.text() : "", "\"PAYLOAD\"")
      }
    }))

  it.effect("include a job that is added before the watch has reached a server", () =>
    Effect.gen(function*() {
      const { cluster } = yield* startQueues
      const queue = yield* queueWith(
        cluster.client,
        (messages) => Stream.unwrap(Effect.as(Effect.sleep(5000), messages))
      )
      const first = Effect.gen(function*() {
        const events = yield* take(queue.events, 1)
        yield* queue.add("a", { id: "early" })
        yield* Effect.delay(queue.add("b", { id: "late" }), "10 seconds")
        return yield* Fiber.join(events)
      })
      assert.deepStrictEqual(yield* whileTimePasses(first), [{ type: "added", id: "early" }])
    }))

  it.effect("keep the order of the changes of one revision", () =>
    Effect.gen(function*() {
      const put = (key: string, version = 1) => ({ type: "put", key, version, value: Buffer.from("[]"), revision: 5 })
      const deletion = (key: string, revision = 5) => ({ type: "delete", key, revision })
      const a = keys.runningAt("w", "a")
      const b = keys.runningAt("w", "b")
      const changes = [
        [put(keys.job("a")), put(a), deletion(a), put(keys.delayedUntil(7, "a")), put(a), put(a, 2)],
        [deletion(a), deletion(keys.job("a")), put(keys.job("a")), put(keys.delayedUntil(9, "a"))],
        [deletion(b), put(b), deletion(b), deletion(keys.job("b"), 6)]
      ]
      const store = { watch: () => Stream.fromArrays(...changes) } as unknown as KeyValueClient.Service
      const events = yield* Stream.runCollect(JobEvents.events(store, keys, 5))
      assert.deepStrictEqual(
        events.map(({ id, type }) => `${id} ${type}`).join(", "),
        "a added, a started, a retrying, a started, a progress, a completed, a added, b started, b removed"
      )
    }))
})
