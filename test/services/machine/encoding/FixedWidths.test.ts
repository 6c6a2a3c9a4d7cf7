/** A release changes the width of a number, which changes its bytes but not its type. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { int32, int64, uint32, uint64 } from "effect/encoding/SchemaBinary"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as SchemaTransformation from "effect/SchemaTransformation"
import * as Stream from "effect/Stream"
import * as Machine from "../../../../src/services/Machine.ts"
import { declarable } from "../../../../src/services/machine/compatibility/Agreement.ts"
import * as AnnouncedLayouts from "../../../../src/services/machine/compatibility/AnnouncedLayouts.ts"
import { Reader } from "../../../../src/services/machine/compatibility/CommandGuard.ts"
import * as SharedParts from "../../../../src/services/machine/compatibility/SharedParts.ts"
import { rewriter } from "../../../../src/services/machine/compatibility/StoredValues.ts"
import { isUnambiguous } from "../../../../src/services/machine/decorators/ConvertedCommands.ts"
import { areNone, between } from "../../../../src/services/machine/encoding/SchemaChanges.ts"
import * as SchemaLayout from "../../../../src/services/machine/encoding/SchemaLayout.ts"
import { messages, requests } from "../../../../src/services/machine/encoding/SubscriptionMessages.ts"
import * as TimeEntries from "../../../../src/services/machine/encoding/TimeEntries.ts"
import { codec } from "../../../../src/services/machine/encoding/ValueCodec.ts"
import * as VersionEntries from "../../../../src/services/machine/encoding/VersionEntries.ts"
import { alone } from "../../../../src/services/machine/interface/HostedMachines.ts"
import * as StateOutline from "../../../../src/services/machine/state/StateOutline.ts"
import { Timers } from "../../../../src/services/machine/typed/Timers.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import { firstLevel } from "../../../../src/support/Features.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { clientOf } from "../../../server/bank.ts"
import { run } from "../requests/programs.ts"

type Any = Schema.Codec<unknown, unknown>

const { BigInt: Big, Int, NullOr, optional, String: Text, Struct } = Schema

/** Has the checks of `int32`, and the bytes of `Int`. */
const checked32 = Schema.Number.check(Schema.isInt32())

const layoutOf = SchemaLayout.describe

/** Returns the layout as Titan 0.7.0 stores and announces it. */
const releasedLayoutOf = (schema: Any): SchemaLayout.SchemaLayout =>
  JSON.parse(JSON.stringify(layoutOf(schema), (key, value) => ["width", "hasWidths"].includes(key) ? undefined : value))

const ownTypeOver = (stored: Schema.Number): Any =>
  Schema.declare((value) => typeof value === "number", {
    toCodecJson: () => Schema.link<number>()(stored, SchemaTransformation.passthrough())
  })

const serviceOf = (command: Any, more: object = {}) =>
  Effect.runSync(Effect.provide(
    StateMachine.StateMachine,
    StateMachine.make({
      command,
      result: Int,
      query: Schema.Void,
      answer: Int,
      state: Int,
      initial: 0,
      apply: (count) => ({ state: count + 1, result: count + 1 }),
      respond: (count) => count,
      ...more
    }).layer
  ))

const kinds: ReadonlyArray<ReadonlyArray<Any>> = [
  [Int, int32, uint32],
  [checked32, int32],
  [Schema.Number, int32.check(Schema.isGreaterThan(0))],
  [Big, int64, uint64],
  [ownTypeOver(Int), ownTypeOver(int32)]
]

const places: ReadonlyArray<(value: Any) => Any> = [
  (value) => value,
  (value) => Struct({ value }),
  NullOr,
  Schema.Array,
  Schema.Option,
  (value) => Schema.HashMap(Text, value)
]

it("another width counts as another type, wherever the number is", () => {
  for (const around of places) {
    for (const kind of kinds) {
      for (const from of kind) {
        for (const to of kind) {
          const { misread } = between(layoutOf(around(from)), layoutOf(around(to)), "value")
          assert.strictEqual(misread === undefined, from === to)
        }
      }
    }
  }
})

it("a looser check is no change if the bytes stay the same", () => {
  for (const stored of [layoutOf(checked32), releasedLayoutOf(checked32)]) {
    assert.isTrue(areNone(between(stored, layoutOf(Int), "value")))
  }
})

it("a server finds another width beside it, even with a further level", () => {
  const announced = AnnouncedLayouts.of(serviceOf(Struct({ n: int32 })))
  const next = alone(serviceOf(Struct({ n: Int }), { levels: [() => false] }))
  const change = "command.n was of type int32 and is of type whole number"
  assert.deepStrictEqual(SharedParts.compare(next, announced, 0), { _tag: "Changed", change, isCertain: true })
})

