/** Generates schemas with awkward values, and describes all that a pure function can see. */
import * as BigDecimal from "effect/BigDecimal"
import * as Chunk from "effect/Chunk"
import * as DateTime from "effect/DateTime"
import * as Duration from "effect/Duration"
import * as Exit from "effect/Exit"
import * as Hash from "effect/Hash"
import * as HashMap from "effect/HashMap"
import * as HashSet from "effect/HashSet"
import * as Option from "effect/Option"
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as SchemaTransformation from "effect/SchemaTransformation"
import * as SortedMap from "../../../src/services/SortedMap.ts"
import * as Table from "../../../src/services/Table.ts"

export type AnySchema = Schema.Codec<unknown, unknown>

export interface Generated {
  readonly schema: AnySchema
  readonly value: () => unknown
}

const pick = <A>(items: ReadonlyArray<A>): A => items[Math.floor(Math.random() * items.length)] as A

const shuffled = <A>(items: ReadonlyArray<A>): Array<A> =>
  items.map((item) => ({ item, place: Math.random() })).toSorted((a, b) => a.place - b.place).map(({ item }) => item)

const some = <A>(items: ReadonlyArray<A>): Array<A> => shuffled(items).slice(0, pick([0, 1, 3, 4]))

const oneOf = (schema: AnySchema, ...values: ReadonlyArray<unknown>): Generated => ({
  schema,
  value: () => pick(values)
})

class Colliding extends Schema.Class<Colliding>("Colliding")({ id: Schema.Int }) {
  [Hash.symbol](): number {
    return this.id % 2
  }
}

const colliding = [0, 1, 2, 3, 4, 6].map((id) => new Colliding({ id }))

const texts = ["z", "m", "a", "", "10", "2", "__proto__", "constructor", "\0", "\u00001", "\ud83d", "👍", "\ufeffa"]

const leaves: ReadonlyArray<Generated> = [
  oneOf(Schema.String, ...texts),
  oneOf(Schema.Number, 0, -0, NaN, Infinity, -Infinity, 0.1, 5e-324, 2 ** 53),
  oneOf(Schema.Int, 0, -0, -7),
  oneOf(Schema.BigInt, 0n, -(10n ** 30n)),
  oneOf(Schema.NullishOr(Schema.Boolean), null, undefined, true),
  oneOf(Schema.Literals(["a", 1]), "a", 1),
  oneOf(Schema.Symbol, Symbol.for("a")),
  oneOf(Schema.Uint8Array, Uint8Array.of(), Uint8Array.of(0, 255)),
  oneOf(Schema.Union([Schema.Finite, Schema.Date]), 5, new Date(5)),
  oneOf(Schema.Duration, Duration.millis(1), Duration.nanos(1_000_000n), Duration.infinity),
  oneOf(Schema.BigDecimal, BigDecimal.make(100n, 2), BigDecimal.make(1n, 0)),
  oneOf(Schema.DateTimeUtc, DateTime.makeUnsafe(7)),
  oneOf(Schema.URL, new URL("file:///a")),
  oneOf(Schema.FiniteFromString, 1.5),
  oneOf(Schema.Json, { z: [-0, null], a: "\ud83d" }, { z: 1, a: -0 }, 3),
  oneOf(Schema.Unknown, { z: NaN, m: undefined, a: [-0] }, "a"),
  oneOf(Schema.Record(Schema.Number, Schema.Int), { 2.5: 1, 1.5: 2, 3: 3 }),
  oneOf(Schema.Array(Schema.UndefinedOr(Schema.Date)), Object.assign([], { 1: new Date(1), 3: undefined })),
  oneOf(Schema.fromJsonString(Schema.Struct({ a: Schema.Int, z: Schema.Int })), { z: 1, a: 2 }, { a: 2, z: 1 }),
  { schema: Schema.HashSet(Colliding), value: () => HashSet.fromIterable(some(colliding)) }
]

const pairs = <K>(keys: ReadonlyArray<K>, { value }: Generated): Array<[K, unknown]> =>
  some(keys).map((key) => [key, value()])

const items = ({ value }: Generated): Array<unknown> => some(texts).map(() => value())

