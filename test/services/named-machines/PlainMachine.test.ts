/** Tests state machines that are plain objects, on whole clusters. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as KeyValueStore from "../../../src/features/KeyValueStore.ts"
import * as Envelope from "../../../src/services/machine/encoding/Envelope.ts"
import * as NamedRequests from "../../../src/services/machine/encoding/NamedRequests.ts"
import { depthOf } from "../../../src/services/machine/json/DeepJson.ts"
import * as PlainMachine from "../../../src/services/named-machines/PlainMachine.ts"
import { StateMachine } from "../../../src/services/StateMachine.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"

const { whileTimePasses } = TestCluster

interface State {
  next: number
  open: Record<string, { item: string; note?: string | undefined }>
}

const orders = {
  initial: { next: 1, open: {} },
  apply(state: State, { item, note }: { item: string; note?: string }) {
    const id = state.next++
    state.open[id] = { item, note }
    if (item === "") throw new Error("nothing ordered")
    return { id }
  },
  query: (state: State, id: number) => state.open[id] ?? null
}

describe("a state machine that is a plain object", () => {
  it.effect("changes its state in place, and keeps it over crashes and snapshots", () =>
    Effect.gen(function*() {
      const stateMachine = KeyValueStore.layerWithMachines({ orders })
      const cluster = yield* TestCluster.make({ size: 3, stateMachine, seed: 1, settings: { logTailEntriesMax: 0 } })
      const client = PlainMachine.on<typeof orders, unknown, unknown>(cluster.client, "orders")
      assert.deepStrictEqual(yield* whileTimePasses(client.propose({ item: "tea" })), { id: 1 })
      const failed = yield* whileTimePasses(Effect.flip(client.propose({ item: "" })))
      assert.include(String(failed), "nothing ordered")
      yield* TestClock.adjust("1 second")
      for (const id of cluster.ids) {
        yield* whileTimePasses(cluster.node(id).takeSnapshot)
        yield* cluster.crash(id)
        yield* whileTimePasses(cluster.restart(id))
        yield* TestClock.adjust("2 seconds")
      }
      assert.deepStrictEqual(yield* whileTimePasses(client.propose({ item: "milk", note: "cold" })), { id: 2 })
      assert.deepStrictEqual(yield* whileTimePasses(client.read(1)), { item: "tea" })
      assert.deepStrictEqual(yield* whileTimePasses(client.read(2)), { item: "milk", note: "cold" })
      assert.isNull(yield* whileTimePasses(client.read(3)))
    }))

  it.effect("can't change its state in a query", () =>
    Effect.gen(function*() {
      const counter = {
        initial: { reads: 0 },
        apply: () => undefined,
        query: (state: { reads: number }) => ++state.reads
      }
      const stateMachine = KeyValueStore.layerWithMachines({ counter })
      const cluster = yield* TestCluster.make({ size: 1, stateMachine, seed: 1 })
      const client = PlainMachine.on<typeof counter, unknown, unknown>(cluster.client, "counter")
      assert.isUndefined(yield* whileTimePasses(client.propose(undefined)))
      const reads = [yield* whileTimePasses(client.read(undefined))]
      yield* whileTimePasses(cluster.node("n1").takeSnapshot)
      yield* cluster.crash("n1")
      yield* whileTimePasses(cluster.restart("n1"))
      for (let i = 0; i < 2; i++) reads.push(yield* whileTimePasses(client.read(undefined)))
      assert.deepStrictEqual(reads, [1, 1, 1])
    }))

  it.effect("can have a name that every object inherits, also while a member lacks it", () =>
    Effect.gen(function*() {
      const names = ["constructor", "__proto__", "toString"]
      let starts = 0
      const stateMachine = Layer.suspend(() =>
        KeyValueStore.layerWithMachines(starts++ === 0 ? {} : Object.fromEntries(names.map((name) => [name, orders])))
      )
      const cluster = yield* TestCluster.make({ size: 3, stateMachine, seed: 1 })
      const order = (name: string) =>
        PlainMachine.on<typeof orders, unknown, unknown>(cluster.client, name).propose({ item: "tea" })
      yield* TestClock.adjust("2 seconds")
      for (const name of [...names, "valueOf"]) {
        const refused = yield* whileTimePasses(Effect.flip(order(name)))
        assert.include(String(refused), `the state machine ${name} takes commands once every member has it: upgrade n`)
      }
      yield* cluster.crash("n1")
      yield* whileTimePasses(cluster.restart("n1"))
      yield* TestClock.adjust("2 seconds")
      for (const name of names) assert.deepStrictEqual(yield* whileTimePasses(order(name)), { id: 1 })
    }))

  it.effect("takes commands and keeps states that are deeper than the stack", () =>
    Effect.gen(function*() {
      const keeper = {
        initial: { kept: [] },
        apply: (state: { kept: unknown }, kept: unknown) => void (state.kept = kept),
        query: (state: { kept: unknown }) => state.kept
      }
      const stateMachine = KeyValueStore.layerWithMachines({ keeper })
      const cluster = yield* TestCluster.make({ size: 1, stateMachine, seed: 1, settings: { logTailEntriesMax: 0 } })
      const client = PlainMachine.on<typeof keeper, unknown, unknown>(cluster.client, "keeper")
      yield* whileTimePasses(client.propose(JSON.parse("[".repeat(20_000) + "]".repeat(20_000))))
      yield* whileTimePasses(cluster.node("n1").takeSnapshot)
      yield* cluster.crash("n1")
      yield* whileTimePasses(cluster.restart("n1"))
      assert.strictEqual(depthOf(yield* whileTimePasses(client.read(undefined))), 20_000)
    }))

  it.effect("repeats the faults of earlier versions until feature level 3, and then has the state of a snapshot", () =>
    Effect.gen(function*() {
      interface Rods {
        standard: { mm: number }
        rod: { length?: unknown }
        other: { length?: unknown }
      }
      const steps = {
        spoil: (state: Rods) => void (state.other.length = Number.NaN),
        copy: (state: Rods) => void (state.rod.length = state.standard),
        has: (state: Rods) => "constructor" in state,
        copyAndShow: (state: Rods) => Object.assign(state.other, { length: state.standard })
      }
      const rods = {
        initial: { standard: { mm: 100 }, rod: {}, other: {} },
        apply: (state: Rods, step: keyof typeof steps) => steps[step](state),
        query: (state: Rods) => [state.other.length === null, Object.keys(Object(state.rod.length))]
      }
      const machine = yield* Effect.provide(StateMachine, PlainMachine.make(rods).layer)
      const client = PlainMachine.on<typeof rods, never, never>({
        propose: (command) =>
          Effect.map(
            machine.apply([{ command: Envelope.strip(NamedRequests.decode(command).request), index: 1, term: 1 }]),
            (all) => all[0] ?? assert.fail("no result")
          ),
        read: (query) => machine.query(Envelope.strip(NamedRequests.decode(query).request))
      }, "rods")
      machine.onStoreLevel?.(2)
      // Earlier versions can't encode a draft that is left in a result or in the state.
      assert.include(String(yield* Effect.flip(client.propose("copyAndShow"))), "its state is unchanged")
      yield* client.propose("spoil")
      yield* client.propose("copy")
      assert.isTrue(yield* client.propose("has"))
      assert.strictEqual((yield* Effect.exit(Effect.flatMap(machine.snapshot, Stream.runDrain)))._tag, "Failure")
      machine.onStoreLevel?.(3)
      assert.deepStrictEqual(yield* client.read(undefined), [true, ["mm"]])
      assert.isFalse(yield* client.propose("has"))
      assert.deepStrictEqual(yield* client.propose("copyAndShow"), { length: { mm: 100 } })
      assert.include(String(yield* Effect.flip(client.propose("spoil"))), "state.other.length is NaN")
    }))

  it.effect("learns the feature level of the store from the log and from a snapshot", () =>
    Effect.gen(function*() {
      const names = { initial: {}, apply: (state: object, name: string) => name in state }
      const stateMachine = KeyValueStore.layerWithMachines({ names })
      const cluster = yield* TestCluster.make({ size: 1, stateMachine, seed: 1, settings: { logTailEntriesMax: 0 } })
      const client = PlainMachine.on<typeof names, unknown, unknown>(cluster.client, "names")
      assert.isFalse(yield* whileTimePasses(client.propose("constructor")))
      yield* whileTimePasses(cluster.node("n1").takeSnapshot)
      yield* cluster.crash("n1")
      yield* whileTimePasses(cluster.restart("n1"))
      assert.isFalse(yield* whileTimePasses(client.propose("constructor")))
    }))

  const valid = { initial: {}, apply: () => 1 }
  const problems: ReadonlyArray<readonly [given: object, message: string]> = [
    [{ ...valid, aply: 1 }, "has no option \"aply\"; a machine has initial, apply and query"],
    [{ initial: {} }, "apply must be a function that changes the state and returns the result"],
    [{ ...valid, query: 1 }, "query must be a function"],
    [{ ...valid, initial: 0 }, "initial must be an object or an array, such as {}"],
    [{ ...valid, initial: { at: new Date(0) } }, "initial.at is an object of the class Date"]
  ]
  for (const [given, message] of problems) {
    it(`is refused with the name of the part: ${message}`, () => {
      assert.include(PlainMachine.problem(given), message)
    })
  }

  it.effect("is refused with a large initial state, which would be one command", () =>
    Effect.gen(function*() {
      const large = { ...valid, initial: { text: "x".repeat(2 << 20) } }
      const exit = yield* Effect.exit(Effect.scoped(Layer.build(KeyValueStore.layerWithMachines({ large }))))
      assert.match(String(exit), /machines\.large: the initial state has \d+ bytes, and at most 1048576 are possible/)
    }))
})
