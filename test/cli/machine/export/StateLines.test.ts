import { assert, it } from "@effect/vitest"
import * as BigDecimal from "effect/BigDecimal"
import * as DateTime from "effect/DateTime"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as SchemaBinary from "effect/encoding/SchemaBinary"
import * as HashMap from "effect/HashMap"
import * as HashSet from "effect/HashSet"
import * as Option from "effect/Option"
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import * as StateLines from "../../../../src/cli/machine/export/StateLines.ts"
import { describeState } from "../../../../src/services/machine/encoding/SchemaLayout.ts"
import { latestEncodings } from "../../../../src/services/machine/state/LevelRules.ts"
import * as StateContent from "../../../../src/services/machine/state/StateContent.ts"
import { chainOf } from "../../../../src/services/machine/typed/Definition.ts"
import { reducerOf } from "../../../../src/services/named-machines/PlainMachine.ts"
import { Incoming } from "../../../../src/services/snapshot-content/ContentFrames.ts"
import * as SortedMap from "../../../../src/services/SortedMap.ts"
import * as Table from "../../../../src/services/Table.ts"

/** Returns the parsed lines, and the size of the largest group that was emitted at once. */
const exported = Effect.fnUntraced(function*<S>(schema: Schema.Codec<S, unknown>, state: S, withSecrets = true) {
  const content = StateContent.make(schema).write(state, latestEncodings.snapshot)
  const incoming = new Incoming(yield* Stream.toPull(content))
  yield* incoming.take(StateContent.markBytes)
  const groups = yield* Stream.runCollect(Stream.chunks(StateLines.read(incoming, describeState(schema), withSecrets)))
  const lines: ReadonlyArray<unknown> = groups.flat().map((line) => JSON.parse(line))
  return { lines, largest: Math.max(...groups.map(({ length }) => length)) }
})

const assertLines = <S>(schema: Schema.Codec<S, unknown>, state: S, expected: ReadonlyArray<object>) =>
  Effect.map(exported(schema, state), ({ lines }) => assert.deepStrictEqual(lines, expected))

it.effect("each row of a collection has a line, and so has each other field", () =>
  assertLines(
    Schema.Struct({
      next: Schema.Int,
      shop: Schema.Struct({ stock: Schema.HashMap(Schema.String, Schema.Int), tags: Schema.HashSet(Schema.String) }),
      byDay: SortedMap.schema(Schema.Int, Schema.Array(Schema.Int)),
      names: Schema.Record(Schema.String, Schema.String),
      none: Schema.Array(Schema.Int),
      place: Schema.Tuple([Schema.Int, Schema.Int]),
      absent: Schema.optional(Schema.Int)
    }),
    {
      next: 3,
      shop: { stock: HashMap.make(["tea", 2]), tags: HashSet.make("new") },
      byDay: SortedMap.fromIterable([[7, [1, 2]]]),
      names: { "\0a": "Ada" },
      none: [],
      place: [1, 2],
      absent: undefined
    },
    [
      { path: "next", value: 3 },
      { path: "shop.stock", key: "tea", value: 2 },
      { path: "shop.tags", key: 0, value: "new" },
      { path: "byDay", key: 7, value: [1, 2] },
      { path: "names", key: "\0a", value: "Ada" },
      { path: "place", value: [1, 2] }
    ]
  ))

class Owner extends Schema.Class<Owner>("Owner")({ name: Schema.String }) {}

const Row = Schema.Struct({
  big: Schema.BigInt,
  odd: Schema.Number,
  bytes: Schema.Uint8Array,
  date: Schema.Date,
  utc: Schema.DateTimeUtc,
  zoned: Schema.DateTimeZoned,
  price: Schema.BigDecimal,
  text: Schema.BigDecimalFromString,
  waits: Schema.Array(Schema.Duration),
  options: Schema.Array(Schema.Option(Schema.BigInt)),
  results: Schema.Array(Schema.Result(Schema.Int, Schema.String)),
  secret: Schema.Redacted(Schema.String),
  inner: Schema.HashMap(Schema.String, Schema.Date),
  owner: Owner,
  filled: Schema.Int.pipe(Schema.withDecodingDefault(Effect.succeed(0)))
})

const row: typeof Row.Type = {
  big: 2n ** 70n,
  odd: -Infinity,
  bytes: Uint8Array.of(1, 2, 255),
  date: new Date(1e12),
  utc: DateTime.makeUnsafe(1e12),
  zoned: DateTime.makeZonedUnsafe(1e12, { timeZone: "Europe/Berlin" }),
  price: BigDecimal.make(1250n, 2),
  text: BigDecimal.make(1250n, 2),
  waits: [Duration.seconds(1), Duration.nanos(5n), Duration.infinity],
  options: [Option.none(), Option.some(1n)],
  results: [Result.succeed(1), Result.fail("no")],
  secret: Redacted.make("hunter2"),
  inner: HashMap.make(["a", new Date(0)]),
  owner: new Owner({ name: "Ada" }),
  filled: 0
}

it.effect.each([1, 100])("values that JSON lacks have the form of Effect's JSON codec, in %i rows", (count) => {
  const value = Schema.encodeSync(Schema.toCodecJson(Row))(row)
  const keys = Array.from({ length: count }, (_, key) => key)
  const state = Table.fromIterable(keys.map((key) => [key, row] as const))
  return assertLines(Table.schema(Schema.Int, Row), state, keys.map((key) => ({ path: "", key, value })))
})