const containers: ReadonlyArray<(a: Generated, b: Generated) => Generated> = [
  (a) => ({ schema: Schema.Array(a.schema).check(Schema.isMaxLength(4)), value: () => items(a) }),
  (a) => ({
    schema: Schema.ReadonlySet(Schema.Tuple([Schema.String, a.schema])),
    value: () => new Set(pairs(texts, a))
  }),
  (a) => ({ schema: Schema.Chunk(a.schema), value: () => Chunk.fromIterable(items(a)) }),
  (a) => ({ schema: Schema.ReadonlyMap(Schema.String, a.schema), value: () => new Map(pairs(texts, a)) }),
  (a) => ({ schema: Schema.HashMap(Colliding, a.schema), value: () => HashMap.fromIterable(pairs(colliding, a)) }),
  (a) => ({ schema: SortedMap.schema(Schema.String, a.schema), value: () => SortedMap.fromIterable(pairs(texts, a)) }),
  (a) => ({ schema: Table.schema(Schema.String, a.schema), value: () => Table.fromIterable(pairs(texts, a)) }),
  (a) => ({ schema: Schema.Option(a.schema), value: () => pick([Option.none(), Option.some(a.value())]) }),
  (a) => ({ schema: Schema.suspend(() => a.schema), value: a.value }),
  (a) => ({ schema: Schema.Redacted(a.schema), value: () => Redacted.make(a.value()) }),
  (a) => ({ schema: Schema.Exit(a.schema, Schema.Int, Schema.Int), value: () => Exit.succeed(a.value()) }),
  (a) => ({
    schema: Schema.Record(Schema.String, a.schema),
    value: () => Object.setPrototypeOf(Object.fromEntries(pairs(texts, a)), pick([null, Object.prototype]))
  }),
  (a) => ({
    schema: Schema.StructWithRest(Schema.Struct({ n: a.schema }), [Schema.Record(Schema.String, a.schema)]),
    value: () => Object.fromEntries(shuffled([...pairs(texts, a), ["n", a.value()]]))
  }),
  (a) => ({
    schema: Schema.Struct({ old: a.schema }).pipe(Schema.decodeTo(
      Schema.Struct({ renamed: Schema.toType(a.schema) }),
      SchemaTransformation.transform({
        decode: ({ old }) => ({ renamed: old }),
        encode: ({ renamed }) => ({ old: renamed })
      })
    )),
    value: () => ({ renamed: a.value() })
  }),
  (a) => ({
    schema: Schema.Struct({ z: Schema.OptionFromOptionalKey(a.schema), a: Schema.Int }),
    value: () => Object.fromEntries(shuffled([["z", pick([Option.none(), Option.some(a.value())])], ["a", 1]]))
  }),
  (a, b) => ({
    schema: Schema.Struct({ z: a.schema, m: Schema.optionalKey(b.schema), a: Schema.optional(Schema.Int) }),
    value: () =>
      Object.fromEntries(shuffled([["z", a.value()], ...some([["m", b.value()], ["a", pick([1, undefined])]])]))
  }),
  (a, b) => ({
    schema: Schema.Tuple([a.schema, Schema.optionalKey(b.schema)]),
    value: () => pick([[a.value()], [a.value(), b.value()]])
  }),
  (a, b) => ({
    schema: Schema.Result(a.schema, b.schema),
    value: () => pick<unknown>([Result.succeed(a.value()), Result.fail(b.value())])
  }),
  (a, b) => {
    class Holder extends Schema.TaggedClass<Holder>()("Holder", { part: a.schema }) {}
    return {
      schema: Schema.Union([Schema.Null, Holder, Schema.TaggedStruct("Other", { part: b.schema })]),
      value: () => pick([null, new Holder({ part: a.value() }), { part: b.value(), _tag: "Other" }])
    }
  }
]

export const generate = (depth: number): Generated =>
  depth === 0 ? pick(leaves) : pick(containers)(generate(depth - 1), generate(pick([0, depth - 1])))

/** Turns a value into arrays and primitives, so that a comparison sees order and classes. */
export const observed = (value: unknown): unknown => {
  if (typeof value !== "object" || value === null) return value
  if (value instanceof Date || value instanceof URL) return [value.constructor.name, value.toJSON()]
  if (DateTime.isDateTime(value)) return [value._tag, DateTime.toEpochMillis(value)]
  if (BigDecimal.isBigDecimal(value)) return ["BigDecimal", value.value, value.scale]
  if (Redacted.isRedacted(value)) return ["Redacted", observed(Redacted.value(value))]
  const isCollection = value instanceof Map || value instanceof Set || HashMap.isHashMap(value) ||
    HashSet.isHashSet(value) || Chunk.isChunk(value) || SortedMap.isSortedMap(value) || Table.isTable(value)
  const parts = isCollection
    ? Array.from(value as Iterable<unknown>, observed)
    : Object.entries(value).map(([key, part]) => [key, observed(part)])
  return [Object.getPrototypeOf(value)?.constructor.name, parts]
}
