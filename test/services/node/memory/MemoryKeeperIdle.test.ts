import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import * as KeyValueStore from "../../../../src/features/KeyValueStore.ts"
import * as PlainMachine from "../../../../src/services/named-machines/PlainMachine.ts"
import { HeapSource } from "../../../../src/services/node/memory/Heap.ts"
import { whileTimePasses } from "../../../../src/testing/TestCluster.ts"
import { settled } from "../../cluster.ts"
import { FakeHeap } from "./fakeHeap.ts"

const counter: PlainMachine.PlainMachine<{ total: number }, number> = {
  initial: { total: 0 },
  apply: (state, more) => void (state.total += more)
}

it.effect("an idle server measures once a second, and at once after a command or a collection", () =>
  Effect.gen(function*() {
    const heap = new FakeHeap()
    const starting = settled({ size: 1, stateMachine: KeyValueStore.layerWithMachines({ counter }) })
    const node = (yield* Effect.provideService(starting, HeapSource, () => Effect.succeed(heap))).node("n1")
    const measurementsIn = Effect.fnUntraced(function*(ms: number) {
      const before = heap.measurements
      yield* TestClock.adjust(ms)
      return heap.measurements - before
    })
    const untilMeasured = Effect.repeat(measurementsIn(10), { until: (count) => count > 0 })
    yield* TestClock.adjust("5 seconds")
    assert.strictEqual(yield* measurementsIn(10_000), 10)

    yield* untilMeasured
    const before = heap.measurements
    yield* whileTimePasses(PlainMachine.on(node, "counter").propose(1))
    yield* TestClock.adjust(10)
    assert.isAbove(heap.measurements, before)

    yield* TestClock.adjust("5 seconds")
    yield* untilMeasured
    heap.collect(200_000)
    yield* TestClock.adjust(60)
    const { limits } = yield* node.status
    assert.isAtLeast(limits?.find(({ name }) => name === "state-memory-bytes")?.used ?? 0, 200_000)
  }))
