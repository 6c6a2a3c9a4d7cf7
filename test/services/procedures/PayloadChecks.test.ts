/** @module-tag slow */
import { assert, it } from "@effect/vitest"
import * as BigDecimal from "effect/BigDecimal"
import * as Effect from "effect/Effect"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Result from "effect/Result"
import * as OpenRpc from "effect/rpc/OpenRpc"
import * as Rpc from "effect/rpc/Rpc"
import * as RpcSerialization from "effect/rpc/RpcSerialization"
import * as RpcServer from "effect/rpc/RpcServer"
import * as RpcTest from "effect/rpc/RpcTest"
import * as Schema from "effect/Schema"
import * as Machine from "../../../src/services/Machine.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { exact, lossy, schemaOf } from "../machine/state/builtInSchemas.ts"
import { valuesOf } from "../machine/state/builtInValues.ts"

const Count = Rpc.make("Count", { success: Schema.Int })
const price = Schema.BigDecimal
const note = Schema.String.pipe(Schema.withConstructorDefault(Effect.sync(() => "")))
const commands = [
  Rpc.make("Bid", { payload: { price } }),
  Rpc.make("Pay", { payload: { price }, primaryKey: () => "pay" }),
  Rpc.make("Tip", { payload: { price, note }, primaryKey: () => "tip" }),
  Rpc.make("Reset", { payload: {} }),
  Rpc.make("Load", { payload: { rows: Schema.Array(Schema.Struct({ n: Schema.Int })) } })
] as const
const Shop = Machine.make("shop", { commands, queries: [Count] })
const counting = (count: number) => Result.succeed({ state: count + 1 })
const ShopLive = Shop.implement({ state: Schema.Int, initial: 0 })({
  Bid: counting,
  Pay: counting,
  Tip: counting,
  Reset: counting,
  Load: counting,
  Count: (count) => Result.succeed(count)
})

const payloadOf = (tag: string, price: string): object => tag === "Tip" ? { price, note: "" } : { price }

const served = Effect.provide(Machine.serve([ShopLive], (machines) => TestCluster.layer({ machines })))

/** Returns a function that sends hand-written JSON to an `RpcServer`, and returns its response. */
const senderTo = Effect.fnUntraced(function*(group: typeof Shop.protocol) {
  const app = RpcServer.layerHttp({ group, path: "/rpc", protocol: "http" }).pipe(
    Layer.provide([Shop.layerRpc, RpcSerialization.layerJson]),
    Layer.provide(Layer.succeed(Shop.client, yield* Shop.client))
  )
  const handle = yield* HttpRouter.toHttpEffect(app)
  return (tag: string, payload: unknown) => {
    const body = JSON.stringify({ _tag: "Request", id: "1", tag, payload, headers: [] })
    const request = HttpServerRequest.fromWeb(new Request("http://localhost/rpc", { method: "POST", body }))
    return Effect.flatMap(
      Effect.provideService(handle, HttpServerRequest.HttpServerRequest, request),
      (response) => Effect.promise(() => HttpServerResponse.toWeb(response).text())
    )
  }
})

it.effect("an RpcServer doesn't read an empty price as 0", () =>
  Effect.gen(function*() {
    const send = yield* senderTo(Shop.protocol)
    const shop = yield* Shop.client
    for (const tag of ["Bid", "Pay", "Tip"]) {
      assert.include(yield* send(tag, payloadOf(tag, "")), "must be a number")
      assert.include(yield* send(tag, payloadOf(tag, "19.99")), "Success")
    }
    assert.strictEqual(yield* shop.Count(), 3)
  }).pipe(served))

it.effect("an RpcServer refuses a call with a field that its schema lacks", () =>
  Effect.gen(function*() {
    const send = yield* senderTo(Shop.protocol)
    const calls = [
      ["Load", { rows: [{ n: 1, unit: "kg" }] }],
      ["Bid", { price: "1", limit: null }],
      ["Pay", { price: "1", isTrial: true }],
      ["Tip", { price: "1", note: "", isTrial: true }],
      ["Reset", { isTrial: true }]
    ] as const
    for (const [tag, payload] of [...calls, ...calls]) {
      assert.include(yield* send(tag, payload), "not applied: this server knows no field")
    }
    assert.notInclude(yield* send("Count", { isTrial: true }), "Success")
    assert.include(yield* send("Pay", { price: "1", "~filled": [] }), "Success")
    assert.include(yield* send("Reset", {}), "Success")
    assert.strictEqual(yield* (yield* Shop.client).Count(), 2)
  }).pipe(served))

const roomy = Machine.serve([ShopLive], (machines) => TestCluster.layer({ machines, size: 1, valueBytesMax: 8 << 20 }))

