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
      due: Schema.NullOr(Schema.Option(Schema.Date))
    }),
    Schema.Array(Schema.String),
    Schema.Number,
    Schema.String,
    Schema.Boolean,
    Schema.Null
  ])

/** These have every kind of value, and every form of a field. */
const samples: ReadonlyArray<unknown> = [
  { tag: "a", count: -300, price: 0.00000001, isOpen: true },
  { tag: "a", count: 2 ** 48 - 1, price: 0.000000001, isOpen: false },
  { tag: 1, inner: { text: "\uFEFFé😀".repeat(15), count: 0 } },
  { tag: 1, inner: undefined },
  { tag: 1 },
  { tag: true, side: "left", unknown: 1 },
  { tag: "b", at: DateTime.makeUnsafe(2 ** 41 - 1), due: Option.some(new Date(-1)) },
  { tag: "b", at: null, due: Option.none() },
  ["a", "a", ""],
  7,
  (2 ** 41 - 1) / 10,
  2 ** 41 / 10,
  "",
  true,
  null
]

/** Shows the order of keys, and tells `undefined` from an absent field. */
const shown = (value: unknown): string => JSON.stringify(value, (_, one) => one === undefined ? "undefined" : one)

/** Returns true if both codecs give the same bytes and values, with and without checks. */
export const agreesWith = (reference: Reference): boolean => {
  try {
    return [Schema.Number, Schema.Int].map(schemaWith).every((schema) => {
      const { decode, encode } = reference(schema)
      const plain = PlainCodec.make(schema.ast)
      return plain !== undefined && samples.every((value) => {
        const bytes = encode(value)
        return plain.encode(value, 0)?.join() === bytes.join() && shown(plain.decode(bytes, 0)) === shown(decode(bytes))
      })
    })
  } catch {
    return false
  }
}
