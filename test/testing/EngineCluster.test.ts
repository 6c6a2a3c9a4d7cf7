import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { Counter } from "../../examples/counter.ts"
import * as EngineCluster from "../../src/testing/EngineCluster.ts"
import * as TestCluster from "../../src/testing/TestCluster.ts"

/** Counts across a restart of the leader, and returns the fate of all messages. */
const run = Effect.fnUntraced(function*(layer: typeof EngineCluster.layer, seed: number) {
  const passages: Array<unknown> = []
  yield* Effect.gen(function*() {
    const cluster = yield* EngineCluster.TestCluster
    const counter = Counter.on(cluster.client)
    yield* counter.propose({ add: 2 })
    yield* cluster.restartWith(yield* cluster.awaitLeader, {})
    assert.strictEqual(yield* counter.propose({ add: 3 }), 5)
  }).pipe(Effect.provide(layer({ seed, stateMachine: Counter.layer, tap: (passage) => passages.push(passage) })))
  return passages
})

it.effect("a seed gives the same run as in TestCluster", () =>
  Effect.gen(function*() {
    const expected = yield* run(TestCluster.layer, 1)
    assert.deepStrictEqual(yield* run(EngineCluster.layer, 1), expected)
    assert.notDeepEqual(yield* run(EngineCluster.layer, 2), expected)
  }))

it.effect("a cluster runs under Effect's TestClock", () =>
  Effect.gen(function*() {
    const { client } = yield* EngineCluster.make({ size: 3, seed: 1, stateMachine: Counter.layer })
    assert.strictEqual(yield* EngineCluster.whileTimePasses(Counter.on(client).propose({ add: 2 })), 2)
  }))

it.effect("a cluster without a state machine is refused", () =>
  Effect.gen(function*() {
    // @ts-expect-error: stateMachine is required
    const defect = yield* Effect.catchDefect(EngineCluster.make({ size: 3, seed: 1 }), Effect.succeed)
    assert.match(String(defect), /SettingsError: .*pass stateMachine/)
  }))
