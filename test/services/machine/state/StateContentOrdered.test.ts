import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as SchemaBinary from "effect/encoding/SchemaBinary"
import * as Exit from "effect/Exit"
import * as HashMap from "effect/HashMap"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import { LostPart } from "../../../../src/services/machine/compatibility/StateRestoring.ts"
import * as StateEncoding from "../../../../src/services/machine/encoding/StateEncoding.ts"
import { depthOf } from "../../../../src/services/machine/json/DeepJson.ts"
import * as StateContent from "../../../../src/services/machine/state/StateContent.ts"
import { type AnySchema, generate, observed } from "../generatedStates.ts"

const { Int, String: Text, Struct } = Schema

const Plain = Schema.fromJsonString(Schema.Unknown).annotate(StateContent.asJsonText)

const textOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString("latin1")

const copyOf = (schema: AnySchema, state: unknown): unknown => {
  const { decode, encode } = StateContent.make(schema)
  return decode(encode(state, StateEncoding.ordered))
}

describe("a state of a generated schema", () => {
  it("can't be told from its ordered copy, which has the same bytes", () => {
    for (let i = 0; i < 400; i++) {
      const { schema, value } = generate(i % 4)
      const { decode, encode } = StateContent.make(schema)
      const state = value()
      const bytes = encode(state, StateEncoding.ordered)
      assert.deepStrictEqual(observed(decode(bytes)), observed(state))
      assert.strictEqual(textOf(encode(decode(bytes), StateEncoding.ordered)), textOf(bytes))
    }
  })

  it("has the same sorted bytes as its copy in the earlier format", () => {
    let compared = 0
    for (let i = 0; i < 400; i++) {
      const { schema, value } = generate(i % 4)
      const { decode, encode } = StateContent.make(schema)
      const state = value()
      // The earlier format refuses some states, and damages the text of others.
      const copy = Option.liftThrowable(() => decode(encode(state)))()
      if (Option.isNone(copy) || Buffer.from(encode(state)).includes("\ufffd")) continue
      assert.strictEqual(textOf(encode(copy.value, StateEncoding.sorted)), textOf(encode(state, StateEncoding.sorted)))
      compared++
    }
    assert.isAbove(compared, 350)
  })
})

