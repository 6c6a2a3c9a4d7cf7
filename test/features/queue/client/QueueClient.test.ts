import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as PersistedQueue from "effect/persistence/PersistedQueue"
import * as Schema from "effect/Schema"
import * as JobQueue from "../../../../src/features/queue/JobQueue.ts"
import { layerPersistedQueueStore } from "../../../../src/features/queue/PersistedQueueStore.ts"
import { KeyValueClient, type Service } from "../../../../src/layers/kv/KeyValueClient.ts"
import { whileTimePasses as run } from "../../../../src/testing/TestCluster.ts"
import { inBackground, startQueuesWith } from "../QueueProcesses.ts"

const start = startQueuesWith({ size: 1 })

const queueOn = (store: Service) =>
  Effect.provideService(JobQueue.make<string, string>({ name: "jobs" }), KeyValueClient, store)

/** Copies only the named members, as a program does that lists the store's methods one by one. */
const builtByHand = (store: Service): Service => Object.fromEntries(Object.entries(store)) as unknown as Service

const advice = "a queue needs a store from KeyValueClient.make or KeyValueClient.layer"

describe("a store that a program has built by hand", () => {
  it.effect("is refused by JobQueue.make, which says where to get one", () =>
    Effect.gen(function*() {
      const { store } = yield* start
      const error = yield* Effect.flip(queueOn(builtByHand(store)))
      assert.include(error.message, `not applied: ${advice}`)
    }))

  it.effect("is refused when a PersistedQueue offers or takes a job", () =>
    Effect.gen(function*() {
      const { store } = yield* start
      const queue = yield* PersistedQueue.make({ name: "jobs", schema: Schema.String }).pipe(
        Effect.provide(PersistedQueue.layer),
        Effect.provide(
          yield* Effect.provideService(Layer.build(layerPersistedQueueStore()), KeyValueClient, builtByHand(store))
        )
      )
      assert.include((yield* run(Effect.flip(queue.offer("text")))).message, advice)
      assert.include((yield* run(Effect.flip(queue.take(Effect.succeed)))).message, advice)
    }))
})

it.effect("a queue runs on a copy of a store in which a program has replaced a method", () =>
  Effect.gen(function*() {
    const { store } = yield* start
    const queue = yield* queueOn({ ...store, get: (...given) => Effect.withSpan(store.get(...given), "get") })
    yield* inBackground(queue.work((text) => Effect.succeed(`${text}!`)))
    assert.strictEqual(yield* run(queue.run("done")), "done!")
  }))
