/** Watches of a query that a release adds, while servers still run the former release. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as LiveQuery from "../../../../src/services/LiveQuery.ts"
import * as Machine from "../../../../src/services/Machine.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { quietly } from "../../../layers/storageDirectory.ts"
import { clientOf } from "../../../server/bank.ts"
import { refusalOf, run, take } from "../requests/programs.ts"

const commands = [Rpc.make("Add")]
const Total = Rpc.make("Total", { success: Schema.Int })
const queries = [Total, Rpc.make("Double", { success: Schema.Int })]
const state = { state: Schema.Int, initial: 1 }
const former = {
  Add: (total: number) => Result.succeed({ state: total + 1 }),
  Total: (total: number) => Result.succeed(total)
}
const handlers = { ...former, Double: (total: number) => Result.succeed(2 * total) }

const Former = Machine.make("tally", { commands, queries: [Total] }).implement(state)(former)
const Next = Machine.make("tally", { commands, queries }).implement(state)(handlers)
const Second = Machine.make("tally", { commands, queries, version: 2, previous: Former.definition })
const Other = Machine.make("other", { commands, queries }).implement(state)(handlers)

const started = TestCluster.make({ size: 3, seed: 1, machines: { tally: Former } })

it.effect("a watch of a new query finds the one server that knows it", () =>
  Effect.gen(function*() {
    const cluster = yield* started
    const { watch, withPosition } = yield* clientOf(Next.definition, cluster.client)
    const { cause } = yield* refusalOf(take(watch.Double()))
    assert.match(String(cause), /SubscriptionFailed: no server offers this subscription.*cannot read the query/)
    yield* run(cluster.restartWith("n2", { machines: { tally: Next } }))
    for (let i = 0; i < 6; i++) {
      assert.deepStrictEqual(yield* run(take(watch.Double())), [2])
      assert.strictEqual((yield* run(withPosition.Double())).answer, 2)
    }
  }))

it.effect.each(
  [
    ["release", Next.definition, { tally: Next }],
    ["version", Second, { tally: Machine.upgrade(Former, Second.implement(state)(handlers)) }],
    ["machine", Other.definition, { tally: Former, other: Other }]
  ] as const
)("a live query waits for the deployment of its %s", ([, definition, machines]) =>
  Effect.gen(function*() {
    const cluster = yield* started
    const { watch } = yield* clientOf(definition as typeof Next.definition, cluster.client)
    const page = yield* Effect.forkChild(take(LiveQuery.follow(watch.Double())))
    for (const id of ["n1", "n2", "n3"]) {
      yield* TestClock.adjust("3 seconds")
      yield* run(cluster.restartWith(id, { machines }))
    }
    assert.deepStrictEqual(yield* run(Fiber.join(page)), [2])
  }).pipe(quietly))
