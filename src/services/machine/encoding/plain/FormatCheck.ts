/** Compares `PlainCodec.ts` with the installed Effect, whose format may change in any version. */
import * as DateTime from "effect/DateTime"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as PlainCodec from "./PlainCodec.ts"

type Reference = (schema: Schema.Codec<unknown, unknown>) => {
  readonly encode: (value: unknown) => Uint8Array
  readonly decode: (bytes: Uint8Array) => unknown
}

const schemaWith = (count: Schema.Codec<number>): Schema.Codec<unknown, unknown> =>
  Schema.Union([
    Schema.Struct({ tag: Schema.Literal("a"), count, price: Schema.Number, isOpen: Schema.Boolean }),
    Schema.Struct({ tag: Schema.Literal(1), inner: Schema.optional(Schema.Struct({ text: Schema.String, count })) }),
    Schema.Struct({ tag: Schema.Literal(true), side: Schema.Literals(["left", "right"]) }),
    Schema.Struct({
      tag: Schema.Literal("b"),
      at: Schema.NullOr(Schema.DateTimeUtc),
      due: Schema.NullOr(Schema.Option(Schema.Date)),
      file: Schema.NullOr(Schema.Uint8Array),
      counts: Schema.Record(Schema.String, count)
    }),
    Schema.Array(Schema.String),
    Schema.Number,
    Schema.String,
    Schema.Boolean,
    Schema.Null
  ])

/** Sample values that cover every kind of value, and every way to encode a field. */
const samples: ReadonlyArray<unknown> = [
  { tag: "a", count: -300, price: 0.00000001, isOpen: true },
  { tag: "a", count: 2 ** 48 - 1, price: 0.000000001, isOpen: false },
  { tag: 1, inner: { text: "\uFEFFé😀".repeat(15), count: 0 } },
  { tag: 1, inner: undefined },
  { tag: 1 },
  { tag: true, side: "left", unknown: 1 },
  { tag: "b", at: DateTime.makeUnsafe(2 ** 41 - 1), due: Option.some(new Date(-1)), file: null, counts: {} },
  { tag: "b", at: null, due: Option.none(), file: Uint8Array.of(1), counts: { b: 1, a: -1 } },
  ["a", "a", ""],
  7,
  (2 ** 41 - 1) / 10,
  2 ** 41 / 10,
  2 ** 48,
  "",
  true,
  null
]

/**
 * Arrays with repeated texts. The last two have 64 and 65 different texts, to test both sides of
 * the limit at which Effect stops looking for repeats.
 */
const rowSamples = (): ReadonlyArray<unknown> => [
  [{ text: "a", texts: ["a", "b"] }, { text: "a" }, { text: "b", texts: ["b"] }],
  ...[64, 65].map((period) => [{ text: "", texts: Array.from({ length: 66 }, (_, i) => String(i % period)) }])
]

/** Prints a value for a comparison that also notices classes, key order and `undefined` fields. */
const shown = (value: unknown): string =>
  JSON.stringify(value, (_, one) => {
    if (one === undefined) return "undefined"
    return one instanceof Object && !Array.isArray(one) ? { ...one, class: one.constructor.name } : one
  })

/**
 * Returns true if the plain codec and `reference`, which is Effect's codec, give the same bytes and
 * values for all samples. It tries schemas with and without checks.
 */
export const agreesWith = (reference: Reference): boolean => {
  const agrees = (schema: Schema.Codec<unknown, unknown>, values: ReadonlyArray<unknown>): boolean => {
    const { decode, encode } = reference(schema)
    const plain = PlainCodec.make(schema.ast)
    return plain !== undefined && values.every((value) => {
      const bytes = encode(value)
      return plain.encode(value, 0)?.join() === bytes.join() && shown(plain.decode(bytes, 0)) === shown(decode(bytes))
    })
  }
  try {
    const row = Schema.Struct({ text: Schema.String, texts: Schema.optionalKey(Schema.Array(Schema.String)) })
    class Item extends Schema.TaggedClass<Item>()("Item", {
      counts: Schema.Array(Schema.Int),
      prices: Schema.Array(Schema.Array(Schema.Number)),
      flags: Schema.Array(Schema.Boolean),
      dates: Schema.Array(Schema.Date)
    }) {}
    const prices = [[], [-1], [2, -0.5], [2 ** 41, 0.5]]
    const item = new Item({ counts: [1, -300], prices, flags: [true], dates: [new Date(1)] })
    return agrees(schemaWith(Schema.Number), samples) && agrees(schemaWith(Schema.Int), samples.slice(0, 3))
      && agrees(Schema.Array(row), rowSamples())
      && agrees(Schema.Union([Item, Schema.NonEmptyArray(Item)]), [item, [item, item]])
  } catch {
    return false
  }
}
