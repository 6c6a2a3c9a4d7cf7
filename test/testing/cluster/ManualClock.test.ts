import { assert, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import * as KeyValueStore from "../../../src/features/KeyValueStore.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"

it.effect("the heartbeats of a cluster on Effect's TestClock take no stack traces", () =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.make({ size: 3, stateMachine: KeyValueStore.layer, seed: 1 })
    yield* TestCluster.whileTimePasses(cluster.client.transferLeadership("n3"))
    const traces = yield* Effect.acquireRelease(
      Effect.sync(() => vi.spyOn(Error, "captureStackTrace")),
      (spy) => Effect.sync(() => spy.mockRestore())
    )
    yield* TestClock.adjust("1 second")
    assert.strictEqual(traces.mock.calls.length, 0)
  }))
