import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as RpcMiddleware from "effect/rpc/RpcMiddleware"
import * as RpcTest from "effect/rpc/RpcTest"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import * as Machine from "../../src/services/Machine.ts"
import { chainOf } from "../../src/services/machine/typed/Definition.ts"
import { requests } from "../../src/services/procedures/Procedures.ts"
import * as StateMachine from "../../src/services/StateMachine.ts"
import * as Simulation from "../../src/testing/Simulation.ts"
import * as TestCluster from "../../src/testing/TestCluster.ts"
import { Free, Hold, Holder, Release, Seat, SeatLive, Taken } from "./procedures/seats.ts"

const served = (machine: Machine.AnyImplementation) =>
  Effect.provide(Machine.serve([machine as typeof SeatLive], (machines) => TestCluster.layer({ machines })))

const named = { state: Schema.String, initial: "" }
const handlers = {
  Hold: (_: string, { name }: { readonly name: string }) => Result.succeed({ state: name, result: "held" as const }),
  Release: () => Result.succeed({ state: "" }),
  Holder: (name: string) => Result.succeed(name)
}

describe("Machine", () => {
  it.effect("gives each procedure its result and its errors, and a failure changes nothing", () =>
    Effect.gen(function*() {
      const seat = yield* Seat.client
      assert.instanceOf(yield* Effect.flip(seat.Holder()), Free)
      assert.strictEqual(yield* seat.Hold({ name: "ada" }), "held")
      assert.deepStrictEqual(yield* Effect.flip(seat.Hold({ name: "bob" })), new Taken({ by: "ada" }))
      assert.strictEqual(yield* seat.Holder(undefined, { consistency: "follower" }), "ada")
      assert.isUndefined(yield* seat.Release())
    }).pipe(served(SeatLive)))

  it.effect("fails a command whose handler returns a misspelt field", () =>
    Effect.gen(function*() {
      assert.include((yield* Effect.flip((yield* Seat.client).Release())).message, "returns timres")
    }).pipe(served(Seat.implement(named)({ ...handlers, Release: () => Result.succeed({ state: "", timres: {} }) }))))

  it.effect("tells a program that uses the client of an earlier version to import the newest", () => {
    const Next = Machine.make("seat", { commands: [Hold, Release], queries: [Holder], version: 2, previous: Seat })
    const upgraded = Machine.upgrade(Seat.implement(named)(handlers), Next.implement(named)(handlers))
    const found = Effect.catchDefect(Effect.as(Seat.client, "found"), (defect) => Effect.succeed(String(defect)))
    return Effect.map(served(upgraded)(found), (text) => assert.match(text, /version 1.*import the newest definition/))
  })

  it("reads inherited options", () => {
    const options = { commands: [Hold], queries: [Holder], version: 2, event: Schema.String }
    const [{ schemas }] = chainOf(
      Machine.make("seat", Object.create(options) as typeof options).implement(named)(handlers)
    )
    assert.deepStrictEqual<unknown>([schemas.version, schemas.event], [2, Schema.String])
  })

  it("explains a contract in the place of handlers, and the reverse", () => {
    const contract = Machine.contract("seat", { commands: [Hold], queries: [Holder] }) as never
    assert.throws(() => Machine.upgrade(contract, contract), "fromContract")
    assert.throws(() => served(contract), "fromContract")
    assert.throws(() => Machine.fromContract(SeatLive as never), "needs a result of Machine.contract")
  })

  it("refuses a procedure with middleware, which its client would skip", () => {
    class Auth extends RpcMiddleware.Service<Auth>()("Auth") {}
    assert.throws(() => Machine.make("seat", { commands: [Hold.middleware(Auth)], queries: [Holder] }), "middleware")
  })

  it.each([
    ["required fields", Hold, { name: "ada" }],
    ["optional fields", Rpc.make("Clear", { payload: { name: Schema.optionalKey(Schema.String) } }), { name: "ada" }],
    ["no payload", Release, undefined]
  ])("takes no command with %s by RPC from the other side of a conversion", (_, command, payload) => {
    const procedures = { commands: [command], queries: [Holder] }
    const previous = Machine.make("seat", procedures)
    const next = Machine.make("seat", { ...procedures, version: 2, previous, convert: (old) => old })
    const schemaOf = ({ protocol }: Pick<typeof previous, "protocol">) =>
      Schema.toCodecJson(protocol.requests.get(command._tag)?.payloadSchema as Schema.Codec<unknown>)
    const before = schemaOf(previous)
    const after = schemaOf(next)
    const sent = Schema.encodeSync(after)(after.make(payload))
    const sentBefore = Schema.encodeSync(before)(payload)
    assert.deepStrictEqual(Schema.decodeSync(after)(sent), payload)
    assert.throws(() => Schema.decodeSync(after)(sentBefore))
    assert.throws(() => Schema.decodeSync(before)(sent))
  })

  it.effect("fires timers, and serves watches and events", () =>
    Effect.gen(function*() {
      const seat = yield* Seat.client
      yield* seat.Hold({ name: "ada" })
      const { answer, position } = yield* seat.withPosition.Holder()
      const watched = seat.watch.Holder().pipe(Stream.catchTag("Free", () => Stream.succeed("nobody")))
      const [seen] = yield* Effect.all([Stream.runCollect(watched), TestClock.adjust("6 seconds")], { concurrency: 2 })
      assert.deepStrictEqual([answer, ...seen], ["ada", "ada", "nobody"])
      const [next] = yield* Stream.runCollect(Stream.take(seat.events({ after: position }), 1))
      assert.deepStrictEqual(next?.events, ["released"])
    }).pipe(served(SeatLive)))

  it.effect("serves its procedures as an RpcGroup", () =>
    Effect.gen(function*() {
      const seat = yield* RpcTest.makeClient(Seat.protocol)
      yield* seat.Hold({ name: "ada" })
      assert.strictEqual(yield* seat.Holder(), "ada")
      assert.instanceOf(yield* Effect.flip(seat.Hold({ name: "bob" })), Taken)
    }).pipe(Effect.provide(Seat.layerRpc), served(SeatLive)))

  it.effect("wraps Titan's errors, and encodes them without the names of servers", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      for (const id of cluster.ids) yield* cluster.crash(id)
      const error = yield* Effect.flip((yield* Seat.client).Release())
      assert.include(error.message, "n1")
      const encoded = yield* Schema.encodeEffect(Machine.MachineError)(error)
      assert.deepStrictEqual(encoded, { _tag: "MachineError", reason: "NoLeader", outcome: "not-applied" })
    }).pipe(served(SeatLive)))

  it.effect("never gives an older client a success for an error that it lacks", () =>
    Effect.gen(function*() {
      yield* (yield* Seat.client).Hold({ name: "ada" })
      for (const error of [Schema.Never, Free]) {
        const Older = Machine.make("seat", { commands: [Hold.setError(error)], queries: [Holder] })
        const older = yield* Effect.provide(Older.client, Older.layerClient())
        assert.include(yield* Effect.flip(older.Hold({ name: "bob" })), {
          reason: "OutcomeUnknown",
          outcome: "unknown"
        })
      }
    }).pipe(served(SeatLive)))

  it.effect("declares roles and shrinking commands", () =>
    Effect.gen(function*() {
      const { roleFor, shrinks } = yield* StateMachine.StateMachine
      const { encode } = StateMachine.codec<unknown>(requests([Hold, Release, Holder]))
      const commands = [encode({ _tag: "Hold", name: "ada" }), encode({ _tag: "Release" })]
      assert.deepStrictEqual(commands.map((one) => roleFor?.("command", one)), [undefined, "admin"])
      assert.deepStrictEqual(commands.map((one) => shrinks?.(one)), [false, true])
      assert.strictEqual(roleFor?.("query", encode({ _tag: "Holder" })), "write")
    }).pipe(Effect.provide(SeatLive.layer)))

  const Earlier = Machine.make("seat", { commands: [Hold], queries: [Holder] })

  it.effect("gains a command within its version, once all servers have it", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      const Later = Machine.make("seat", {
        commands: [Release, Hold],
        queries: [Holder],
        levels: [({ _tag }) => _tag === "Release"]
      })
      const seat = yield* Effect.provide(Later.client, Later.layerClient())
      for (const id of cluster.ids) {
        yield* seat.Hold({ name: id })
        assert.strictEqual((yield* Effect.flip(seat.Release())).reason, "Malformed")
        yield* cluster.restartWith(id, { machines: { seat: Later.implement(named)(handlers) } })
      }
      yield* TestClock.adjust("2 seconds")
      yield* seat.Release()
      assert.strictEqual(yield* (yield* Earlier.client).Holder(), "")
    }).pipe(served(Earlier.implement(named)(handlers))))

  const Made = StateMachine.reducer({
    command: Schema.String,
    state: Schema.String,
    initial: "",
    apply: (_, name) => name
  })

  it.effect("takes over a running machine of StateMachine.make, which is alone on its nodes", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.TestCluster
      const Next = Machine.make("seat", {
        version: 2,
        previous: Made,
        convert: (name) => ({ _tag: "Hold", name }),
        commands: [Hold],
        queries: [Holder]
      })
      const { layer } = Machine.upgrade(Made, Next.implement(named)(handlers))
      yield* Made.on(cluster.client).propose("ada")
      for (const id of cluster.ids) yield* cluster.restartWith(id, { stateMachine: layer })
      yield* TestClock.adjust("10 seconds")
      assert.strictEqual((yield* Effect.flip(Made.on(cluster.client).propose("bob"))).outcome, "not-applied")
      const seat = yield* Effect.provide(Next.client, Next.layerClient({ alone: true }))
      assert.strictEqual(yield* seat.Holder(), "ada")
    }).pipe(Effect.provide(TestCluster.layer({ stateMachine: Made.layer }))))

  it("names mistakes in its options", () => {
    const procedures = { commands: [Hold], queries: [Holder], previous: Earlier }
    assert.throws(() => Machine.make("seat", procedures), /state its own/)
    assert.throws(() => Machine.make("chair", { ...procedures, version: 2 }), /keep that name/)
    assert.throws(() => Machine.upgrade(Made, Earlier.implement(named)(handlers)), /version and previous/)
    assert.throws(
      () => Machine.serve([SeatLive, Earlier.implement(named)(handlers)], () => TestCluster.layer()),
      /two machines/
    )
    assert.throws(() => Seat.implement({ ...named, roles: { Relase: "admin" } as never })(handlers), /Relase/)
    assert.throws(() => Seat.implement(named)({} as never), /needs the function Hold/)
  })

  it.effect("is simulated with every command of its schemas, and with keys that meet", () =>
    Effect.gen(function*() {
      const seen = new Set<string>()
      yield* Simulation.check(
        SeatLive,
        {
          subscribes: true,
          invariant: (_, { before, command, result }) => {
            seen.add(command._tag === "Hold" && command.name === before?.name ? "same guest" : result._tag)
            return true
          }
        },
        { seeds: 1, size: 3, faultyMs: 2000, commands: 0, kinds: [] }
      )
      assert.sameMembers([...seen], ["Hold", "Hold.Failed", "Release", "same guest"])
    }), { tags: "slow" })
})