describe("the ordered format", () => {
  const Chain: AnySchema = Schema.NullOr(Struct({ next: Schema.suspend(() => Chain) }))

  it("has fixed bytes, which tell orders apart", () => {
    const { encode } = StateContent.make(Schema.Record(Text, Int))
    assert.strictEqual(
      textOf(encode({ z: 1, a: 2 }, StateEncoding.ordered)),
      `\0tree 1\0\0\0\x1b[2,13,"z",5,1,13,"a",5,2,0]\0\0\0\0`
    )
    assert.strictEqual(textOf(encode({ z: 1, a: 2 }, StateEncoding.sorted)), `\0\0\0\x15[2,"a",5,2,"z",5,1,0]\0\0\0\0`)
  })

  it("keeps any depth, and refuses a cycle", () => {
    const chain = Array.from({ length: 20_000 }).reduce((next) => ({ next }), null)
    const cycle = { next: { next: {} } }
    cycle.next.next = { next: cycle }
    for (const schema of [Chain, Schema.Json, Schema.Unknown, Plain]) {
      assert.strictEqual(depthOf(copyOf(schema, chain)), 20_000)
      assert.throws(() => copyOf(schema, cycle), "the state contains itself")
    }
  })

  it("omits a local symbol in an untyped part, as the earlier format does, and refuses one that the schema needs", () => {
    assert.deepStrictEqual(copyOf(Schema.Unknown, { a: 1, b: Symbol("b") }), { a: 1, b: undefined })
    assert.throws(() => StateContent.make(Schema.Symbol).encode(Symbol("b"), StateEncoding.ordered), "Symbol.for")
  })

  it("names the part of a state that its schema refuses", () => {
    const { encode } = StateContent.make(Struct({ a: Schema.Array(Int) }))
    assert.throws(() => encode({ a: [1, 0.5] }, StateEncoding.ordered), /integer.*at \["a"\]\[1\]/s)
  })

  it.effect("divides long text and bytes, and refuses content that ends early", () =>
    Effect.gen(function*() {
      const { read, write } = StateContent.make(Struct({ text: Text, bytes: Schema.Uint8Array }))
      const state = { text: `a${"👍".repeat(200_000)}`, bytes: new Uint8Array(400_000).map((_, i) => i % 251) }
      const pieces = yield* Stream.runCollect(write(state, StateEncoding.ordered))
      assert.isBelow(Math.max(...pieces.map(({ length }) => length)), 200_000)
      const copy = yield* read(Stream.fromArray(pieces))
      assert.isTrue(copy.text === state.text && Buffer.compare(copy.bytes, state.bytes) === 0)
      assert.include(String(yield* Effect.exit(read(Stream.fromArray(pieces.slice(0, -1))))), "ends too early")
    }))

  it.effect("lets other fibers run within a collection, whatever is around it", () =>
    Effect.gen(function*() {
      let visits = 0
      let most = 0
      const Item = Schema.Number.check(Schema.makeFilter(() => ++visits > 0))
      const Parts = Struct({
        list: Schema.Array(Item).check(Schema.isMinLength(1)),
        record: Schema.Record(Text, Item).pipe(Schema.withDecodingDefaultKey(Effect.succeed({}))),
        map: Schema.ReadonlyMap(Text, Item),
        hashed: Schema.HashMap(Text, Item)
      })
      class Holder extends Schema.Class<Holder>("Holder")({
        parts: Schema.optional(Schema.Option(Schema.suspend(() => Parts)))
      }) {}
      const list = Array.from({ length: 12_000 }, (_, i) => i)
      const map = new Map(list.map((i) => [`k${i}`, i]))
      const parts = Option.some({ list, map, record: Object.fromEntries(map), hashed: HashMap.fromIterable(map) })
      const state = new Holder({ parts })
      const { read, write } = StateContent.make(Schema.NullOr(Holder))
      const count = Effect.sync(() => {
        most = Math.max(most, visits)
        visits = 0
      })
      visits = 0
      yield* Effect.forkChild(Effect.forever(count))
      yield* read(write(state, StateEncoding.ordered))
      yield* Stream.runDrain(write(state, StateEncoding.sorted))
      yield* count
      assert.isBelow(most, 10_000)
    }))
})

const refused = Symbol("refused")
const A = Schema.TaggedStruct("A", {})
const B = Schema.TaggedStruct("B", {})
const C = Schema.TaggedStruct("C", {})
const optional = Schema.optionalKey(Int)
const defaulted = Int.pipe(Schema.withDecodingDefaultKey(Effect.succeed(7)))
const numbered = (id: number) => Int.pipe(SchemaBinary.fieldId(id))

class Point extends Schema.Class<Point>("Point")({ a: Int }) {}

const changes: Record<string, readonly [before: AnySchema, state: unknown, after: AnySchema, read: unknown]> = {
  "a new optional field": [Struct({ a: Int }), { a: 1 }, Struct({ b: optional, a: Int }), { a: 1 }],
  "a new field with a default": [Struct({ a: Int }), { a: 1 }, Struct({ a: Int, b: defaulted }), { a: 1, b: 7 }],
  "a new required field": [Struct({ a: Int }), { a: 1 }, Struct({ a: Int, b: Int }), refused],
  "a removed field": [Struct({ a: Int, b: Int }), { a: 1, b: 2 }, Struct({ a: Int }), refused],
  "a removed field without values": [Struct({ a: Int, b: optional }), { a: 1 }, Struct({ a: Int }), { a: 1 }],
  "a renamed field": [Struct({ a: optional }), { a: 1 }, Struct({ b: optional }), refused],
  "a renamed field with an id": [Struct({ a: numbered(1) }), { a: 1 }, Struct({ b: numbered(1) }), { b: 1 }],
  "a field with the id of its old name": [Struct({ a: Int }), { a: 1 }, Struct({ b: numbered(0xe40c292c) }), { b: 1 }],
  "a new member": [Schema.Union([A, B]), { _tag: "B" }, Schema.Union([C, B, A]), { _tag: "B" }],
  "a removed member": [Schema.Union([A, B]), { _tag: "B" }, Schema.Union([A, C]), refused],
  "a new check": [Schema.Array(Int), [1, 2], Schema.Array(Int).check(Schema.isMaxLength(1)), refused],
  "a class for a struct": [Struct({ a: Int }), { a: 1 }, Point, new Point({ a: 1 })],
  "a set for an array": [Schema.Array(Int), [2, 1], Schema.ReadonlySet(Int), new Set([2, 1])],
  "a conversion": [Text, "1", Schema.FiniteFromString, 1],
  "a fallback": [
    Int,
    0,
    Int.check(Schema.isGreaterThan(-1)).pipe(Schema.catchDecoding(() => Effect.succeedSome(1))),
    0
  ],
  "a schema for a plain object": [Plain, { a: 1 }, Schema.fromJsonString(Point), new Point({ a: 1 })],
  "a plain object for a schema": [Schema.fromJsonString(Point), new Point({ a: 1 }), Plain, { a: 1 }]
}

