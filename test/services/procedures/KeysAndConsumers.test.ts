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
import { connect, fill, type OnOffered, withTill } from "../../fixtures/deliveries.ts"
import { copyOf } from "../../fixtures/replay.ts"
import { open, record, restored } from "../../layers/recordedCluster.ts"
import { recover } from "../../layers/soleServer.ts"
import { quietly, temporaryDirectory } from "../../layers/storageDirectory.ts"
import { Till, TillLive } from "./till.ts"

const machines = () => withTill

/** Collects the ids with which each event has been offered to the handler. */
const idsOfEvents = () => {
  const all = new Map<string, Set<string>>()
  const note: OnOffered = (event, id) => void all.set(event, new Set(all.get(event)).add(id))
  return { note, of: (events: string) => [...events].map((event) => Array.from(all.get(event) ?? [])) }
}

/** Repeats the orders in `paid`, pays a new one, and expects its event after those in `backlog`. */
const assertHolds = Effect.fnUntraced(function*(directory: string, paid: string, backlog: string, note?: OnOffered) {
  // With "now", a consumer whose position is lost would skip its backlog.
  const { take, till } = yield* connect(yield* open(directory, machines), "now", note)
  for (const [i, order] of [...paid, "z"].entries()) assert.strictEqual(yield* till.Pay({ order, cents: 1 }), i + 1)
  assert.strictEqual(yield* till.Total(), paid.length + 1)
  for (const order of [...backlog, "z"]) assert.strictEqual(yield* take, order)
}, Effect.scoped)

describe("keys and the position of a consumer", () => {
  it.live.each([["deliveries-1", /^0-\d+-0$/], ["deliveries-2", /^[1-9]\d*-\d+-0$/]] as const)(
    "are read from %s",
    ([fixture, id]) =>
      Effect.gen(function*() {
        const ids = idsOfEvents()
        yield* assertHolds(yield* copyOf(fixture), "abcd", "d", ids.note)
        assert.match(ids.of("d").join(), id)
      }).pipe(quietly)
  )

  it.live("outlast a restore from a backup, and from an archive", () =>
    Effect.gen(function*() {
      const cluster = yield* record(machines)
      // The file of the backup must stay open after `fill`.
      const ids = idsOfEvents()
      const backup = yield* fill(cluster, Scope.provide(cluster.backup, yield* Effect.scope), 2, ids.note)
      yield* assertHolds(yield* restored(backup), "ab", "b", ids.note)
      yield* assertHolds(yield* restored(cluster.upTo(backup)), "abcd", "d", ids.note)
      // Each restored cluster has had an order z of its own.
      assert.deepStrictEqual(ids.of("abcdz").map(({ length }) => length), [1, 1, 1, 1, 2])
      assert.lengthOf(new Set(ids.of("abcdz").flat()), 6)
    }).pipe(quietly))

  it.live.each([["before", 0, "bcd"], ["after", 2, "d"]] as const)(
    "outlast titan recover and a further start, with a position %s the snapshot",
    ([, handledLater, backlog]) =>
      Effect.gen(function*() {
        const directory = yield* temporaryDirectory
        const ids = idsOfEvents()
        yield* Effect.scoped(Effect.flatMap(
          open(directory, machines),
          (server) => fill(server, server.node.takeSnapshot, handledLater, ids.note)
        ))
        yield* recover(directory)
        const { index } = yield* Effect.scoped(
          Effect.flatMap(open(directory, machines), ({ node }) => Effect.map(node.status, (one) => one.snapshot.last))
        )
        assert.isAbove(index, 1e9)
        yield* assertHolds(directory, "abcd", backlog, ids.note)
        assert.deepStrictEqual(ids.of("abcdz").map(({ length }) => length), [1, 1, 1, 1, 1])
        assert.lengthOf(new Set(ids.of("abcdz").flat()), 5)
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