it.each(["result", "event"])("a server finds another width in a %s beside it, even with a further level", (place) => {
  const announced = AnnouncedLayouts.of(serviceOf(Int, { [place]: Struct({ n: int32 }) }))
  const compare = (fields: Schema.Struct.Fields): SharedParts.Comparison =>
    SharedParts.compare(alone(serviceOf(Int, { [place]: Struct(fields), levels: [() => false] })), announced, 0)
  const change = `${place}.n has int32 there, and no fixed width here`
  assert.deepStrictEqual(compare({ n: Int }), { _tag: "Changed", change, isCertain: true })
  assert.notStrictEqual(compare({ n: int32, added: optional(int64) })._tag, "Changed")
})

it("the hashes that servers compare don't depend on a width", () => {
  const hashed = (n: Any) => {
    const timers = new Timers(codec(n), layoutOf(n))
    timers.timeMs = 1
    const { version } = serviceOf(n, { state: n }).stateHashing ?? assert.fail("no hashing")
    return [version, StateOutline.of(Schema.HashSet(n), ""), ...timers.hashed().capture()]
  }
  assert.deepStrictEqual(hashed(int32), hashed(checked32))
  assert.strictEqual(JSON.stringify(SchemaLayout.describeForHash(int32)), JSON.stringify(releasedLayoutOf(int32)))
})

it("a declaration of the agreed parts keeps their widths", () => {
  const declared = declarable(layoutOf(Struct({ n: checked32, note: optional(Text) })), layoutOf(Struct({ n: Int })))
  assert.isDefined(between(declared, layoutOf(Struct({ n: int32 })), "command").misread)
})

it("a wrapper's conversion is told from an old command with a fixed width", () => {
  const earlier = Struct({ n: int32, value: Int })
  const present = Struct({ n: int32, value: Text })
  const isConverted = (bytes: Uint8Array): boolean => isUnambiguous(bytes, layoutOf(earlier), layoutOf(present))
  assert.isFalse(isConverted(codec(earlier).encode({ n: 1, value: 49 })))
  assert.isTrue(isConverted(codec(present).encode({ n: 1, value: "49" })))
})

it("a stored value with fixed widths may lose a field that is undefined", () => {
  const fields = { a: int32, b: uint32, c: int64, d: uint64 }
  const value = { a: -1, b: 2, c: -3n, d: 4n }
  const Noted = Struct({ ...fields, note: optional(Text) })
  const present = codec(Struct(fields))
  const rewrite = rewriter(layoutOf(Noted), layoutOf(Struct(fields)), present, "it")
  assert.deepStrictEqual(rewrite(codec(Noted).encode({ ...value, note: undefined })), present.encode(value))
  assert.throws(() => rewrite(codec(Noted).encode({ ...value, note: "" })), /only in part/)
})

describe("a layout of Titan 0.7.0, which has no widths,", () => {
  it("fits the unchanged program in both directions", () => {
    for (const schema of kinds.flat().flatMap((value) => places.map((around) => around(value)))) {
      assert.isTrue(areNone(between(releasedLayoutOf(schema), layoutOf(schema), "value")))
      assert.isTrue(areNone(between(layoutOf(schema), releasedLayoutOf(schema), "value")))
    }
  })

  it("doesn't fit a width that its checks rule out", () => {
    assert.isDefined(between(releasedLayoutOf(Int), layoutOf(int32), "value").misread)
    assert.isDefined(between(releasedLayoutOf(int64), layoutOf(uint64), "value").misread)
  })

  it.each<[string, Any, Any, unknown, boolean]>([
    ["int32", int32, int32, 5, true],
    ["isInt32 to Int", checked32, Int, 5, true],
    ["int32 to Int", int32, Int, 5, false],
    ["int64 to BigInt", int64, Big, 5n, false]
  ])("leaves it to the bytes whether a command, an event or a timer is read: %s", (_, from, to, n, isRead) => {
    for (const around of [NullOr, Schema.optionalKey, (value: Any) => value]) {
      const [stored, present] = [from, to].map((value) => Struct({ n: around(value) })) as unknown as [Any, Any]
      const form = releasedLayoutOf(stored)
      const bytes = codec(stored).encode({ n })
      const service = serviceOf(present)
      const reader = new Reader(service.format ?? assert.fail("no format"), service)
      assert.strictEqual(reader.problem(bytes, [{ from: 0, form, isAlone: true }]) === undefined, isRead)
      const rewrite = rewriter(form, layoutOf(present), codec(present), "it")
      assert.strictEqual(Result.isSuccess(Result.try(() => rewrite(bytes))), isRead)
    }
  })
})

