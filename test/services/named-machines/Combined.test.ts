/** Tests state machines beside the key-value store, on whole clusters whose programs change. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as KeyValueStore from "../../../src/features/KeyValueStore.ts"
import * as NamedRequests from "../../../src/services/machine/encoding/NamedRequests.ts"
import * as StateMachine from "../../../src/services/StateMachine.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { leaderOf, others } from "../cluster.ts"
import { supporting } from "../storeVersions.ts"
import { clusterOf, Counter, counter, failureOf, named, onlyOrders } from "./deployments.ts"

const { whileTimePasses } = TestCluster

const both = KeyValueStore.layerWithMachines({ orders: Counter, ledger: Counter })

describe("state machines beside the store", () => {
  it.effect("share its log and its snapshots, and keep their states apart", () =>
    Effect.gen(function*() {
      const { cluster, restart, store, totalAt } = yield* clusterOf(both)
      const orders = Counter.on(cluster.client, "orders")
      const ledger = Counter.on(cluster.client, "ledger")
      assert.strictEqual(yield* whileTimePasses(orders.read()), 0)
      yield* whileTimePasses(Effect.all(
        [orders.propose({ add: 1 }), store.put("a", "first"), ledger.propose({ add: 10 }), orders.propose({ add: 2 })],
        { concurrency: "unbounded" }
      ))
      for (const id of cluster.ids.slice(0, 3)) yield* whileTimePasses(cluster.node(id).takeSnapshot)
      assert.strictEqual(yield* whileTimePasses(ledger.propose({ add: 20 })), 30)
      assert.deepStrictEqual(yield* restart(cluster.ids.slice(0, 3), both), Array(3).fill("it started"))
      for (const id of cluster.ids.slice(0, 3)) {
        assert.deepStrictEqual([yield* totalAt(id, "orders"), yield* totalAt(id, "ledger")], [3, 30], id)
      }
      const found = yield* whileTimePasses(store.get("a"))
      assert.strictEqual(new TextDecoder().decode(Option.getOrThrow(found).value), "first")
      assert.strictEqual((yield* failureOf(orders.propose({ add: 13 })))._tag, "Malformed")
      assert.strictEqual(yield* whileTimePasses(orders.propose({ add: 4 })), 7)
    }))

  it.effect("need their name, unlike a machine that runs alone, and the error says so", () =>
    Effect.gen(function*() {
      for (const [program, name] of [[both, undefined], [Counter.layer, "orders"]] as const) {
        const { cluster } = yield* clusterOf(program)
        const { message } = yield* failureOf(Counter.on(cluster.client, name).propose({ add: 1 }))
        assert.match(message, /Check the machine's name.*alone: true/)
      }
    }))

  it.effect("reach a new server as part of a snapshot", () =>
    Effect.gen(function*() {
      const { cluster, totalAt } = yield* clusterOf(both)
      yield* whileTimePasses(Counter.on(cluster.client, "orders").propose({ add: 5 }))
      for (const id of cluster.ids.slice(0, 3)) yield* whileTimePasses(cluster.node(id).takeSnapshot)
      yield* whileTimePasses(
        cluster.client.reconfigure([{ _tag: "Add", id: "n4", address: undefined, becomes: "Voter" }])
      )
      yield* TestClock.adjust("2 seconds")
      assert.strictEqual(yield* totalAt("n4", "orders"), 5)
    }))

  it.effect("begin once every server has them, and until then only their commands are refused", () =>
    Effect.gen(function*() {
      const { cluster, restart, store, totalAt } = yield* clusterOf(KeyValueStore.layer)
      const orders = Counter.on(cluster.client, "orders")
      yield* whileTimePasses(store.put("a", "before"))
      const leader = yield* leaderOf(cluster)
      const [first = "", second = ""] = others(cluster, leader).filter((id) => id !== "n4")
      const waiting = [first, second, leader]
      for (const id of [first, second, leader]) {
        const error = yield* failureOf(orders.propose({ add: 1 }))
        assert(error._tag === "Malformed")
        assert.deepStrictEqual([error.reason, error.servers?.toSorted()], ["TooNew", waiting.toSorted()])
        assert.match(error.message, /the state machine orders takes commands once every member has it: upgrade n/)
        yield* restart([id], onlyOrders)
        waiting.splice(waiting.indexOf(id), 1)
        yield* whileTimePasses(store.put("a", id))
      }
      assert.strictEqual(yield* whileTimePasses(orders.propose({ add: 1 })), 1)
      const misspelt = yield* failureOf(Counter.on(cluster.client, "order").propose({ add: 1 }))
      assert.include(misspelt.message, "no server has a state machine \"order\"; the servers have orders. Check")
      yield* TestClock.adjust("1 second")
      for (const id of [first, second, leader]) assert.strictEqual(yield* totalAt(id, "orders"), 1, id)
    }))

  it.effect("are not opened by bytes that an earlier release has stored", () =>
    Effect.gen(function*() {
      const earlier = supporting(() => 1)
      const { cluster, restart, store } = yield* clusterOf(earlier)
      yield* whileTimePasses(store.put("a", "before"))
      const orders = Counter.on(cluster.client, "orders")
      // An earlier leader appends any bytes, also those that look like the opening of a machine.
      const opening = { name: "unknown", level: 0 }
      for (const bytes of [Uint8Array.of(6), NamedRequests.encodeOpening(opening)]) {
        yield* whileTimePasses(cluster.client.propose(bytes))
      }
      yield* restart(["n1", "n2", "n3"], onlyOrders)
      assert.strictEqual(yield* whileTimePasses(orders.propose({ add: 2 })), 2)
    }))

  it.effect("stay: a program without one of them does not start, with the log or with a snapshot", () =>
    Effect.gen(function*() {
      const { cluster, restart } = yield* clusterOf(both)
      const ledger = Counter.on(cluster.client, "ledger")
      yield* whileTimePasses(ledger.propose({ add: 1 }))
      yield* TestClock.adjust("1 second")
      const lacking = /has the state machine ledger since entry \d+, and this program does not have it/
      for (const program of [KeyValueStore.layer, onlyOrders]) {
        const [problem = ""] = yield* restart(["n1"], program)
        assert.match(problem, /^StorageError: .*the state machine/s)
        if (program === onlyOrders) assert.match(problem, lacking)
        assert.notInclude(problem, "schema")
      }
      yield* restart(["n1"], both)
      yield* whileTimePasses(cluster.node("n1").takeSnapshot)
      assert.match((yield* restart(["n1"], onlyOrders))[0] ?? "", lacking)
      assert.deepStrictEqual(yield* restart(["n1"], both), ["it started"])
      assert.strictEqual(yield* whileTimePasses(ledger.propose({ add: 1 })), 2)
    }))

  const Text = StateMachine.reducer({ command: named, state: Schema.String, initial: "", apply: (state) => state })

  it.effect("keep their checks: a server refuses to start with schemas that would lose commands or state", () =>
    Effect.gen(function*() {
      const { cluster, restart, totalAt } = yield* clusterOf(onlyOrders, 1)
      yield* whileTimePasses(Counter.on(cluster.client, "orders").propose({ add: 42 }))
      const stricter = counter(Schema.Struct({ add: Schema.Int, by: Schema.String }))
      const [problem = ""] = yield* restart(["n1"], KeyValueStore.layerWithMachines({ orders: stricter }))
      assert.match(problem, /the command of entry \d+ for the state machine orders cannot be read: command\.by is new/)
      // The initial state counts only for a new machine.
      const next = KeyValueStore.layerWithMachines({ orders: counter(named, 1000) })
      assert.deepStrictEqual(yield* restart(["n1"], next), ["it started"])
      assert.strictEqual(yield* totalAt("n1", "orders"), 42)
      yield* whileTimePasses(cluster.node("n1").takeSnapshot)
      const [refused = ""] = yield* restart(["n1"], KeyValueStore.layerWithMachines({ orders: Text }))
      assert.match(refused, /schema of the state does not fit the stored one: state was of type whole number/)
      assert.deepStrictEqual(yield* restart(["n1"], next), ["it started"])
    }))

  it.effect("have feature levels of their own", () =>
    Effect.gen(function*() {
      const { cluster, restart } = yield* clusterOf(onlyOrders)
      const next = counter(named, 0, { levels: [({ by }) => by !== undefined] })
      const orders = Counter.on(cluster.client, "orders")
      const newer = next.on(cluster.client, "orders")
      yield* whileTimePasses(orders.propose({ add: 1 }))
      const upgraded = KeyValueStore.layerWithMachines({ orders: next })
      yield* restart(["n1", "n2"], upgraded)
      assert.strictEqual(yield* whileTimePasses(newer.propose({ add: 1 })), 2)
      const error = yield* failureOf(newer.propose({ add: 1, by: "ada" }))
      assert.strictEqual(error._tag, "Malformed")
      yield* restart(["n3"], upgraded)
      assert.strictEqual(yield* whileTimePasses(newer.propose({ add: 1, by: "ada" })), 3)
    }))

  it.effect("stop a new member whose program lacks one, and only that member", () =>
    Effect.gen(function*() {
      const { cluster, restart } = yield* clusterOf(onlyOrders)
      const orders = Counter.on(cluster.client, "orders")
      yield* whileTimePasses(orders.propose({ add: 1 }))
      yield* restart(["n4"], KeyValueStore.layer)
      yield* Effect.forkChild(
        cluster.client.reconfigure([{ _tag: "Add", id: "n4", address: undefined, becomes: "Voter" }])
      )
      yield* TestClock.adjust("3 seconds")
      const error = yield* Effect.flip(Effect.timeout(cluster.node("n4").halted, 1))
      assert.match(String(error), /has the state machine orders since entry \d+, and this program does not/)
      assert.strictEqual(yield* whileTimePasses(orders.propose({ add: 1 })), 2)
    }))

  it.effect("are checked by TestCluster like a single one", () =>
    Effect.gen(function*() {
      const Careless = StateMachine.make({
        command: Schema.Int,
        result: Schema.Void,
        query: Schema.Void,
        answer: Schema.Int,
        state: Schema.Date,
        initial: new Date(0),
        apply: (state, timeMs) => {
          state.setTime(timeMs)
          return { state, result: undefined }
        },
        respond: (state) => state.getTime()
      })
      const { cluster } = yield* clusterOf(KeyValueStore.layerWithMachines({ careless: Careless }), 1)
      yield* failureOf(Careless.on(cluster.client, "careless").propose(1))
      assert.match(String(yield* cluster.takeViolation), /apply modified its state argument at entry \d+/)
    }))
})
