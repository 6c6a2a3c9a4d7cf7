/** Closes programs whose cluster does not answer, with a test clock. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as PersistedQueue from "effect/persistence/PersistedQueue"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as Election from "../../../../src/features/coordination/Election.ts"
import * as Lock from "../../../../src/features/coordination/Lock.ts"
import * as CronJob from "../../../../src/features/cron/CronJob.ts"
import * as KeyValueStore from "../../../../src/features/KeyValueStore.ts"
import * as JobQueue from "../../../../src/features/queue/JobQueue.ts"
import { layerPersistedQueueStore } from "../../../../src/features/queue/PersistedQueueStore.ts"
import { briefly } from "../../../../src/layers/kv/client/ShutdownDeadline.ts"
import * as KeyValueClient from "../../../../src/layers/kv/KeyValueClient.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"

/** Uses everything that has a last request, in one scope. */
const useAll = Effect.fnUntraced(function*(name: string) {
  const store = yield* KeyValueClient.KeyValueClient
  yield* store.lease({ ttl: "1 minute" })
  yield* Lock.acquire(name, { ttl: "1 minute" })
  yield* Effect.forkScoped(Election.whileElected(name, () => Effect.never))
  yield* Effect.forkScoped(CronJob.run(name, "* * * * * *", () => Effect.never))
  const jobs = yield* JobQueue.make({ name })
  yield* jobs.add("job")
  yield* Effect.forkScoped(jobs.work(() => Effect.never))
  const letters = yield* PersistedQueue.make({ name: `letters of ${name}`, schema: Schema.String })
  yield* letters.offer("letter")
  yield* Effect.forkScoped(letters.take(() => Effect.never))
})

describe("a program that closes", () => {
  const faults: Record<string, (cluster: TestCluster.TestCluster) => Effect.Effect<unknown>> = {
    "is down": ({ crash, ids }) => Effect.forEach(ids, (id) => crash(id)),
    "is silent": ({ ids, pause }) => Effect.forEach(ids, pause),
    "has no majority": ({ partition }) => partition(["n1"], ["n2"], ["n3"])
  }
  for (const [state, fault] of Object.entries(faults)) {
    it.effect(`ends within three seconds if the cluster ${state}, however much it holds`, () =>
      Effect.gen(function*() {
        const cluster = yield* TestCluster.make({ size: 3, stateMachine: KeyValueStore.layer, seed: 1 })
        const program = yield* Effect.andThen(Effect.forEach(["a", "b", "c"], useAll), Effect.never).pipe(
          Effect.scoped,
          Effect.provide(Layer.provide(PersistedQueue.layer, layerPersistedQueueStore())),
          Effect.provideService(KeyValueClient.KeyValueClient, KeyValueClient.make(cluster.client)),
          Effect.forkDetach
        )
        yield* TestClock.adjust("4 seconds")
        assert.isUndefined(program.pollUnsafe())
        yield* fault(cluster)
        yield* Effect.forkDetach(Fiber.interrupt(program))
        yield* TestClock.adjust("3 seconds")
        const ended = program.pollUnsafe()
        yield* Effect.forEach(cluster.ids, cluster.resume)
        assert.isDefined(ended)
      }))
  }

  it.effect("does not wait long for a lease that it has asked for, and ends it if it is granted later", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ size: 1, stateMachine: KeyValueStore.layer, seed: 1 })
      const store = KeyValueClient.make(cluster.client)
      yield* TestCluster.whileTimePasses(store.lease({ ttl: "1 minute", id: 1 }))
      yield* cluster.pause("n1")
      const program = yield* Effect.forkDetach(Effect.scoped(store.lease({ ttl: "1 minute", id: 2 })))
      yield* TestClock.adjust(100)
      yield* Effect.forkDetach(Fiber.interrupt(program))
      yield* TestClock.adjust("3 seconds")
      const ended = program.pollUnsafe()
      yield* cluster.resume("n1")
      assert.isDefined(ended)
      yield* TestClock.adjust("3 seconds")
      assert.deepStrictEqual((yield* TestCluster.whileTimePasses(store.leases.list)).map(({ id }) => id), [1])
    }))

  it.effect("waits in full for another client, and for the same one later", () =>
    Effect.gen(function*() {
      const one = { lease: {} }
      const other = { lease: {} }
      const answered: Array<string> = []
      const ask = (name: string) => Effect.delay(Effect.sync(() => answered.push(name)), "1 second")
      yield* TestCluster.whileTimePasses(Effect.gen(function*() {
        yield* briefly(one, Effect.never)
        yield* briefly(one, ask("at once"))
        yield* briefly(other, ask("other"))
        yield* briefly(one, ask("later"))
      }))
      assert.deepStrictEqual(answered, ["other", "later"])
    }))

  it.effect("gets answers again after an outage, although it makes one request after the other", () =>
    Effect.gen(function*() {
      const client = { lease: {} }
      let answers = 0
      yield* TestCluster.whileTimePasses(Effect.gen(function*() {
        yield* briefly(client, Effect.never)
        for (let i = 0; i < 610; i++) yield* briefly(client, Effect.delay(Effect.sync(() => answers++), 50))
      }))
      assert.strictEqual(answers, 10)
    }))
})
