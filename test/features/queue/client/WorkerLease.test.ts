/**
 * Workers that join queues, leave them, and lose their connection. Trouble in one queue leaves the
 * jobs of the others alone.
 *
 * @module-tag long/features
 */
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as KeyValueStore from "../../../../src/features/KeyValueStore.ts"
import * as Queue from "../../../../src/features/queue/PersistedQueueStore.ts"
import * as KeyValueClient from "../../../../src/layers/kv/KeyValueClient.ts"
import { SubscriptionFailed } from "../../../../src/services/errors/RaftErrors.ts"
import { subscribe } from "../../../../src/services/RaftClient.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { cuttable } from "../../coordination/programs.ts"
import { inBackground, startCluster, startProgram } from "../QueueProcesses.ts"

const { whileTimePasses } = TestCluster

/** Runs a job of another queue for two minutes, and returns its starts. */
const longJob = Effect.fnUntraced(function*(program: Effect.Success<ReturnType<typeof startProgram>>) {
  const queue = yield* program.texts({ name: "long" })
  const starts: Array<number> = []
  yield* whileTimePasses(queue.offer("long"))
  const work = Effect.forever(queue.take((_, { attempts }) => {
    starts.push(attempts)
    return Effect.sleep("2 minutes")
  }))
  yield* inBackground(work)
  yield* inBackground(work)
  yield* TestClock.adjust("1 second")
  return starts
})

describe("a worker of several queues", () => {
  it.effect("keeps its other jobs if one fails while the store is full, and stores the failure later", () =>
    Effect.gen(function*() {
      const stateMachine = KeyValueStore.layerWithLimits({ storeBytesMax: 1 << 20 })
      const cluster = yield* TestCluster.make({ size: 1, stateMachine, seed: 1 })
      yield* TestClock.adjust("2 seconds")
      const store = KeyValueClient.make(cluster.client)
      const program = yield* whileTimePasses(startProgram(cluster.client))
      const starts = yield* longJob(program)
      const queue = yield* program.texts({ maxAttempts: 1 })
      yield* whileTimePasses(queue.offer("text", { id: "a" }))
      const fill = Effect.gen(function*() {
        for (const bytes of [1 << 16, 1 << 12, 1]) {
          for (let i = 0; (yield* Effect.exit(store.put(`${bytes}-${i}`, "x".repeat(bytes))))._tag === "Success";) i++
        }
      })
      yield* whileTimePasses(Effect.exit(queue.take(() => Effect.andThen(fill, Effect.fail("boom")))))
      yield* TestClock.adjust("30 seconds")
      yield* whileTimePasses(store.deleteRange(`${1 << 16}-`))
      yield* TestClock.adjust("10 seconds")
      const counts = Effect.provideService(Queue.countJobs("jobs"), KeyValueClient.KeyValueClient, store)
      assert.deepStrictEqual(yield* whileTimePasses(counts), { waiting: 0, running: 0, delayed: 0, failed: 1 })
      assert.deepStrictEqual(starts, [1])
    }))

  it.effect("stays in a queue that it has joined again, although its last leave arrives late", () =>
    Effect.gen(function*() {
      const { cluster } = yield* startCluster()
      let delayMs = 0
      const program = yield* whileTimePasses(startProgram({
        ...cluster.client,
        propose: (command) => {
          const sent = Effect.delay(cluster.client.propose(command), delayMs)
          delayMs = 0
          return sent
        }
      }))
      const starts = yield* longJob(program)
      const queue = yield* program.texts()
      for (const text of ["1", "2", "3"]) yield* whileTimePasses(queue.offer(text))
      const take = queue.take((text) => Effect.succeed(text))
      assert.strictEqual(yield* whileTimePasses(take), "1")
      // The worker leaves 30 seconds after its last job.
      delayMs = 300
      yield* TestClock.adjust("30 seconds")
      const second = yield* Effect.forkChild(take)
      yield* TestClock.adjust("1 second")
      const third = yield* Effect.forkChild(take)
      yield* TestClock.adjust("1 second")
      assert.deepStrictEqual([yield* Fiber.join(second), third.pollUnsafe()?._tag], ["2", "Success"])
      yield* TestClock.adjust("30 seconds")
      assert.deepStrictEqual(starts, [1])
    }))

  it.effect("doesn't start a job that others have done before it arrived", () =>
    Effect.gen(function*() {
      const { program } = yield* startCluster()
      const cutOff = yield* program
      const other = yield* (yield* program).texts()
      const starts: Array<string> = []
      const start = (worker: string) => (text: string) => Effect.sync(() => void starts.push(`${worker} ${text}`))
      yield* inBackground((yield* cutOff.texts()).take(start("first")))
      yield* TestClock.adjust("1 second")
      cutOff.link.cut()
      yield* whileTimePasses(other.offer("a"))
      yield* inBackground(Effect.forever(other.take(start("second"))))
      yield* TestClock.adjust("5 seconds")
      assert.deepStrictEqual(starts, [])
      yield* TestClock.adjust("10 seconds")
      cutOff.link.restore()
      yield* TestClock.adjust("10 seconds")
      assert.deepStrictEqual(starts, ["second a"])
    }))
})