it.effect("fields that are stored under ids get their names, also in unions", () => {
  const first = Schema.Int.pipe(SchemaBinary.fieldId(1))
  const Payment = Schema.Union([
    Schema.TaggedStruct("Cash", { cents: first }),
    Schema.TaggedStruct("Card", { id: first })
  ])
  const payments: ReadonlyArray<typeof Payment.Type> = [{ _tag: "Cash", cents: 1 }, { _tag: "Card", id: 2 }]
  return assertLines(
    Schema.Struct({ payments: Schema.Array(Schema.Option(Payment)).pipe(SchemaBinary.fieldId(1)) }),
    { payments: payments.map(Option.some) },
    payments.map((one, key) => ({ path: "payments", key, value: { _tag: "Some", value: one } }))
  )
})

it.effect("a field under an id is refused if the members of its union could give it two names", () =>
  Effect.gen(function*() {
    const cents = Schema.Int.pipe(SchemaBinary.fieldId(1))
    const card = Schema.Tuple([Schema.Literal("card"), Schema.Struct({ id: cents })])
    const cash = Schema.Tuple([Schema.Literal("cash"), Schema.Struct({ cents })])
    const tip = Schema.Tuple([Schema.Literal("tip"), Schema.Struct({ cents })])
    const misnamed = exported(Schema.Option(Schema.Union([cash, card])), Option.some(["card", { id: 7 }] as const))
    assert.strictEqual((yield* Effect.flip(misnamed))._tag, "UnknownNames")
    const value = ["tip", { cents: 1 }] as const
    yield* assertLines(Schema.Union([cash, tip]), value, [{ path: "", value }])
  }))

it.effect("values that the schema refuses, doesn't declare or doesn't type are exported too", () =>
  assertLines(
    Schema.Array(Schema.Struct({ cents: Schema.Int, note: Schema.Unknown })),
    [{ cents: Option.some(1.5), note: new Map([[1n, new Date(0)]]), extra: 5n } as never],
    [{
      path: "",
      key: 0,
      value: { cents: { _tag: "Some", value: 1.5 }, note: [["1", "1970-01-01T00:00:00.000Z"]], extra: "5" }
    }]
  ))

const secret = Redacted.make("hunter2")

it.effect.each<readonly [string, Schema.Codec<unknown, unknown>, unknown]>([
  ["declared", Schema.Redacted(Schema.String), secret],
  ["decoded from its value", Schema.Option(Schema.RedactedFromValue(Schema.String)), Option.some(secret)],
  ["in a class", Schema.Class<object>("User")({ secret: Schema.Redacted(Schema.String) }) as never, { secret }],
  ["untyped", Schema.Unknown, { deep: [secret] }],
  ["untyped, with a label", Schema.Unknown, Redacted.make("hunter2", { label: "pin" })],
  ["undeclared", Schema.Struct({ id: Schema.Int }), { id: 1, secret }],
  ["in the place of a text", Schema.String, secret]
])("a Redacted is exported only on request: %s", ([, schema, value]) =>
  Effect.gen(function*() {
    const State = Table.schema(Schema.Int, schema)
    const state = Table.fromIterable([[1, value]])
    assert.include(JSON.stringify(yield* exported(State, state)), "hunter2")
    assert.strictEqual((yield* Effect.flip(exported(State, state, false)))._tag, "HasSecrets")
  }))

const numbers = Array.from({ length: 20_000 }, (_, i) => i)
const long = "x".repeat(20)

it.effect("a large state is written in order while it is read", () =>
  Effect.gen(function*() {
    const blob = new Uint8Array(200_000).fill(7)
    const { largest, lines } = yield* exported(
      Schema.Struct({
        rows: Schema.optional(Table.schema(Schema.Int, Schema.String)),
        blobs: Schema.Array(Schema.Uint8Array),
        names: Schema.Record(Schema.String, Schema.Int),
        list: Schema.Array(Schema.String),
        last: Schema.Int
      }),
      {
        rows: Table.fromIterable(numbers.map((i) => [i, long] as const)),
        blobs: [blob, blob],
        names: Object.fromEntries(numbers.map((i) => [long + i, i])),
        list: numbers.map((i) => long + i),
        last: 1
      }
    )
    assert.deepStrictEqual(lines, [
      ...numbers.map((key) => ({ path: "rows", key, value: long })),
      ...[0, 1].map((key) => ({ path: "blobs", key, value: Buffer.from(blob).toString("base64") })),
      ...numbers.map((i) => ({ path: "names", key: long + i, value: i })),
      ...numbers.map((key) => ({ path: "list", key, value: long + key })),
      { path: "last", value: 1 }
    ])
    assert.isBelow(largest, numbers.length / 2)
  }))

it.effect("a plain machine has a line for each entry of its state's objects and arrays", () =>
  Effect.gen(function*() {
    const state = { next: 1, none: {}, open: Object.fromEntries(numbers.map((i) => [long + i, { i }])), list: [null] }
    const [{ schemas }] = chainOf(reducerOf({ initial: {}, apply: () => null }))
    const { largest, lines } = yield* exported(schemas.state, state)
    assert.deepStrictEqual(lines, [
      { path: "next", value: 1 },
      { path: "none", value: {} },
      ...numbers.map((i) => ({ path: "open", key: long + i, value: { i } })),
      { path: "list", key: 0, value: null }
    ])
    assert.isBelow(largest, numbers.length / 2)
  }))
