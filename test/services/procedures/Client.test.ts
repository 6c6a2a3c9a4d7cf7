import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Result from "effect/Result"
import * as Rpc from "effect/rpc/Rpc"
import * as RpcGroup from "effect/rpc/RpcGroup"
import * as RpcTest from "effect/rpc/RpcTest"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as Machine from "../../../src/services/Machine.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"

const served = <M extends Machine.AnyImplementation>(...all: Array<M>) =>
  Effect.provide(Machine.serve(all, (machines) => TestCluster.layer({ machines })))

const five = Schema.Int.pipe(Schema.withConstructorDefault(Effect.succeed(5)))
const Add = Rpc.make("Add", { payload: { n: five } })
const Total = Rpc.make("Total", { success: Schema.Int })

const counter = <const Name extends string>(name: Name) =>
  Machine.make(name, { commands: [Add], queries: [Total] }).implement({ state: Schema.Int, initial: 0 })({
    Add: (total, { n }) => Result.succeed({ state: total + n }),
    Total: (total) => Result.succeed(total)
  })

const points = counter("points")
const money = counter("money")
const Points = points.definition
const Money = money.definition
const both = served<typeof money | typeof points>(points, money)
const totals = Effect.all([Points.client.use((one) => one.Total()), Money.client.use((one) => one.Total())])

it.effect("a call by RPC reaches its own machine, although another has the same tag", () =>
  Effect.gen(function*() {
    yield* (yield* RpcTest.makeClient(Points.protocol)).Add({ n: 1 })
    yield* (yield* RpcTest.makeClient(Money.protocol)).Add({ n: 20 })
    assert.deepStrictEqual(yield* totals, [1, 20])
  }).pipe(Effect.provide(Layer.merge(Points.layerRpc, Money.layerRpc)), both))

it.effect("the handlers of another machine refuse a call for which they have no client", () =>
  Effect.gen(function*() {
    const call = (yield* RpcTest.makeClient(Points.protocol)).Add({ n: 1 })
    assert.include(String(yield* Effect.catchDefect(call, Effect.succeed)), "the layerRpc of points")
    assert.strictEqual(yield* (yield* Money.client).Total(), 0)
  }).pipe(Effect.provide(Money.layerRpc), served(money)))

it.effect("a caller may omit a field with a default", () =>
  Effect.gen(function*() {
    yield* (yield* Points.client).Add({})
    assert.deepStrictEqual(yield* totals, [5, 0])
  }).pipe(both))

class Item extends Schema.Class<Item>("Item")({ n: Schema.Int }) {}
const Contact = Schema.Struct({ mail: Schema.optionalKey(Schema.String), phone: Schema.optionalKey(Schema.String) })

it.effect.each<{ readonly payload: Schema.Codec<object, unknown>; readonly given: object }>([
  { payload: Schema.Struct({ n: five }), given: { n: undefined } },
  { payload: Schema.Struct({ n: five }), given: { n: 0.5 } },
  { payload: Schema.Struct({ n: Schema.optionalKey(five) }), given: {} },
  { payload: Schema.Struct({ all: Schema.Array(Schema.TaggedStruct("One", { n: five })) }), given: { all: [{}] } },
  { payload: Schema.Struct({ item: Item }), given: { item: { n: 1 } } },
  { payload: Contact.check(Schema.isMinProperties(1)), given: {} },
  { payload: Contact.check(Schema.isMinProperties(1), Schema.isMaxProperties(3)), given: { mail: "a", phone: "1" } }
])("every method gives the handler the same payload as Effect's RPC: case %#", ({ given, payload }) => {
  const Put = Rpc.make("Put", { payload, success: Schema.String })
  const Get = Rpc.make("Get", { payload, success: Schema.String })
  const Echo = Machine.make("echo", { commands: [Put], queries: [Get] })
  const group = RpcGroup.make(Put)
  return Effect.gen(function*() {
    const plain = yield* RpcTest.makeClient(group)
    const expected = yield* Effect.catchDefect(
      Effect.suspend(() => plain.Put(given)),
      () => Effect.succeed("Malformed")
    )
    const echo = yield* Echo.client
    const calls = [
      echo.Put(given),
      echo.Get(given),
      Effect.map(echo.withPosition.Get(given), ({ answer }) => answer),
      Stream.mkString(Stream.take(echo.watch.Get(given), 1))
    ]
    for (const call of calls) {
      assert.strictEqual(yield* Effect.catch(call, ({ reason }) => Effect.succeed(reason)), expected)
    }
  }).pipe(
    Effect.provide(group.toLayer({ Put: (one) => Effect.succeed(JSON.stringify(one)) })),
    served(
      Echo.implement({ state: Schema.Int, initial: 0 })({
        Put: (state, one) => Result.succeed({ state, result: JSON.stringify(one) }),
        Get: (_, one) => Result.succeed(JSON.stringify(one))
      })
    )
  )
})