describe("both formats", () => {
  for (const [name, [before, state, after, read]] of Object.entries(changes)) {
    it.effect(`${read === refused ? "refuse" : "tolerate"} ${name}`, () =>
      Effect.gen(function*() {
        for (const form of [StateEncoding.whole, StateEncoding.ordered] as const) {
          const exit = yield* StateContent.make(after).read(StateContent.make(before).write(state, form)).pipe(
            Effect.provideService(LostPart, "a part"),
            Effect.exit
          )
          assert.deepStrictEqual(Exit.isSuccess(exit) ? exit.value : refused, read, JSON.stringify(form))
        }
      }))
  }
})

it.each<[AnySchema, AnySchema, unknown]>([
  [Struct({ id: Text }), Struct({ v: Schema.Literal(2), id: Text, cents: Int }), { v: 2, id: "a", cents: 5 }],
  [Struct({}), Schema.NullOr(Schema.suspend(() => Schema.TaggedStruct("A", { n: Int }))), { _tag: "A", n: 1 }],
  [Schema.TaggedStruct("A", {}), Schema.TaggedStruct("A", { v: Schema.Literal(2) }), { _tag: "A", v: 2 }],
  [Schema.Record(Text, Int), Schema.ReadonlyMap(Text, Int), new Map([["a", 1]])],
  [Struct({ a: Schema.optionalKey(Int) }), Schema.Date, new Date(5)],
  [Schema.Unknown, Schema.Date, new Date(5)],
  [Schema.Null, Struct({ _tag: Schema.tagDefaultOmit("A"), n: Int }), { _tag: "A", n: 1 }],
  [Schema.Json, Struct({ tags: Schema.ReadonlySet(Text) }), { tags: new Set(["a"]) }],
  [Schema.TaggedStruct("Some", { value: Int }), Schema.Option(Int), Option.some(1)],
  [Struct({ is: Schema.Literal("a") }), Struct({ is: Schema.Literals(["a", "b"]), n: Int }), { is: "a", n: 1 }],
  [Struct({ id: Text }), Schema.Json, { id: "a", more: 1 }],
  [Struct({ id: Text }), Schema.Unknown, { id: "a", more: 1 }],
  [Schema.Void, Text, "x"],
  [Schema.Void, Schema.Unknown, "x"]
])("union %# keeps a value that its other member would cut", (wide, narrow, state) => {
  assert.deepStrictEqual(observed(copyOf(Schema.Union([wide, narrow]), state)), observed(state))
  assert.deepStrictEqual(observed(copyOf(Schema.Union([narrow, wide]), state)), observed(state))
})

it("a refused entry of a map is named by its position and its side", () => {
  const { decode, encode } = StateContent.make(
    Schema.ReadonlyMap(Int, Struct({ n: Schema.Number.check(Schema.isInt32()) }))
  )
  assert.throws(() => encode(new Map([[0.5, { n: 1 }]]), StateEncoding.ordered), "at [0][0]")
  assert.throws(() => encode(new Map([[1, { n: 2 ** 40 }]]), StateEncoding.ordered), "at [0][1][\"n\"]")
  const triples = StateContent.make(Schema.Unknown).encode([[1, { n: 1 }, 1]], StateEncoding.ordered)
  assert.throws(() => decode(triples), "at [0][2]")
})
