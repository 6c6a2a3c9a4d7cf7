/**
 * Tests that `TestCluster` detects mistakes in state machines at the first command. Otherwise they
 * would show only after a snapshot or on another server.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { encodingProblem, resultProblem } from "../../../../src/services/machine/audit/StateAudit.ts"
import * as PlainMachine from "../../../../src/services/named-machines/PlainMachine.ts"
import { RaftClient } from "../../../../src/services/RaftClient.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import * as Simulation from "../../../../src/testing/Simulation.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { quietly } from "../../../layers/storageDirectory.ts"

class Account extends Schema.Class<Account>("Account")({ owner: Schema.String, balance: Schema.Finite }) {}

const schemas = { command: Schema.Int, query: Schema.Void, answer: Schema.Void }

const half = "👍".slice(0, 1)

const Future = Schema.Int.check(Schema.makeFilter(() => Date.now() < Date.UTC(9999)))

const dated = (place: "command" | "event" | "result" | "state") =>
  StateMachine.make({
    ...schemas,
    result: Schema.Int,
    state: Schema.Int,
    event: Schema.Int,
    ...Object.fromEntries([[place, Future]]),
    initial: 0,
    apply: (_, n) => ({ state: n, result: n, events: [n] }),
    respond: () => undefined
  })

const machines = {
  "a check of the clock in a command": dated("command"),
  "a check of the clock in an event": dated("event"),
  "a check of the clock in a result": dated("result"),
  "a check of the clock in a state": dated("state"),
  "a plain object instead of an instance of a class": StateMachine.make({
    ...schemas,
    result: Schema.Void,
    state: Account,
    initial: new Account({ owner: "ada", balance: 0 }),
    apply: (account, add) => ({ state: { ...account, balance: account.balance + add }, result: undefined }),
    respond: () => undefined
  }),
  "a property that the schema does not have": StateMachine.make({
    ...schemas,
    result: Schema.Void,
    state: Schema.Struct({ total: Schema.Finite }),
    initial: { total: 0 },
    apply: ({ total }, add) => {
      const state = { total: total + add, last: add }
      return { state, result: undefined }
    },
    respond: () => undefined
  }),
  "half of a character in a result": StateMachine.make({
    ...schemas,
    result: Schema.String,
    state: Schema.Int,
    initial: 0,
    apply: (state) => ({ state, result: half }),
    respond: () => undefined
  }),
  "a state that apply modified": StateMachine.make({
    ...schemas,
    result: Schema.Void,
    state: Schema.Uint8Array,
    initial: new Uint8Array(1),
    apply: (state) => {
      state.fill(7)
      return { state, result: undefined }
    },
    respond: () => undefined
  }),
  "a state that apply modified before it threw": StateMachine.make({
    ...schemas,
    result: Schema.Void,
    state: Schema.Uint8Array,
    initial: new Uint8Array(1),
    apply: (state) => {
      state.fill(7)
      throw new Error("no such account")
    },
    respond: () => undefined
  })
}

const clusterOf = (machine: { readonly layer: Layer.Layer<StateMachine.StateMachine> }) =>
  TestCluster.make({ size: 1, stateMachine: machine.layer, seed: 1 })

describe("a test cluster", () => {
  for (const [mistake, machine] of Object.entries(machines)) {
    it.effect(`finds ${mistake} at the first command`, () =>
      Effect.gen(function*() {
        const cluster = yield* clusterOf(machine)
        const { encode } = StateMachine.codec(schemas.command)
        yield* TestCluster.whileTimePasses(Effect.exit(cluster.client.propose(encode(1))))
        const violation = yield* cluster.takeViolation
        assert.strictEqual(violation?.property, "the functions of a state machine are pure and match its schemas")
      }))
  }
})

it("a result may have further fields at any depth, but must keep its own", () => {
  const codec = StateMachine.codec(Schema.Array(Schema.Option(Schema.Struct({ owner: Schema.String }))))
  const problemOf = (owner: string) => resultProblem([Option.some(new Account({ owner, balance: 1 }))], codec)
  assert.isUndefined(problemOf("ada"))
  assert.isString(problemOf(half))
  assert.isString(resultProblem(new Map([[1, 2]]), StateMachine.codec(Schema.Unknown)))
})

it.effect("a test cluster finds a variable outside of the state", () =>
  Effect.gen(function*() {
    let next = 0
    const ids = { initial: [], apply: (state: Array<number>) => void state.push(next++) }
    const cluster = yield* TestCluster.make({ size: 3, seed: 1, machines: { ids: PlainMachine.make(ids) } })
    yield* TestCluster.whileTimePasses(Effect.exit(PlainMachine.on(cluster.client, "ids").propose(null)))
    yield* TestClock.adjust(1000)
    assert.include(String(yield* cluster.takeViolation), "apply has returned different outcomes")
  }).pipe(quietly))

it.effect("the simulation of a service audits its machines", () =>
  Effect.gen(function*() {
    let calls = 0
    const times = { initial: [], apply: (state: Array<number>) => void state.push(calls++) }
    const { message } = yield* Effect.flip(
      Simulation.checkService(
        {
          machines: { times },
          world: () => ({}),
          layer: () => Layer.empty,
          request: () => Effect.flatMap(RaftClient, (client) => PlainMachine.on(client, "times").propose(null)),
          rules: { holds: () => true }
        },
        { seeds: 1, size: 3, kinds: [] }
      )
    )
    assert.include(message, "apply has returned different outcomes")
  }))

describe("a value that is deeper than the stack", () => {
  /** Overflows the stack at a chosen depth. A real stack ends at a depth that varies. */
  const overflowingAt = (depth: number): unknown =>
    depth > 0 ? [overflowingAt(depth - 1)] : {
      get deeper(): never {
        throw new RangeError("Maximum call stack size exceeded")
      }
    }

  it("survives encoding, wherever the stack ends for the value and for its copy", () => {
    const deep = (depth: number) => [overflowingAt(0), overflowingAt(depth)]
    assert.isUndefined(encodingProblem(deep(1), { encode: () => Uint8Array.of(1), decode: () => deep(2) }))
  })

  it("does not survive if its copy has another encoding", () => {
    let count = 0
    const codec = { encode: () => Uint8Array.of(count++), decode: () => overflowingAt(1) }
    assert.include(encodingProblem(overflowingAt(1), codec), "changes it: a value that is too deep to be shown")
  })
})

