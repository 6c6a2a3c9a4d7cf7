/**
 * Earlier releases share jobs that have a trace, the details of their errors, steps or a schedule.
 *
 * @module-tag long/upgrades
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as TestClock from "effect/testing/TestClock"
import * as Tracer from "effect/Tracer"
import * as JobQueue from "../../src/features/queue/JobQueue.ts"
import { keysOf } from "../../src/features/queue/model/QueueKeys.ts"
import * as TestCluster from "../../src/testing/TestCluster.ts"
import { inBackground, queueOver, startQueuesWith } from "../features/queue/QueueProcesses.ts"
import { loadOne, withOtherQueues } from "../simulation/programs/features/queues/releasedVersions.ts"
import { describeWith } from "../tools/describeWith.ts"
import { withPages } from "./releases.ts"

const run = TestCluster.whileTimePasses

/** Lets a traced job fail twice, and checks that both attempts have continued its trace. */
const failTwice = Effect.fnUntraced(function*<B>(queue: JobQueue.JobQueue<string, B>) {
  const traceId = Effect.map(Effect.orDie(Effect.currentSpan), (span) => span.traceId)
  const traces: Array<string> = []
  const perform = () => Effect.flatMap(traceId, (id) => Effect.fail(`failure ${traces.push(id)}`))
  const worker = yield* inBackground(queue.work(perform))
  const request = Effect.andThen(Effect.flip(queue.run("text", { id: "a", attempts: 2, backoff: 0 })), traceId)
  const trace = yield* run(Effect.withSpan(request, "request"))
  assert.deepStrictEqual(traces, [trace, trace])
  yield* run(Fiber.interrupt(worker))
}, Effect.withTracer(Tracer.make({ span: (options) => new Tracer.NativeSpan(options) })))

describeWith(["the git history"], "a job of this version", () => {
  for (const release of withOtherQueues.filter(({ level }) => level === 2 || level === 3)) {
    it.effect(`is read with its trace and errors, retried and run by a client of feature level ${release.level}`, () =>
      Effect.gen(function*() {
        const { JobQueue: Old = JobQueue, KeyValueClient } = yield* Effect.promise(() => loadOne(release))
        const { cluster, queue: open } = yield* startQueuesWith({ size: 1 })
        const queue = yield* open()
        yield* failTwice(queue)
        const old = yield* Old.make<string, string>({ name: "jobs" }).pipe(
          Effect.provideService(KeyValueClient.KeyValueClient, KeyValueClient.make(cluster.client))
        )
        assert.match(Option.getOrThrow(yield* run(old.get("a"))).error ?? "", /^Error: failure 2/)
        yield* inBackground(old.work((text) => Effect.succeed(`${text}!`)))
        assert.strictEqual(yield* run(Effect.andThen(old.retry("a"), old.result("a"))), "text!")
        assert.lengthOf(Option.getOrThrow(yield* run(queue.get("a"))).errors ?? [], 2)
      }))

    it.effect(`waits beside a client of feature level ${release.level}, which runs debounced and scheduled jobs`, () =>
      Effect.gen(function*() {
        const { JobQueue: Old = JobQueue, KeyValueClient } = yield* Effect.promise(() => loadOne(release))
        const { cluster, queue: open, store } = yield* startQueuesWith({ size: 1 })
        const queue = yield* open()
        const done = new Array<string>()
        const worker = yield* inBackground(queue.workflow((_, job) => job.waitFor("never")))
        yield* Effect.andThen(run(queue.add("waits", { id: "a" })), TestClock.adjust("1 second"))
        yield* run(Fiber.interrupt(worker))
        const old = yield* Old.make<string, unknown>({ name: "jobs" }).pipe(
          Effect.provideService(KeyValueClient.KeyValueClient, KeyValueClient.make(cluster.client))
        )
        yield* inBackground(old.work((text) => Effect.sync(() => done.push(text))))
        yield* run(queue.schedule("s", "10 * * * * *", "scheduled"))
        for (const text of ["replaced", "debounced"]) yield* run(queue.add(text, { debounce: "d", delay: 1000 }))
        yield* TestClock.adjust("10 seconds")
        assert.deepStrictEqual(done, ["debounced", "scheduled"])
        assert.strictEqual(Option.getOrThrow(yield* run(old.get("a"))).state, "delayed")
        yield* Effect.andThen(run(old.remove("a")), TestClock.adjust("1 second"))
        assert.strictEqual((yield* run(store.range(keysOf("jobs").stepsOf("a")))).count, 0)
      }))

    it.effect(`can't be given newer options on a server of feature level ${release.level}`, () =>
      Effect.gen(function*() {
        const { KeyValueStore } = yield* Effect.promise(() => loadOne(release))
        const cluster = yield* TestCluster.make({ size: 1, stateMachine: KeyValueStore.layer, seed: 1 })
        yield* TestClock.adjust("2 seconds")
        const queue = yield* queueOver(cluster.client)
        const calls: ReadonlyArray<Effect.Effect<unknown, Error>> = [
          queue.add("", { debounce: "a" }),
          queue.add("", { onChildFailure: "fail" }),
          queue.schedule("a", "* * * * *", ""),
          queue.send("a", "b", 1)
        ]
        for (const call of calls) assert.include((yield* run(Effect.flip(call))).message, "need feature level 4")
      }))

    it.effect(`ends without details on a server of feature level ${release.level}`, () =>
      Effect.gen(function*() {
        const { KeyValueStore } = yield* Effect.promise(() => loadOne(release))
        const cluster = yield* TestCluster.make({ size: 1, stateMachine: KeyValueStore.layer, seed: 1 })
        yield* TestClock.adjust("2 seconds")
        const queue = yield* queueOver(cluster.client)
        yield* failTwice(queue)
        const { error, errors } = Option.getOrThrow(yield* run(queue.get("a")))
        assert.deepStrictEqual([error?.split("\n")[0], errors], ["Error: failure 2", undefined])
      }))
  }
})

