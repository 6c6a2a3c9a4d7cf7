import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Rpc from "effect/rpc/Rpc"
import * as RpcTest from "effect/rpc/RpcTest"
import * as Schema from "effect/Schema"
import * as ProcedureJson from "../../../../src/server/api/machines/ProcedureJson.ts"
import * as KeyEntries from "../../../../src/services/machine/encoding/KeyEntries.ts"
import * as Reply from "../../../../src/services/machine/encoding/Reply.ts"
import { replyCodec } from "../../../../src/services/machine/encoding/ValueCodec.ts"
import { noted } from "../../../../src/services/machine/keys/FilledFields.ts"
import { countOmissions, Fingerprints, hashOf } from "../../../../src/services/machine/keys/Fingerprints.ts"
import * as KeyedCommands from "../../../../src/services/machine/keys/KeyedCommands.ts"
import { chainOf } from "../../../../src/services/machine/typed/Definition.ts"
import { RaftClient } from "../../../../src/services/RaftClient.ts"
import * as StateMachine from "../../../../src/services/StateMachine.ts"
import * as Table from "../../../../src/services/Table.ts"
import { constructed, exact, lossy, schemaOf } from "../state/builtInSchemas.ts"
import { valuesOf } from "../state/builtInValues.ts"
import { a, call, deploy, fields, following, keyed, type Release, release, running } from "./releases.ts"

let made = 0
const generated = Schema.FiniteFromString.pipe(Schema.withConstructorDefault(Effect.sync(() => made++)))
const fixed = (text: string) => Schema.String.pipe(Schema.withConstructorDefault(Effect.succeed(text)))

const tillWith = (more: Schema.Struct.Fields) => release({ commands: [keyed("Pay", more)] })

const outcomeOf = (paying: Effect.Effect<unknown, { readonly reason: string }, RaftClient>) =>
  Effect.catch(paying, ({ reason }) => Effect.succeed(reason))

const pay = (till: Release, more: object = {}) => outcomeOf(call(till, "Pay", { ...a, ...more }))

/** Returns the command as a client of 0.6.0 sends it. */
const wholeOf = (till: Release, payload: object): Uint8Array => {
  const [{ codecs, schemas }] = chainOf(till)
  const { keepSeconds, keyOf } = schemas[KeyedCommands.rule] as KeyedCommands.KeyRule
  const command = { _tag: "Pay", ...payload }
  const bytes = codecs.command.encode(command)
  const fingerprint = new Fingerprints(schemas.command, codecs.command).whole(command, bytes)
  return KeyEntries.keyed(keepSeconds, hashOf(keyOf?.(command as never) ?? ""), fingerprint, bytes)
}

const sendWhole = (till: Release, payload: object) =>
  RaftClient.use(({ propose }) => propose(StateMachine.requestTo("till", wholeOf(till, payload))))

