import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as RpcTest from "effect/rpc/RpcTest"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as Machine from "../../../src/services/Machine.ts"
import * as Envelope from "../../../src/services/machine/encoding/Envelope.ts"
import * as KeyEntries from "../../../src/services/machine/encoding/KeyEntries.ts"
import * as Reply from "../../../src/services/machine/encoding/Reply.ts"
import * as StateMachine from "../../../src/services/StateMachine.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { counting, handlers, payment, procedures, Short, Till, TillLive, Total } from "./till.ts"

const a = { order: "a", cents: 100 }

const clientOf = <Id, C extends Machine.Procedure, Q extends Machine.Procedure, E>(
  definition: Machine.Machine<Id, C, Q, E>,
  alone = false
) => Effect.provide(definition.client, definition.layerClient({ alone }))

const keyCounts = Effect.flatMap(
  TestCluster.TestCluster,
  ({ statuses }) => Effect.map(statuses, (all) => all.map(({ ownMachines }) => ownMachines?.[0]?.keys ?? 0))
)

describe.each([true, false])("an idempotency key of a machine that runs alone: %s", (alone) => {
  const programOf = (till: { readonly layer: Layer.Layer<StateMachine.StateMachine> }) =>
    alone ? { stateMachine: till.layer } : { machines: { till } }
  const inCluster = Effect.provide(TestCluster.layer(programOf(TillLive)))
  const deploy = Effect.fnUntraced(function*(till: Parameters<typeof programOf>[0]) {
    const cluster = yield* TestCluster.TestCluster
    for (const id of cluster.ids) yield* cluster.restartWith(id, programOf(till))
    yield* TestClock.adjust("5 seconds")
  })

  it.effect("gives every repetition the first reply, and refuses another payload", () =>
    Effect.gen(function*() {
      const till = yield* clientOf(Till, alone)
      const replies = yield* Effect.all([till.Pay(a), till.Pay({ note: undefined, ...a })], { concurrency: 2 })
      assert.deepStrictEqual(replies, [100, 100])
      assert.strictEqual(yield* till.Pay({ order: "b", cents: 1 }), 101)
      assert.strictEqual(yield* till.Pay(a), 100)
      assert.include(yield* Effect.flip(till.Pay({ ...a, cents: 5 })), { reason: "KeyReused", outcome: "not-applied" })
      assert.strictEqual(yield* till.Refund({ ...a, cents: 1 }), 100)
      assert.strictEqual(yield* till.Total(), 100)
    }).pipe(inCluster))

  it.effect("keeps a typed failure, but no exception", () =>
    Effect.gen(function*() {
      const till = yield* clientOf(Till, alone)
      const early = Effect.flip(till.Pay({ order: "early", cents: -5 }))
      assert.deepStrictEqual(yield* early, new Short({ total: 0 }))
      assert.include((yield* Effect.flip(till.Pay({ ...a, cents: 13 }))).message, "unlucky")
      assert.strictEqual(yield* till.Pay(a), 100)
      assert.deepStrictEqual(yield* early, new Short({ total: 0 }))
    }).pipe(inCluster))

  it.effect("outlasts a snapshot, a crash of all servers and a wrong date, and then expires", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      const till = yield* clientOf(Till, alone)
      yield* till.Pay(a)
      yield* TestClock.adjust("12 hours")
      yield* till.Pay({ order: "b", cents: 1 })
      yield* cluster.client.takeSnapshots
      for (const id of cluster.ids) yield* cluster.crash(id)
      for (const id of cluster.ids) yield* cluster.restart(id)
      for (const process of cluster.processes.values()) process.setWallClock(400 * 86_400_000)
      yield* TestClock.adjust("719 minutes")
      assert.strictEqual(yield* till.Pay(a), 100)
      yield* TestClock.adjust("2 minutes")
      assert.deepStrictEqual(yield* keyCounts, [1, 1, 1])
      assert.strictEqual(yield* till.Pay(a), 201)
      assert.strictEqual(yield* till.Pay({ order: "b", cents: 1 }), 101)
      yield* TestClock.adjust("25 hours")
      assert.deepStrictEqual(yield* keyCounts, [0, 0, 0])
    }).pipe(inCluster))

  it.effect("outlasts a switch that converts commands, for old and new clients", () =>
    Effect.gen(function*() {
      const Second = Machine.make("till", { ...procedures, version: 2, previous: Till, convert: (old) => old })
      const older = yield* clientOf(Till, alone)
      const newer = yield* clientOf(Second, alone)
      yield* older.Pay(a)
      yield* deploy(Machine.upgrade(TillLive, Second.implement(counting)(handlers), { state: (total) => 2 * total }))
      for (const till of [older, newer, older]) {
        assert.strictEqual(yield* till.Pay(a), 100)
        assert.strictEqual(yield* till.Pay({ order: "b", cents: 1 }), 201)
      }
      const later = yield* clientOf(Machine.make("till", { ...procedures, version: 2 }), alone)
      const error = yield* Effect.flip(later.Pay(a))
      assert.match(error.message, /has run, so don't send it again.*version 1/)
      assert.strictEqual(yield* later.Total(), 201)
    }).pipe(inCluster))

  it.effect("outlasts a release that adds fields to the payload and the result", () =>
    Effect.gen(function*() {
      const release = <P extends Schema.Struct.Fields, S extends Schema.Struct.Fields>(more: P, success: S) => {
        const Pay = Rpc.make("Pay", {
          payload: { ...more as {}, ...payment },
          success: Schema.Struct({ ...success as {}, total: Schema.Int }),
          primaryKey: ({ order }) => order
        })
        return Machine.make("till", { commands: [Pay], queries: [Total] }).implement(counting)({
          Pay: (total, { cents }) => Result.succeed({ state: total + cents, result: { total: total + cents } }),
          Total: handlers.Total
        })
      }
      const pay = ({ definition }: ReturnType<typeof release>) =>
        Effect.flatMap(clientOf(definition, alone), (till) => till.Pay(a))
      const optional = { tip: Schema.optionalKey(Schema.Int) }
      yield* Effect.gen(function*() {
        yield* pay(release({}, {}))
        yield* deploy(release(optional, optional))
        assert.deepStrictEqual(yield* pay(release(optional, optional)), { total: 100 })
      }).pipe(Effect.provide(TestCluster.layer(programOf(release({}, {})))))
    }))

  it.effect("is answered while the machine is full, and expires meanwhile", () =>
    Effect.gen(function*() {
      const till = yield* clientOf(Till, alone)
      yield* till.Pay(a)
      assert.include(yield* Effect.flip(till.Pay({ order: "b", cents: 1 })), { reason: "DiskFull" })
      assert.strictEqual(yield* till.Pay(a), 100)
      yield* TestClock.adjust("25 hours")
      assert.deepStrictEqual(yield* keyCounts, [0, 0, 0])
    }).pipe(Effect.provide(
      TestCluster.layer(programOf(Till.implement({ ...counting, isFullFor: (_, total) => total > 0 })(handlers)))
    )))

  it.effect("can't be aged by a client", () =>
    Effect.gen(function*() {
      const { client } = yield* TestCluster.TestCluster
      const till = yield* clientOf(Till, alone)
      yield* till.Pay(a)
      yield* TestClock.adjust("5 seconds")
      const forged = KeyEntries.aging(2 ** 40)
      assert.notStrictEqual((yield* client.propose(alone ? forged : StateMachine.requestTo("till", forged)))[0], 0)
      assert.strictEqual(yield* till.Pay(a), 100)
    }).pipe(inCluster))
})