describeWith(["the git history"], "the rules of feature level 5", () => {
  it.effect("order the debounced jobs of a released program, and answer its callers", () =>
    Effect.gen(function*() {
      const { JobQueue: Old = JobQueue, KeyValueClient } = yield* Effect.promise(() => loadOne(withPages))
      const { cluster } = yield* startQueuesWith({ size: 1 })
      const old = yield* Old.make<string, string>({ name: "jobs" }).pipe(
        Effect.provideService(KeyValueClient.KeyValueClient, KeyValueClient.make(cluster.client))
      )
      const perform = (text: string) => text === "old" ? Effect.delay(Effect.fail("no"), 5000) : Effect.succeed(text)
      yield* inBackground(old.work(perform, { concurrency: 2 }))
      const caller = yield* inBackground(old.run("old", { debounce: "d" }))
      yield* TestClock.adjust("1 second")
      const { id } = yield* run(old.add("new", { debounce: "d" }))
      yield* TestClock.adjust("1 second")
      assert.strictEqual(Option.getOrThrow(yield* run(old.get(id))).state, "waiting")
      assert.strictEqual(yield* run(Fiber.join(caller)), "new")
    }))

  it.effect("are missing on a released server, which refuses maxDelay and still cancels", () =>
    Effect.gen(function*() {
      const { KeyValueStore } = yield* Effect.promise(() => loadOne(withPages))
      const cluster = yield* TestCluster.make({ size: 1, stateMachine: KeyValueStore.layer, seed: 1 })
      yield* TestClock.adjust("2 seconds")
      const queue = yield* queueOver(cluster.client)
      const error = yield* run(Effect.flip(queue.add("", { debounce: "a", maxDelay: 1000 })))
      assert.deepInclude(error, { _tag: "Malformed", reason: "TooNew" })
      const { id } = yield* run(queue.add("", { debounce: "a" }))
      assert.isTrue(yield* run(queue.cancel(id)))
      assert.isTrue(Option.isNone(yield* run(queue.get(id))))
    }))
})