describe("a repetition", () => {
  const line = Schema.Struct({ kind: Schema.tag("line"), id: generated, name: Schema.String })
  const withIds = tillWith({ id: generated, lines: Schema.optional(Schema.Array(line)) })

  it.effect("may get other generated values, at any depth, but must supply the same", () =>
    Effect.gen(function*() {
      const lines = [{ name: "tea" }, { id: 7, name: "cake" }]
      for (let i = 0; i < 2; i++) assert.strictEqual(yield* pay(withIds, { lines }), 100)
      assert.strictEqual(yield* pay(withIds, { lines, id: -1 }), "KeyReused")
      assert.strictEqual(yield* pay(withIds, { lines: lines.with(1, { id: 8, name: "cake" }) }), "KeyReused")
    }).pipe(running(withIds, 1)))

  const converted = following(withIds, { commands: [keyed("Pay", { id: generated })], convert: (old) => old as never })

  it.effect.each([withIds, converted])("may do so in a browser (%#)", (till) =>
    Effect.gen(function*() {
      const { layerClient, layerRpc, protocol } = till.definition
      const browser = yield* Effect.provide(RpcTest.makeClient(protocol), Layer.provide(layerRpc, layerClient()))
      const click = (payload: object) => outcomeOf(Reflect.get(browser, "Pay")(payload))
      for (let i = 0; i < 2; i++) assert.strictEqual(yield* click(a), 100)
      assert.strictEqual(yield* click({ ...a, id: -1 }), "KeyReused")
      assert.strictEqual(yield* pay(till), 100)
    }).pipe(running(till, 1)) as Effect.Effect<void>)

  it.effect("passes through a program's own handler of RPC", () =>
    Effect.gen(function*() {
      const { protocol } = withIds.definition
      const context = yield* Effect.context<RaftClient>()
      const handlers = { Pay: (payload: object) => Effect.provide(call(withIds, "Pay", payload), context) }
      const browser = yield* Effect.provide(RpcTest.makeClient(protocol), protocol.toLayer(handlers as never))
      assert.strictEqual(yield* outcomeOf(Reflect.get(browser, "Pay")(a)), 100)
    }).pipe(running(withIds, 1)) as Effect.Effect<void>)

  it.effect("may do so as JSON", () =>
    Effect.gen(function*() {
      const { decode } = ProcedureJson.make(keyed("Pay", { id: generated }))
      const access = withIds.on(yield* RaftClient, "till")
      for (let i = 0; i < 2; i++) assert.include(yield* Effect.flatMap(decode(a), access.propose), { value: 100 })
    }).pipe(running(withIds, 1)))

  const counted = Schema.Struct({ ...fields, id: generated }).check(Schema.isMaxProperties(4))
  const withCheck = release({ commands: [Rpc.make("Pay", { payload: counted, success: Schema.Int })] })

  it.effect("shows a check of the whole payload no further field", () =>
    Effect.map(pay(withCheck), (total) => assert.strictEqual(total, 100)).pipe(running(withCheck, 1)))

  const euro = tillWith({ currency: fixed("EUR"), country: fixed("DE") })

  it.effect("may state a default that its first call has left out, or the reverse", () =>
    Effect.gen(function*() {
      const forms = [{}, { currency: "EUR" }, { country: "DE" }, { currency: "EUR", country: "DE" }]
      for (const [i, first] of forms.entries()) {
        const order = `${i}`
        const total = yield* pay(euro, { ...first, order })
        for (const second of forms) assert.strictEqual(yield* pay(euro, { ...second, order }), total)
        assert.strictEqual(yield* pay(euro, { order, currency: "USD" }), "KeyReused")
      }
      yield* pay(euro, { currency: "USD" })
      assert.strictEqual(yield* pay(euro), "KeyReused")
    }).pipe(running(euro, 1)))

  it.effect("may come from a page that has filled in a constant default, even after a release has changed it", () =>
    Effect.gen(function*() {
      const dollar = tillWith({ currency: fixed("USD"), country: fixed("DE") })
      const clickAt = ({ definition: { layerClient, layerRpc } }: Release) =>
        Effect.flatMap(RpcTest.makeClient(euro.definition.protocol), (page) => outcomeOf(Reflect.get(page, "Pay")(a)))
          .pipe(Effect.provide(Layer.provide(layerRpc, layerClient())))
      assert.deepStrictEqual([yield* clickAt(euro), yield* clickAt(euro), yield* pay(euro)], [100, 100, 100])
      yield* deploy(dollar)
      assert.strictEqual(yield* clickAt(dollar), 100)
    }).pipe(running(euro, 1)) as Effect.Effect<void>)

  const optional = (byDefault: Effect.Effect<string>) =>
    Schema.optionalKey(Schema.String).pipe(Schema.withConstructorDefault(byDefault))
  const constants = (names: string) =>
    Object.fromEntries(names.split("").map((name) => [name, optional(Effect.succeed(name))]))
  const id = optional(Effect.sync(() => `${made++}`))

  it.effect.each(
    [
      ["a generated default", constants("a"), { ...constants("a"), id }],
      ["both kinds of default", constants("a"), { id, ...constants("ab") }],
      ["a sixth default between others", constants("abcdf"), constants("abcdef")],
      ["an eighteenth default", constants("abcdefghijklmnopq"), constants("abcdefghijklmnopqr")],
      ["several defaults", constants("abc"), constants("abcdefg")]
    ] as const
  )("may come from a page after a release has added %s", ([, before, after]) => {
    const first = tillWith(before)
    const second = tillWith(after)
    const click = ({ definition: { layerClient, layerRpc, protocol } }: Release, more = {}) =>
      Effect.flatMap(RpcTest.makeClient(protocol), (page) => outcomeOf(Reflect.get(page, "Pay")({ ...a, ...more })))
        .pipe(Effect.provide(Layer.provide(layerRpc, layerClient())))
    return Effect.gen(function*() {
      yield* click(first)
      yield* deploy(second)
      assert.deepStrictEqual([yield* click(second), yield* pay(second)], [100, 100])
      for (const name of Object.keys(after)) assert.strictEqual(yield* click(second, { [name]: "other" }), "KeyReused")
    }).pipe(running(first, 1)) as Effect.Effect<void>
  })

  it("costs the leader fewer encodings, the larger it is", () => {
    const countFor = (values: number, bytes = 0) =>
      countOmissions({ lines: new Set([Array(values - 3).fill(0)]) }, new Uint8Array(bytes))
    assert.deepStrictEqual([countFor(1000), countFor(20_000), countFor(20_001)], [60, 3, 0])
    assert.deepStrictEqual([countFor(3, 1 << 20), countFor(3, 4 << 20)], [7, 0])
  })

  it("is searched if it has a small value of any built-in schema", () => {
    const isSkipped = (value: unknown) => countOmissions({ value }, new Uint8Array()) < 16
    const names = [...exact, ...lossy, ...Object.keys(constructed)]
    assert.deepStrictEqual(names.filter((name) => valuesOf(schemaOf(name), 1).some(isSkipped)), [])
  })

  const withOption = tillWith({ note: Schema.Option(Schema.String), currency: fixed("EUR") })

  it.effect("may state a default beside an Option", () =>
    Effect.gen(function*() {
      yield* pay(withOption, { note: Option.some("tea") })
      assert.strictEqual(yield* pay(withOption, { note: Option.some("tea"), currency: "EUR" }), 100)
    }).pipe(running(withOption, 1)))

  const withNumbers = tillWith({ id, numbers: Schema.Array(Schema.Int), currency: fixed("EUR") })

  it.effect("must be the same call if it is too large for a search, also after a client of 0.6.0", () =>
    Effect.gen(function*() {
      const numbers = Array(20_000).fill(1)
      for (let i = 0; i < 2; i++) assert.strictEqual(yield* pay(withNumbers, { numbers }), 100)
      assert.strictEqual(yield* pay(withNumbers, { numbers, currency: "EUR" }), "KeyReused")
      yield* sendWhole(withNumbers, { ...a, order: "b", id: "x", numbers, currency: "EUR" })
      assert.strictEqual(yield* pay(withNumbers, { order: "b", id: "x", numbers }), 200)
    }).pipe(running(withNumbers, 1)))

  const withBoth = tillWith({ id: generated, currency: fixed("EUR") })

  it.effect("may state or leave out a constant default beside a generated one", () =>
    Effect.gen(function*() {
      yield* pay(withBoth, { currency: "EUR" })
      assert.deepStrictEqual([yield* pay(withBoth), yield* pay(withBoth, { id: -1 })], [100, "KeyReused"])
      yield* pay(withBoth, { order: "b" })
      assert.strictEqual(yield* pay(withBoth, { order: "b", currency: "EUR" }), 200)
    }).pipe(running(withBoth, 1)))

  const cents = (usual: number) => ({ cents: Schema.Int.pipe(Schema.withConstructorDefault(Effect.succeed(usual))) })
  const withTips = release({ commands: [keyed("Pay", cents(100)), keyed("Tip", cents(5))] })

  it.effect("may not state the default of another procedure", () =>
    Effect.gen(function*() {
      yield* call(withTips, "Pay", { order: a.order })
      assert.strictEqual(yield* pay(withTips, { cents: 5 }), "KeyReused")
    }).pipe(running(withTips, 1)))

  const withExtras = tillWith({
    ...cents(100),
    discount: Schema.optionalKey(Schema.Int),
    gifts: Schema.Array(Schema.String).pipe(Schema.withConstructorDefault(Effect.succeed([])))
  })

  it.effect("may not claim over RPC that a default has given another value", () =>
    Effect.gen(function*() {
      const { layerClient, layerRpc, protocol } = withExtras.definition
      const filled = ["/cents", "/discount", "/gifts"]
      const claiming = (payload: object) =>
        Effect.flatMap(
          protocol.accessHandler("Pay" as "Total"),
          (handler) =>
            outcomeOf(handler({ ...a, gifts: [], ...payload, "~filled": filled } as never, {} as never) as never)
        )
          .pipe(Effect.provide(Layer.provide(layerRpc, layerClient())))
      assert.strictEqual(yield* claiming({}), 100)
      for (const other of [{ cents: 999 }, { discount: 50 }, { gifts: ["tea"] }]) {
        assert.strictEqual(yield* claiming(other), "KeyReused")
      }
    }).pipe(running(withExtras, 1)) as Effect.Effect<void>)

  it.effect("may not state the value that only an earlier version implies", () => {
    const commands = [keyed("Pay", { currency: fixed("USD") })]
    const first = tillWith({})
    const second = following(first, { commands, convert: (old) => ({ ...old, _tag: "Pay", currency: "EUR" }) })
    return Effect.gen(function*() {
      yield* pay(first)
      yield* deploy(second)
      assert.strictEqual(yield* pay(second, { currency: "EUR" }), 100)
      yield* pay(second, { order: "b" })
      assert.strictEqual(yield* pay(second, { order: "b", currency: "EUR" }), "KeyReused")
    }).pipe(running(first, 1))
  })

  it.effect("may come from a newer client, with a stated value for a default that both versions have", () => {
    const country = fixed("DE")
    const first = tillWith({ country })
    const commands = [keyed("Pay", { country, currency: Schema.String })]
    const second = following(first, { commands, convert: (old) => ({ ...old, _tag: "Pay", currency: "EUR" }) })
    return Effect.gen(function*() {
      yield* deploy(second)
      yield* pay(first, { country: "FR" })
      assert.strictEqual(yield* pay(second, { country: "FR", currency: "EUR" }), 100)
      assert.strictEqual(yield* pay(second, { country: "FR", currency: "USD" }), "KeyReused")
    }).pipe(running(first, 1))
  })

  it.effect("may follow a release that changes a default", () =>
    Effect.gen(function*() {
      const dollar = tillWith({ currency: fixed("USD"), country: fixed("DE") })
      yield* pay(euro)
      yield* deploy(dollar)
      assert.strictEqual(yield* pay(dollar), 100)
    }).pipe(running(euro, 1)))

  const withMap = tillWith({
    items: Schema.ReadonlyMap(Schema.String, Schema.ReadonlySet(Schema.Int)),
    currency: fixed("EUR")
  })
  const items = new Map([["b", new Set([2, 1])], ["a", new Set<number>()]])

  it.effect("may have a Map or a Set in another order", () =>
    Effect.gen(function*() {
      yield* pay(withMap, { items })
      assert.strictEqual(yield* pay(withMap, { items: new Map([["a", new Set()], ["b", new Set([1, 2])]]) }), 100)
      assert.strictEqual(
        yield* pay(withMap, { items: new Map([["a", new Set([1, 2])], ["b", new Set()]]) }),
        "KeyReused"
      )
    }).pipe(running(withMap, 1)))

  const withTable = tillWith({ items: Table.schema(Schema.String, Schema.Int) })

  it.effect("may have a Table in another order", () =>
    Effect.gen(function*() {
      yield* pay(withTable, { items: Table.make(["b", 2], ["a", 1]) })
      assert.strictEqual(yield* pay(withTable, { items: Table.make(["a", 1], ["b", 2]) }), 100)
      assert.strictEqual(yield* pay(withTable, { items: Table.make(["a", 2], ["b", 1]) }), "KeyReused")
    }).pipe(running(withTable, 1)))

  it.effect("matches the fingerprint of a client of 0.6.0, before or after it", () =>
    Effect.gen(function*() {
      yield* sendWhole(withMap, { ...a, items, currency: "EUR" })
      assert.strictEqual(yield* pay(withMap, { items }), 100)
      yield* pay(withMap, { items, order: "b" })
      assert.isDefined(Reply.repeatedIn(yield* sendWhole(withMap, { ...a, order: "b", items, currency: "EUR" })))
    }).pipe(running(withMap, 1)))
})

describe("a stored fingerprint", () => {
  it("stays the same for a payload with defaults at any depth, a set, and JSON with odd names", () => {
    const lines = Schema.Array(Schema.Struct({ unit: fixed("kg"), sizes: Schema.ReadonlySet(Schema.Int) }))
    const schema = Schema.TaggedUnion({ Pay: { currency: fixed("EUR"), lines, note: Schema.Unknown } })
    const codec = replyCodec(schema)
    const note = { z: 1, ["__proto__"]: { b: 2, a: 3 }, 7: 4, a: 5 }
    const payload = { currency: "EUR", lines: [{ unit: "kg", sizes: new Set([2, 1]) }], note }
    const hashes = [[], ["/currency"], ["/lines/0/unit", "/currency"]].map((filled) => {
      const command = noted({ ...payload, _tag: "Pay" as const }, filled)
      const hash = new Fingerprints(schema, codec).supplied(command, codec.encode(command))
      return Buffer.from(hash, "latin1").toString("hex", 0, 8)
    })
    assert.deepStrictEqual(hashes, ["9a3f1e12fcc8410c", "a66b9fb612627c86", "40983f48e8c8cc7d"])
  })
})
