import { assert, it, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import * as KeyValueStore from "../../../src/features/KeyValueStore.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"

it.effect("the heartbeats of a cluster on Effect's TestClock take no stack traces", () =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.make({ size: 3, stateMachine: KeyValueStore.layer, seed: 1 })
    yield* TestCluster.whileTimePasses(cluster.client.transferLeadership("n3"))
    let traces = 0
    // Vitest's own timers get a stack trace too, at any time.
    const count = () => void (Fiber.getCurrent() !== undefined && traces++)
    yield* Effect.acquireRelease(
      Effect.sync(() => vi.spyOn(Error, "captureStackTrace").mockImplementation(count)),
      (spy) => Effect.sync(() => spy.mockRestore())
    )
    yield* TestClock.adjust("1 second")
    assert.strictEqual(traces, 0)
  }))