it.effect("layerRpc warns once of a huge list, and takes it if it fits into a command", () => {
  const warnings: Array<string> = []
  const logger = Logger.make(({ message }) => void (/values/.test(String(message)) && warnings.push(String(message))))
  return Effect.gen(function*() {
    const client = yield* Effect.provide(RpcTest.makeClient(Shop.protocol), Shop.layerRpc)
    const load = (length: number) => client.Load({ rows: Array.from({ length }, () => ({ n: 1 })) })
    yield* load(30_000)
    assert.deepStrictEqual(warnings, [])
    yield* Effect.andThen(load(600_000), load(260_000))
    assert.strictEqual(yield* client.Count(), 3)
    assert.lengthOf(warnings, 1)
    assert.include(warnings[0], "a call of Load of the machine shop has more than 500000 values")
  }).pipe(Effect.provide([Logger.layer([logger]), roomy]))
})

it("an OpenRPC document has one definition of a schema that several payloads share", () => {
  const payload = { seat: Schema.Struct({ row: Schema.Int }).annotate({ identifier: "Seat" }) }
  const { protocol } = Machine.contract("seats", {
    commands: [Rpc.make("Hold", { payload }), Rpc.make("Buy", { payload })],
    queries: [Count]
  })
  const document = JSON.stringify(OpenRpc.fromRpcGroup(protocol, { info: { title: "seats", version: "1" } }))
  assert.include(document, "schemas/Seat")
  assert.notInclude(document, "Seat_1")
})

it("the payload of a command that states its version is checked too", () => {
  const Next = Machine.contract("shop", {
    commands,
    queries: [Count],
    version: 2,
    previous: Shop,
    convert: (old) => old
  })
  for (const tag of ["Bid", "Pay", "Tip"]) {
    const decode = Schema.decodeUnknownResult(
      Schema.toCodecJson<AnySchema>(Object(Next.protocol.requests.get(tag)).payloadSchema)
    )
    assert.deepStrictEqual(["1", ""].map((price) => decode([2, payloadOf(tag, price)])._tag), ["Success", "Failure"])
  }
})

it("the protocol's payloads keep their fields and their class", () => {
  const { requests } = Shop.protocol
  assert.deepStrictEqual(Object(requests.get("Bid")?.payloadSchema).fields, { price })
  const payload = { price: BigDecimal.fromBigInt(1n) }
  assert.instanceOf(Object(requests.get("Pay")?.payloadSchema).make(payload), Object(commands[1].payloadSchema))
})

type AnySchema = Schema.Codec<unknown, unknown>

const formats = [RpcSerialization.layerJson, RpcSerialization.layerSchemaBinary({ fingerprintPayloads: true })].map(
  (layer) => Effect.runSync(Effect.provide(RpcSerialization.RpcSerialization, layer)).codecFor
)

/** Returns what travels and what arrives, or nothing if the value can't be sent. */
const tripOf = (codec: AnySchema, value: unknown) =>
  Result.getOrUndefined(Result.try(() => {
    const encoded = Schema.encodeSync(codec)(value)
    // The bytes lie in a large shared buffer, and `structuredClone` would copy that whole buffer.
    const sent = encoded instanceof Uint8Array ? new Uint8Array(encoded) : structuredClone(encoded)
    return { sent, arrived: Schema.encodeSync(codec)(Schema.decodeSync(codec)(sent)) }
  }))

it("a payload with a key and a constant default travels as its own schema says", () => {
  const currency = Schema.String.pipe(Schema.withConstructorDefault(Effect.succeed("EUR")))
  const Pay = Rpc.make("Pay", { payload: { cents: Schema.Int, currency }, primaryKey: () => "pay" })
  const served = Object(Machine.contract("any", { commands: [Pay], queries: [Count] }).protocol.requests.get("Pay"))
  for (const format of formats) {
    const sentWith = (schema: AnySchema) => tripOf(format(schema), schema.make({ cents: 1 }))?.sent
    assert.deepStrictEqual(sentWith(served.payloadSchema), sentWith(Pay.payloadSchema) ?? assert.fail("not sent"))
  }
})

it("every value that an RpcClient can send travels as it would without the checks", () => {
  const objectKeys = Schema.ReadonlyMap(Schema.Struct({ id: Schema.Int }), Schema.Int)
  const cases: ReadonlyArray<readonly [string, AnySchema, ReadonlyArray<unknown>]> = [
    ...[...exact, ...lossy].map((name) => [name, schemaOf(name), valuesOf(schemaOf(name), 1)] as const),
    ["a Map with equal objects as keys", objectKeys, [new Map([[{ id: 1 }, 1], [{ id: 1 }, 2]])]]
  ]
  let trips = 0
  for (const [name, schema, values] of cases) {
    const Put = Rpc.make("Put", { payload: { value: schema } })
    const checked = Machine.contract("any", { commands: [Put], queries: [Count] }).protocol.requests.get("Put")
    for (const format of formats) {
      const codecs = Result.try(() =>
        [format(Put.payloadSchema), format<AnySchema>(Object(checked).payloadSchema)] as const
      )
      assert.strictEqual(codecs._tag, Result.try(() => format(Put.payloadSchema))._tag, name)
      if (Result.isFailure(codecs)) continue
      for (const value of values) {
        const plain = tripOf(codecs.success[0], { value })
        if (plain === undefined) continue
        assert.deepStrictEqual(tripOf(codecs.success[1], { value }), plain, name)
        trips++
      }
    }
  }
  assert.isAbove(trips, 1000)
})
