/**
 * Tests that keys and consumers go wherever the state of their machine goes.
 *
 * @module-tag slow
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Scope from "effect/Scope"
import * as TestClock from "effect/testing/TestClock"
import * as Store from "../../../src/features/KeyValueStore.ts"
import * as StateMachine from "../../../src/services/StateMachine.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { connect, fill, withTill } from "../../fixtures/deliveries.ts"
import { copyOf } from "../../fixtures/replay.ts"
import { open, record, restored } from "../../layers/recordedCluster.ts"
import { recover } from "../../layers/soleServer.ts"
import { quietly, temporaryDirectory } from "../../layers/storageDirectory.ts"
import { Till, TillLive } from "./till.ts"

const machines = () => withTill

/** Repeats the orders in `paid`, pays a new one, and expects its event after those in `backlog`. */
const assertHolds = Effect.fnUntraced(function*(directory: string, paid: string, backlog: string) {
  // With "now", a consumer whose position is lost would skip its backlog.
  const { take, till } = yield* connect(yield* open(directory, machines), "now")
  for (const [i, order] of [...paid, "z"].entries()) assert.strictEqual(yield* till.Pay({ order, cents: 1 }), i + 1)
  assert.strictEqual(yield* till.Total(), paid.length + 1)
  for (const order of [...backlog, "z"]) assert.strictEqual(yield* take, order)
}, Effect.scoped)

describe("keys and the position of a consumer", () => {
  it.live("are read from deliveries-1", () =>
    quietly(Effect.flatMap(copyOf("deliveries-1"), (directory) => assertHolds(directory, "abcd", "d"))))

  it.live("outlast a restore from a backup, and from an archive", () =>
    Effect.gen(function*() {
      const cluster = yield* record(machines)
      // The file of the backup must stay open after `fill`.
      const backup = yield* fill(cluster, Scope.provide(cluster.backup, yield* Effect.scope))
      yield* assertHolds(yield* restored(backup), "ab", "b")
      yield* assertHolds(yield* restored(cluster.upTo(backup)), "abcd", "d")
    }).pipe(quietly))

  it.live.each([["before", 0, "bcd"], ["after", 2, "d"]] as const)(
    "outlast titan recover and a further start, with a position %s the snapshot",
    ([, handledLater, backlog]) =>
      Effect.gen(function*() {
        const directory = yield* temporaryDirectory
        yield* Effect.scoped(
          Effect.flatMap(open(directory, machines), (server) => fill(server, server.node.takeSnapshot, handledLater))
        )
        yield* recover(directory)
        const { index } = yield* Effect.scoped(
          Effect.flatMap(open(directory, machines), ({ node }) => Effect.map(node.status, (one) => one.snapshot.last))
        )
        assert.isAbove(index, 1e9)
        yield* assertHolds(directory, "abcd", backlog)
      }).pipe(quietly)
  )
})

const wrapping = (wrap: (machine: StateMachine.Service) => StateMachine.Service) =>
  Layer.provide(Layer.effect(StateMachine.StateMachine, Effect.map(StateMachine.StateMachine, wrap)), TillLive.layer)

const programs = {
  "no wrapper": TillLive.layer,
  "around": StateMachine.around(TillLive.layer, { apply: (next) => Effect.withSpan(next, "apply") }),
  "a spread": wrapping((machine) => ({ ...machine, apply: (commands) => machine.apply(commands) })),
  "four members": wrapping(({ apply, query, restore, snapshot }) => ({
    apply: (commands) => apply(commands),
    query,
    restore,
    snapshot
  }))
}

describe.each([true, false])("a follower that catches up by a snapshot, with a machine alone: %s", (alone) => {
  it.effect.each(Object.entries(programs))(
    "leads with the keys and the backlog, and ages keys: %s",
    ([, till]) =>
      Effect.gen(function*() {
        const cluster = yield* TestCluster.TestCluster
        const client = yield* Till.client
        const pay = (order: string) => client.Pay({ order, cents: 1 })
        const got: Array<string> = []
        const consume = (start: "oldest" | "now") =>
          Effect.scoped(Effect.andThen(
            Layer.build(Till.layerConsumer("mail", { start }, (event) => Effect.sync(() => got.push(event)))),
            TestClock.adjust("3 seconds")
          ))
        yield* cluster.client.transferLeadership("n1")
        yield* client.Emit({ events: [] })
        yield* consume("oldest")
        yield* cluster.isolate("n3")
        yield* pay("a")
        yield* consume("oldest")
        yield* pay("b")
        yield* cluster.node("n1").takeSnapshot
        yield* cluster.heal
        yield* TestClock.adjust("5 seconds")
        assert.isAbove((yield* cluster.node("n3").status).snapshot.last.index, 0)
        yield* cluster.client.transferLeadership("n3")
        assert.deepStrictEqual([yield* pay("a"), yield* pay("b"), yield* pay("c")], [1, 2, 3])
        yield* consume("now")
        assert.deepStrictEqual(got, ["a", "b", "c"])
        yield* TestClock.adjust("25 hours")
        assert.strictEqual(yield* pay("a"), 4)
      }).pipe(Effect.provide(
        Till.layerClient({ alone }).pipe(
          Layer.provideMerge(TestCluster.layer({
            stateMachine: alone ? till : Store.layerWithMachines({ till }),
            settings: { logTailEntriesMax: 0 }
          })),
          Layer.provideMerge(Logger.layer([]))
        )
      ))
  )
})
