/**
 * Queues and circuit breakers whose cluster is recovered or restored between two steps. They store
 * numbers of the old cluster: the leases of workers, places of jobs and generations of circuits.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as CircuitBreaker from "effect/persistence/CircuitBreaker"
import * as TestClock from "effect/testing/TestClock"
import * as KeyValueStore from "../../../src/features/KeyValueStore.ts"
import * as Persistence from "../../../src/features/persistence/Persistence.ts"
import * as Queue from "../../../src/features/queue/PersistedQueueStore.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { replaceable } from "../../services/replaceable.ts"
import { on } from "../expiring-state/storeCluster.ts"
import { inBackground, startProgram } from "../queue/QueueProcesses.ts"

const { whileTimePasses } = TestCluster

const start = Effect.gen(function*() {
  const { client, servers } = yield* replaceable(KeyValueStore.layer)
  yield* servers.create()
  return {
    client,
    store: KeyValueClient.make(client),
    replace: {
      recovered: servers.recover("n1"),
      restored: Effect.flatMap(whileTimePasses(servers.backup("n1")), (backup) => servers.create(backup))
    }
  }
})

for (const way of ["recovered", "restored"] as const) {
  describe(`in a cluster that is ${way}`, () => {
    it.effect("a queue runs all its jobs, also those that were running or delayed", () =>
      Effect.gen(function*() {
        const { client, replace, store } = yield* start
        const program = yield* whileTimePasses(startProgram(client))
        const queue = yield* program.texts({ maxAttempts: 5 })
        const ended: Array<string> = []
        const work = queue.take((text, { attempts }) =>
          text === "retried" && attempts === 1
            ? Effect.fail("again")
            : Effect.andThen(Effect.sleep("5 seconds"), Effect.sync(() => ended.push(text)))
        )
        for (const text of ["retried", "running", "waiting"]) yield* whileTimePasses(queue.offer(text))
        yield* inBackground(Effect.forever(Effect.ignore(work)))
        yield* TestClock.adjust("2 seconds")
        yield* replace[way]
        yield* TestClock.adjust("3 minutes")
        assert.sameMembers([...new Set(ended)], ["retried", "running", "waiting"])
        yield* whileTimePasses(queue.offer("new"))
        yield* TestClock.adjust("10 seconds")
        assert.strictEqual(ended.at(-1), "new")
        const counts = Effect.provideService(Queue.countJobs("jobs"), KeyValueClient.KeyValueClient, store)
        assert.deepStrictEqual(yield* whileTimePasses(counts), { waiting: 0, running: 0, delayed: 0, failed: 0 })
      }), { tags: "slow" })

    it.effect("a circuit closes after the probe that was under way", () =>
      Effect.gen(function*() {
        const { replace, store } = yield* start
        const Breaker = CircuitBreaker.layer({ tripPolicy: CircuitBreaker.consecutive(1), openDuration: "30 seconds" })
        const breaker = Context.get(
          yield* Layer.build(Layer.provide(Breaker, on(store, Persistence.layerCircuitBreakerStore()))),
          CircuitBreaker.CircuitBreaker
        )
        const call = (work: Effect.Effect<string, string>) => breaker.execute(work, { key: "payments" })
        yield* whileTimePasses(Effect.flip(call(Effect.fail("no"))))
        yield* TestClock.adjust("30 seconds")
        const probe = yield* Effect.forkChild(call(Effect.delay(Effect.succeed("ok"), "5 seconds")))
        yield* TestClock.adjust("2 seconds")
        yield* replace[way]
        assert.strictEqual(yield* whileTimePasses(Fiber.join(probe)), "ok")
        assert.strictEqual(yield* whileTimePasses(call(Effect.succeed("next"))), "next")
      }))
  })
}
