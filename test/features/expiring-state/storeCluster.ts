/**
 * A cluster in simulated time whose store backs Effect's services.
 */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as TestClock from "effect/testing/TestClock"
import * as KeyValueStore from "../../../src/features/KeyValueStore.ts"
import * as KeyValueClient from "../../../src/layers/kv/KeyValueClient.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"

/** Starts servers, and returns a client of their store. One server simulates long times faster. */
export const start = Effect.fnUntraced(function*(size: number) {
  const cluster = yield* TestCluster.make({ size, stateMachine: KeyValueStore.layer, seed: 1 })
  yield* TestClock.adjust("2 seconds")
  return { cluster, store: KeyValueClient.make(cluster.client) }
})

/** Provides a service that is built on the store. Its calls need `whileTimePasses`. */
export const on = <A, E>(
  store: KeyValueClient.Service,
  layer: Layer.Layer<A, E, KeyValueClient.KeyValueClient>
): Layer.Layer<A, E> => Layer.provide(layer, Layer.succeed(KeyValueClient.KeyValueClient, store))