it.each([
  Schema.isMinProperties(1).and(Schema.isMaxProperties(1)),
  Schema.isBetweenProperties(1, 1),
  Schema.isPropertyNames(Schema.Literals(["mail", "phone"]))
])("no machine has a check that would refuse every call for its tag: case %#", (check) => {
  const commands = [Add.setPayload(Contact.check(check))]
  assert.throws(() => Machine.make("contacts", { commands, queries: [Total] }), "would also count the field _tag")
})

const echoing = (payload: Schema.Codec<object, unknown>) => {
  const Put = Rpc.make("Put", { payload, success: Schema.String })
  const Echo = Machine.make("echo", { commands: [Put], queries: [Total] })
  const live = Echo.implement({ state: Schema.Int, initial: 0 })({
    Put: (state, one) => Result.succeed({ state, result: JSON.stringify(one) }),
    Total: (total) => Result.succeed(total)
  })
  return Layer.build(Machine.serve([live], (machines) => TestCluster.layer({ machines, size: 1 }))).pipe(
    Effect.flatMap((context) => Effect.provide(Echo.client, context))
  )
}

it.effect.each([
  Schema.isBetweenProperties(1, 2),
  Schema.makeFilter((one: object) => Object.keys(one).length <= 2)
])("a check that counts the tag refuses only the affected call: case %#", (check) =>
  Effect.gen(function*() {
    const { Put } = yield* echoing(Contact.check(check))
    assert.include(yield* Put({ mail: "a" }), "mail")
    assert.include((yield* Effect.flip(Put({ mail: "a", phone: "1" }))).message, "would also count the field _tag")
  }))

it.effect("a repeated call keeps its defaults, so that a handler can recognize its id", () =>
  Effect.gen(function*() {
    let next = 0
    const id = Schema.Int.pipe(Schema.withConstructorDefault(Effect.sync(() => next++)))
    const call = (yield* echoing(Schema.Struct({ id }))).Put({})
    assert.strictEqual(yield* call, yield* call)
  }))

it.effect("a call waits for an asynchronous default, and repeats its value", () =>
  Effect.gen(function*() {
    let next = 7
    const id = Schema.optional(Schema.Int).pipe(Schema.withConstructorDefault(Effect.promise(async () => next++)))
    const call = (yield* echoing(Schema.Struct({ id }))).Put({})
    for (const reply of [yield* call, yield* call]) assert.include(reply, `"id":7`)
    assert.strictEqual(next, 8)
  }))

it.effect("a check that throws gives a typed error, also beside a default", () =>
  Effect.gen(function*() {
    const url = Schema.String.check(Schema.makeFilter((text) => new URL(text).protocol === "https:"))
    const { Put } = yield* echoing(Schema.Struct({ url, n: five }))
    assert.strictEqual((yield* Effect.flip(Put({ url: "none", n: 1 }))).reason, "Malformed")
    assert.match((yield* Effect.flip(Put({ url: "https://a", n: 0.5 }))).message, /integer[^]*"n"/)
  }))
