import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as StateMachine from "../../src/services/StateMachine.ts"
import * as TestCluster from "../../src/testing/TestCluster.ts"

const counter = (unit: string, version = 1) =>
  StateMachine.make({
    version,
    command: Schema.Int,
    result: Schema.Void,
    query: Schema.Void,
    answer: Schema.String,
    state: Schema.Int,
    initial: 0,
    apply: (total, add) => ({ state: total + add, result: undefined }),
    respond: (total) => `${total} ${unit}`
  })

const Old = counter("old")
const New = counter("new")

it.effect("a node keeps its data and its new version until it is rolled back", () =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.TestCluster
    const answers = Effect.delay(
      Effect.forEach(cluster.ids, (id) => Old.on(cluster.node(id)).read(undefined, { consistency: "follower" })),
      "2 seconds"
    )
    yield* Old.on(cluster.client).propose(3)
    yield* cluster.restartWith("n2", { stateMachine: New.layer })
    assert.deepStrictEqual(yield* answers, ["3 old", "3 new", "3 old"])
    yield* cluster.crash("n2")
    yield* cluster.restart("n2")
    assert.deepStrictEqual(yield* answers, ["3 old", "3 new", "3 old"])
    yield* cluster.restartWith("n2", {})
    assert.deepStrictEqual(yield* answers, ["3 old", "3 old", "3 old"])
  }).pipe(Effect.provide(TestCluster.layer({ stateMachine: Old.layer }))))

it.effect("a node gets other machines beside the store, and goes on if an option is unknown", () =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.TestCluster
    yield* cluster.restartWith("n1", { machines: { visits: Old, orders: New } })
    const refusal = yield* Effect.exit(cluster.restartWith("n1", { size: 5 } as TestCluster.NodeChanges))
    assert.include(String(refusal), "size")
    assert.containsAllKeys(cluster.machine("n1").machines?.supported, ["orders", "visits"])
  }).pipe(Effect.provide(TestCluster.layer({ machines: { visits: Old } }))))

it.effect("an invariant sees only the commands of the newest version", () =>
  Effect.gen(function*() {
    const cluster = yield* TestCluster.TestCluster
    const Cents = StateMachine.upgrade(Old, counter("new", 2), { state: (total) => 100 * total })
    const seen = new Set<number>()
    const stateMachine = TestCluster.withInvariant(Cents, (total) => seen.add(total).size > 0)
    yield* Old.on(cluster.client).propose(3)
    yield* Effect.forEach(cluster.ids, (id) => cluster.restartWith(id, { stateMachine }))
    yield* Effect.sleep("5 seconds")
    yield* Cents.on(cluster.client).propose(1)
    assert.deepStrictEqual([...seen], [301])
  }).pipe(Effect.provide(TestCluster.layer({ stateMachine: Old.layer }))))