const adderOf = (width: Schema.Number) =>
  StateMachine.make({
    command: width,
    result: Schema.Void,
    query: Schema.Void,
    answer: Int,
    event: width,
    state: Int,
    initial: 0,
    usesTime: true,
    apply: (total, n) => ({
      state: total + n,
      result: undefined,
      events: [n],
      timers: n === 5 ? { later: { atMs: 50, command: 7 } } : {}
    }),
    respond: (total) => total
  })

it.effect("a switch to another width fails its trial, but keeps timers and events if it is in the log", () =>
  Effect.gen(function*() {
    const { layer } = StateMachine.upgrade(adderOf(uint32), adderOf(int32))
    const machine = yield* Effect.provide(StateMachine.StateMachine, layer)
    machine.nodeHooks?.onTitanLevel?.(firstLevel.machineVersions, 0)
    let index = 0
    const apply = (...all: Array<Uint8Array>) =>
      machine.apply(all.map((command) => ({ index: ++index, term: 1, command })))
    yield* apply(TimeEntries.encode(10), codec(uint32).encode(5))
    assert.include(JSON.stringify(yield* machine.nodeHooks?.versions?.tryNext ?? Effect.void), "was of type uint32")
    yield* apply(VersionEntries.encode(2), TimeEntries.encode(60))
    const stream = machine.subscribe?.(requests.encode({ _tag: "Events", after: 0 }), { clusterId: "c1" })
    const [, message] = (yield* Stream.runCollect(Stream.take(stream ?? Stream.empty, 2))).map(messages.decode)
    const kept = message?._tag === "Events" ? message.all.flatMap(({ events }) => events) : []
    assert.deepStrictEqual(kept.map((bytes) => codec(int32).decode(bytes)), [5, 7])
  }))

type Place = "command" | "result" | "event" | "state"

/** Has `int32` everywhere, but `Int` at the place `changed`. */
const meter = (changed?: Place) => {
  const at = (place: Place) => NullOr(place === changed ? Int : int32)
  const Put = Rpc.make("Put", { payload: { n: at("command") }, success: at("result") })
  const queries = [Rpc.make("Get", { success: NullOr(Int) })]
  const definition = Machine.make("meter", { commands: [Put], queries, event: at("event") })
  return definition.implement({ state: at("state"), initial: null, usesTime: true })({
    Put: (_, { n }, { timeMs }) =>
      Result.succeed({
        state: n,
        result: n,
        events: [n],
        timers: { again: { atMs: timeMs + 60_000, command: { _tag: "Put", n } } }
      }),
    Get: (n) => Result.succeed(n)
  })
}

describe("a cluster with a fixed width", () => {
  const Former = meter()

  const begun = Effect.gen(function*() {
    const cluster = yield* TestCluster.make({ size: 1, seed: 1, machines: { meter: Former } })
    const client = yield* clientOf(Former.definition, cluster.client)
    yield* run(client.Put({ n: 1000 }))
    return { cluster, client }
  })

  it.effect.each<[string, Place, boolean, RegExp]>([
    ["logged commands", "command", false, /would be read as a different command.*was of type int32/s],
    ["timers", "command", true, /the command of a timer would be misread.*was of type int32/s],
    ["the state", "state", true, /does not fit the stored one.*was of type int32/s]
  ])("refuses a program that has another width for %s", ([, place, hasSnapshot, reason]) =>
    Effect.gen(function*() {
      const { client, cluster } = yield* begun
      if (hasSnapshot) yield* run(cluster.node("n1").takeSnapshot)
      const exit = yield* Effect.exit(run(cluster.restartWith("n1", { machines: { meter: meter(place) } })))
      assert.match(String(exit), reason)
      yield* run(cluster.restartWith("n1", { machines: { meter: Former } }))
      assert.strictEqual(yield* run(client.Get()), 1000)
    }))

  it.effect.each(["command", "result"] as const)(
    "refuses a client that has another width for a %s",
    (place) =>
      Effect.gen(function*() {
        const { client, cluster } = yield* begun
        const other = yield* clientOf(meter(place).definition, cluster.client)
        assert.match(String(yield* Effect.exit(run(other.Put({ n: 7 })))), /was of type .*int32/)
        assert.strictEqual(yield* run(client.Get()), 1000)
      })
  )

  it.effect("sends no events to a client that has another width for them", () =>
    Effect.gen(function*() {
      const { client, cluster } = yield* begun
      const after = yield* run(client.position)
      yield* run(client.Put({ n: 7 }))
      const other = yield* clientOf(meter("event").definition, cluster.client)
      assert.match(String(yield* Effect.exit(run(Stream.runHead(other.events({ after }))))), /was of type int32/)
    }))
})