describe("an idempotency key", () => {
  const served = Effect.provide(Machine.serve([TillLive], (machines) => TestCluster.layer({ machines })))

  it.effect("counts for calls through RPC, and through the implementation's own client", () =>
    Effect.gen(function*() {
      const browser = yield* Effect.provide(RpcTest.makeClient(Till.protocol), Till.layerRpc)
      const { client } = yield* TestCluster.TestCluster
      assert.strictEqual(yield* browser.Pay(a), 100)
      assert.strictEqual(yield* browser.Pay(a), 100)
      assert.deepStrictEqual(yield* TillLive.on(client, "till").propose({ _tag: "Pay", ...a }), {
        _tag: "Pay",
        value: 100
      })
      assert.match((yield* Effect.flip(browser.Pay({ ...a, cents: 1 }))).message, /another payload has run already/)
    }).pipe(served))

  it.effect("must not be empty", () =>
    Effect.gen(function*() {
      const error = yield* Effect.flip((yield* Till.client).Pay({ order: "", cents: 1 }))
      assert.match(error.message, /^not applied: .*primaryKey of Pay must return text/)
    }).pipe(served))

  /** Returns the bytes of a command, as they enter the log. */
  const bytesOf = (command: Parameters<ReturnType<typeof TillLive.on>["propose"]>[0]) => {
    let sent = new Uint8Array()
    const propose = (bytes: Uint8Array) =>
      Effect.sync(() => (sent = new Uint8Array(Envelope.strip(bytes)))).pipe(Effect.as(Reply.unreadable))
    return Effect.map(Effect.ignore(TillLive.on({ propose, read: propose }).propose(command)), () => sent)
  }

  it.effect("has the bytes that stored keys depend on", () =>
    Effect.gen(function*() {
      const mark = (yield* bytesOf({ _tag: "Pay", ...a })).subarray(0, KeyEntries.markBytes)
      assert.strictEqual(
        Buffer.from(mark).toString("hex"),
        "0002000151808fedb3668bad88fc4e4cec869877a81b53163a2a9a439399"
      )
    }))

  it.effect("changes nothing below its level, needs its procedure's role, and counts as growth", () =>
    Effect.gen(function*() {
      const machine = yield* StateMachine.StateMachine
      const command = yield* bytesOf({ _tag: "Pay", ...a })
      const demand = () => machine.nodeHooks?.stateInHeap?.demandOf?.(command, 0)
      machine.nodeHooks?.onTitanLevel?.(7, 1)
      assert.deepStrictEqual(yield* machine.apply([{ index: 2, term: 1, command }]), [Reply.unreadable])
      assert.deepStrictEqual([machine.roleFor?.("command", command), machine.shrinks?.(command)], ["admin", false])
      assert.strictEqual(demand(), "Growth")
      machine.nodeHooks?.onTitanLevel?.(8, 3)
      yield* machine.apply([{ index: 4, term: 1, command }])
      assert.strictEqual(demand(), "None")
    }).pipe(Effect.provide(Till.implement({ ...counting, roles: { Pay: "admin" }, shrinks: ["Pay"] })(handlers).layer)))

  it("is refused for a query, and with an invalid time", () => {
    const Find = Rpc.make("Find", { payload: payment, primaryKey: ({ order }) => order })
    assert.throws(() => Machine.make("till", { ...procedures, queries: [Find] }), /query Find has a primaryKey/)
    for (const keepKeys of [0, Infinity, "soon" as never]) {
      assert.throws(() => Machine.make("till", { ...procedures, keepKeys }), /keepKeys must be a time/)
    }
  })
})
