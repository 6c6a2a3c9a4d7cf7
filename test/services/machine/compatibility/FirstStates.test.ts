/** Tests the state with which a machine begins, while servers run different programs. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { warnings } from "../../../layers/warnings.ts"
import { failureOf } from "../../named-machines/deployments.ts"

const { whileTimePasses } = TestCluster

/** A machine whose commands pass its state through `change`. Its query returns JSON. */
const holding = <S>(state: Schema.Codec<S, unknown>, initial: S, version = 1, change = (state: S) => state) =>
  StateMachine.make({
    version,
    command: Schema.Int,
    result: Schema.Int,
    query: Schema.Void,
    answer: Schema.String,
    state,
    initial,
    apply: (state, result) => ({ state: change(state), result }),
    respond: (state) => JSON.stringify(state)
  })

type Machine = Pick<ReturnType<typeof holding>, "layer" | "on">

const program = (machine: Machine, name?: string) =>
  name === undefined ? { stateMachine: machine.layer } : { machines: { [name]: machine } }

const fee = Schema.optionalKey(Schema.Int)
const First = holding(Schema.Struct({ fee }), { fee: 5 })

const used = Effect.fnUntraced(function*(machine: Machine, name?: string) {
  const cluster = yield* TestCluster.make({ size: 1, seed: 1, ...program(machine, name) })
  yield* whileTimePasses(machine.on(cluster.client, name).propose(1))
  return { cluster, read: whileTimePasses(machine.on(cluster.client, name).read()) }
})

describe("a first state that only the log has", () => {
  it.effect.each(["shop", undefined])(
    "is also checked for a machine that began at version 2: %s",
    (name) =>
      Effect.gen(function*() {
        const Second = holding(Schema.Int, 5, 2)
        const layer = Layer.effect(
          StateMachine.StateMachine,
          Effect.map(StateMachine.StateMachine, (machine) => ({ ...machine, snapshot: Effect.succeed(Stream.never) }))
        ).pipe(Layer.provide(Second.layer))
        const { cluster } = yield* used({ ...Second, layer }, name)
        const edited = holding(Schema.Int.check(Schema.isGreaterThan(5)), 6, 2)
        const { message } = yield* failureOf(cluster.restartWith("n1", program(edited, name)))
        assert.match(message, /cannot read the state that the state machine.* began with/)
      })
  )

  it.effect.each([
    { next: holding(Schema.String, ""), why: /Expected string/ },
    { next: holding(Schema.Struct({ charge: fee }), { charge: 5 }), why: /state\.fee/ }
  ])(
    "keeps a program from starting that would fail at it or lose a part: $why",
    ({ next, why }) =>
      Effect.gen(function*() {
        const { cluster, read } = yield* used(First, "shop")
        const { message } = yield* failureOf(cluster.restartWith("n1", program(next, "shop")))
        assert.match(message, /cannot read the state that the state machine shop began with \(.+\).*Keep the old types/)
        assert.match(message, why)
        const added = holding(Schema.Struct({ fee, tax: fee }), { tax: 1 })
        yield* cluster.restartWith("n1", program(added, "shop"))
        assert.strictEqual(yield* read, `{"fee":5}`)
      })
  )
})

const Owned = Schema.Struct({ fee: Schema.Int, owner: Schema.NonEmptyString })

/** Without an `owner`, the state fits its schema only after the first command. */
const owned = (fee: number, version = 1, owner = "") =>
  holding(Owned, { fee, owner }, version, (state) => ({ ...state, owner: "Ann" }))

describe("an initial state that doesn't fit its schema", () => {
  it.effect.each([1, 2])(
    "is the same on servers with different programs: version %i",
    (version) =>
      Effect.gen(function*() {
        const name = "shop"
        const machine = owned(0, version)
        const cluster = yield* TestCluster.make({ size: 3, seed: 1, ...program(machine, name) })
        for (const [i, id] of cluster.ids.entries()) yield* cluster.restartWith(id, program(owned(i, version), name))
        yield* whileTimePasses(machine.on(cluster.client, name).propose(1))
        yield* TestClock.adjust("1 second")
        const states = yield* Effect.forEach(
          cluster.ids,
          (id) => machine.on({ ...cluster.client, read: cluster.machine(id).query }, name).read()
        )
        assert.strictEqual(new Set(states).size, 1)
      })
  )

  it.effect.each(["shop", undefined])("stays when a release edits it: %s", (name) =>
    Effect.gen(function*() {
      const { cluster, read } = yield* used(owned(5), name)
      yield* cluster.restartWith("n1", program(owned(7, 1, "nobody"), name))
      assert.strictEqual(yield* read, `{"fee":5,"owner":"Ann"}`)
    }))

  it.effect("stays on a server that has missed the first command", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ size: 3, seed: 1, ...program(owned(5)) })
      yield* cluster.crash("n3")
      yield* whileTimePasses(owned(5).on(cluster.client).propose(1))
      const edited = owned(7, 1, "Bob")
      yield* cluster.restartWith("n3", program(edited))
      yield* TestClock.adjust("3 seconds")
      const state = yield* edited.on({ ...cluster.client, read: cluster.machine("n3").query }).read()
      assert.strictEqual(state, `{"fee":5,"owner":"Ann"}`)
    }))
})

it.effect.each([
  { machine: owned(5), name: undefined, count: 1 },
  { machine: holding(Schema.String, "x".repeat(2 << 20), 2), name: undefined, count: 1 },
  { machine: owned(5), name: "shop", count: 0 },
  { machine: holding(Schema.String, "", 2), name: "shop", count: 0 },
  { machine: First, name: undefined, count: 0 }
])(
  "a server warns only if its cluster can't share the initial state: case %#",
  ({ count, machine, name }) =>
    Effect.gen(function*() {
      const { lines, logged } = warnings()
      yield* logged(used(machine, name))
      assert.lengthOf(lines.filter((line) => line.includes("each server begins with its own")), count)
    })
)

it.effect("a restarted server warns if its machine was opened without the initial state", () =>
  Effect.gen(function*() {
    const large = holding(Owned, { fee: 0.5, owner: "x".repeat(2 << 20) }, 1, () => ({ fee: 1, owner: "Ann" }))
    const { cluster } = yield* used(large, "shop")
    const { lines, logged } = warnings()
    yield* logged(cluster.restartWith("n1", program(large, "shop")))
    assert.match(lines.join(), /state machine shop .* each server begins with its own/)
  }))

it.effect("a machine that has run alone can't move to the option machines, also without a snapshot", () =>
  Effect.gen(function*() {
    const { cluster, read } = yield* used(First)
    const { message } = yield* failureOf(
      cluster.restartWith("n1", { stateMachine: undefined as never, ...program(First, "shop") })
    )
    assert.include(message, "Start this server with the option stateMachine")
    yield* cluster.restartWith("n1", program(First))
    assert.strictEqual(yield* read, `{"fee":5}`)
  }))