describe("a test cluster with a machine that manages its own state", () => {
  it.effect("finds half of a character in a result at the first command", () =>
    Effect.gen(function*() {
      const protocol = StateMachine.protocol({ ...schemas, result: Schema.String })
      const make = () =>
        protocol.serve({
          apply: () => half,
          respond: () => undefined,
          snapshot: Effect.succeed(Stream.empty),
          restore: Stream.runDrain
        })
      const cluster = yield* clusterOf({ layer: Layer.fresh(Layer.sync(StateMachine.StateMachine, make)) })
      yield* TestCluster.whileTimePasses(Effect.exit(protocol.on(cluster.client).propose(1)))
      assert.match(String(yield* cluster.takeViolation), /the result of entry \d+ does not reach its caller/)
    }))
})

/** The machine as in production, without the checks of tests. */
const unaudited = (machine: { readonly layer: Layer.Layer<StateMachine.StateMachine> }) =>
  Effect.map(StateMachine.StateMachine, ({ apply, query, restore, snapshot }) => ({ apply, query, restore, snapshot }))
    .pipe(
      Effect.provide(machine.layer, { local: true })
    )

describe("a state that its schema refuses", () => {
  it.effect("is stored and reported without the audit", () =>
    Effect.gen(function*() {
      const served = yield* unaudited(machines["a plain object instead of an instance of a class"])
      const cluster = yield* TestCluster.make({
        size: 1,
        stateMachine: Layer.succeed(StateMachine.StateMachine, served),
        seed: 1,
        settings: { snapshotEntries: 10 }
      })
      const { encode } = StateMachine.codec(schemas.command)
      for (let i = 0; i < 30; i++) yield* TestCluster.whileTimePasses(cluster.client.propose(encode(1)))
      const taken = yield* TestCluster.whileTimePasses(cluster.node("n1").takeSnapshot)
      assert.isAbove(taken.last.index, 30)
      assert.include((yield* cluster.node("n1").status).unfitStates?.[0]?.problem, "Expected Account")
    }))
})

describe("the audit of a machine", () => {
  /** Applies the commands 1 to `count`, asks once, and returns the findings. */
  const findings = (apply: (state: Array<unknown>, n: number) => Array<unknown>, count = 1, respond = Array.isArray) =>
    Effect.runSync(
      Effect.gen(function*() {
        const found: Array<string> = []
        const machine = yield* StateMachine.StateMachine
        machine.audit?.((problem) => found.push(problem))
        const { encode } = StateMachine.codec(Schema.Int)
        for (let index = 1; index <= count; index++) yield* machine.apply([{ index, term: 1, command: encode(index) }])
        yield* machine.query(StateMachine.codec(Schema.Void).encode())
        return found.join("\n")
      }).pipe(
        quietly,
        Effect.provide(
          StateMachine.make({
            ...schemas,
            result: Schema.Void,
            state: Schema.mutable(Schema.Array(Schema.Unknown)),
            initial: [],
            apply: (state, n) => ({ state: apply(state, n), result: undefined }),
            respond: (state) => void respond(state)
          }).layer
        )
      )
    )

  it("runs a pure function once, with ordinary dates", () => {
    const seen: Array<unknown> = []
    findings(() => [seen.push(new Date(5) instanceof Date, new Date(5).constructor === Date, Date.UTC(1970, 0))])
    assert.deepStrictEqual(seen, [true, true, 0])
  })

  it("finds a rare modification", () => {
    assert.include(findings((state, n) => n === 777 ? state.fill(0) : [n], 800), "state argument at entry 777")
  })

  it("finds a query that modifies the state", () => {
    assert.include(findings(() => [1], 1, ((state: Array<unknown>) => state.pop()) as never), "respond modified")
  })
})