it.effect("a worker runs the jobs that were on their way when its connection failed", () =>
  Effect.gen(function*() {
    const { cluster, run } = yield* startCluster()
    let delayMs = 0
    let broken = Deferred.makeUnsafe<never, SubscriptionFailed>()
    const program = yield* whileTimePasses(startProgram({
      ...cluster.client,
      subscribe: (request, options) =>
        Stream.merge(
          Stream.tap(subscribe(cluster.client, request, options), () => Effect.sleep(delayMs)),
          Stream.fromEffect(Deferred.await(broken))
        )
    }))
    const queue = yield* program.texts({ maxAttempts: 1 })
    const taken = yield* Effect.forkChild(queue.take((text) => Effect.succeed(text)))
    yield* TestClock.adjust("1 second")
    delayMs = 500
    // The worker has to ask for a job with a single attempt.
    const offering = yield* Effect.forkChild(queue.offer("text"))
    yield* TestClock.adjust(700)
    assert.deepInclude(yield* run(Queue.countJobs("jobs")), { running: 1 })
    delayMs = 0
    const failing = broken
    broken = Deferred.makeUnsafe()
    yield* Deferred.fail(failing, new SubscriptionFailed({ reason: "Refused", message: "" }))
    yield* TestClock.adjust("10 seconds")
    yield* Fiber.join(offering)
    assert.strictEqual(taken.pollUnsafe()?._tag, "Success")
    assert.deepStrictEqual(yield* run(Queue.countJobs("jobs")), { waiting: 0, running: 0, delayed: 0, failed: 0 })
  }))

describe("the only worker of a queue, cut off for longer than its lease", () => {
  it.effect.each([5, 60])("does not repeat a job of %i seconds", (seconds) =>
    Effect.gen(function*() {
      const { cluster, run } = yield* startCluster()
      const { client, network } = cuttable(cluster.client)
      const queue = yield* (yield* whileTimePasses(startProgram(client))).texts()
      const starts: Array<string> = []
      const work = (text: string) =>
        Effect.andThen(Effect.sync(() => starts.push(text)), Effect.sleep(`${seconds} seconds`))
      yield* whileTimePasses(queue.offer("first"))
      yield* inBackground(Effect.forever(queue.take(work)))
      yield* inBackground(Effect.forever(queue.take(work)))
      yield* TestClock.adjust("1 second")
      network.isCut = true
      yield* TestClock.adjust("40 seconds")
      network.isCut = false
      yield* TestClock.adjust("10 seconds")
      yield* whileTimePasses(queue.offer("second"))
      yield* TestClock.adjust("90 seconds")
      assert.deepStrictEqual(starts, ["first", "second"])
      assert.deepStrictEqual(yield* run(Queue.countJobs("jobs")), { waiting: 0, running: 0, delayed: 0, failed: 0 })
    }))
})
