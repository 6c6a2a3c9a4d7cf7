/** Tests that a server notices the growth of a sorted map without a garbage collection. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import { HeapSource } from "../../../../src/services/node/memory/Heap.ts"
import * as SortedMap from "../../../../src/services/SortedMap.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import { whileTimePasses } from "../../../../src/testing/TestCluster.ts"
import { leaderOf, settled } from "../../cluster.ts"
import { FakeHeap } from "./fakeHeap.ts"

/** Adds that many entries, or removes them if the number is negative. */
const numbers = StateMachine.make({
  command: Schema.Int,
  result: Schema.Void,
  query: Schema.Void,
  answer: Schema.Int,
  state: SortedMap.schema(Schema.Int, Schema.Int),
  initial: SortedMap.empty<number, number>(),
  apply: (before, count) => {
    let map = before
    for (let i = 0; i < count; i++) map = SortedMap.set(map, SortedMap.size(map), i)
    for (let i = 0; i < -count; i++) map = SortedMap.remove(map, SortedMap.size(map) - 1)
    return { state: map, result: undefined }
  },
  respond: (map) => SortedMap.size(map)
})

/** The audit of a test cluster would copy the map during each command, which a server doesn't. */
const stateMachine = Layer.provide(
  Layer.effect(
    StateMachine.StateMachine,
    Effect.map(StateMachine.StateMachine, (machine) => ({ ...machine, audit: () => {} }))
  ),
  numbers.layer
)

/** The program's objects take 400 kB of each heap of 1 MB. */
const setup = Effect.gen(function*() {
  const heap = new FakeHeap()
  heap.collect(400_000)
  const cluster = yield* Effect.provideService(
    settled({ stateMachine }),
    HeapSource,
    () => Effect.succeed(heap)
  )
  const node = cluster.node(yield* leaderOf(cluster))
  const add = (count: number) => whileTimePasses(numbers.on(node).propose(count))
  yield* Effect.andThen(add(1), TestClock.adjust(2000))
  return { add, node }
})

it.effect("a sorted map is refused once its copy fills the heap, before a collection shows its growth", () =>
  Effect.gen(function*() {
    const { add } = yield* setup
    yield* add(5000)
    yield* TestClock.adjust(1000)
    assert.propertyVal(yield* Effect.flip(add(1)), "_tag", "DiskFull")
  }))

it.effect("neither the program's own sorted maps nor entries that come and go cause snapshots", () =>
  Effect.gen(function*() {
    const { add, node } = yield* setup
    const { snapshot } = yield* node.status
    SortedMap.fromIterable(Array.from({ length: 5000 }, (_, i) => [i, i]))
    for (let i = 0; i < 12; i++) yield* Effect.andThen(add(200), add(-200))
    yield* TestClock.adjust(1000)
    assert.deepInclude(yield* node.status, { snapshot })
  }))
