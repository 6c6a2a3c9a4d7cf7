/**
 * Compares the plain codec with Effect's over seeded schemas, values and damaged bytes. It needs no
 * test runner, because `npm run fuzz` uses it, and `installed.test.ts` runs it with other
 * versions of Effect.
 */
import * as DateTime from "effect/DateTime"
import * as SchemaBinary from "effect/encoding/SchemaBinary"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as SchemaAST from "effect/SchemaAST"
import * as assert from "node:assert/strict"
import { inspect } from "node:util"
import { agreesWith } from "../../../../../src/services/machine/encoding/plain/FormatCheck.ts"
import { declined } from "../../../../../src/services/machine/encoding/plain/Parts.ts"
import * as PlainCodec from "../../../../../src/services/machine/encoding/plain/PlainCodec.ts"
import { effectCodec } from "../../../../../src/services/machine/encoding/ValueCodec.ts"

type Any = Schema.Codec<unknown, unknown>

interface Case {
  readonly schema: Any
  readonly value: () => unknown
}

let state = 0

const below = (limit: number): number => {
  state = Math.imul(state, 1_664_525) + 1_013_904_223 >>> 0
  return Math.floor(state / 2 ** 32 * limit)
}

const pick = <A>(all: ReadonlyArray<A>): A => all[below(all.length)] as A

const integer = (): number => pick([1, -1]) * (2 ** below(55) - below(3))
const number = (): number => pick([integer(), integer() / 10 ** below(11), below(1000) / 100])
const text = (): string =>
  pick(["", "", "\uFEFF", "é", "😀", "\0", "\uFFFD"]) +
  "x".repeat(pick([0, 1, 3, 8, 60, 120, 2700, 16_375]) + below(10))

/** Names that would break generated code unless they stay text, and that objects order apart. */
const oddNames = ["__proto__", "toString", "\"]; throw 1 //", "'`${a}\\", "\u2028\n", "*/", "10", "-1", "at"]

const name = (): string => pick(below(8) === 0 ? oddNames : ["a", "value", "id", "größe", "7", "", "z"])

const strays = [
  undefined,
  null,
  true,
  0,
  -0,
  1.5,
  NaN,
  Infinity,
  1n,
  "a",
  "\uD83D",
  {},
  [],
  new Date(0),
  Option.none(),
  new Uint8Array(1)
]

const valueOf = ({ value }: Case): unknown => below(25) === 0 ? pick(strays) : value()

const literals = (...all: ReadonlyArray<string | number | boolean>): Case => ({
  schema: Schema.Literals(all),
  value: () => pick(all)
})

const leaves: ReadonlyArray<Case> = [
  { schema: Schema.Int, value: integer },
  { schema: Schema.Number, value: number },
  { schema: Schema.Finite, value: number },
  { schema: Schema.Number.check(Schema.isInt32(), Schema.isGreaterThan(3)), value: integer },
  { schema: Schema.String, value: text },
  { schema: Schema.String.check(Schema.isMaxLength(70)).pipe(Schema.brand("Short")), value: text },
  { schema: Schema.Boolean, value: () => below(2) === 0 },
  { schema: Schema.Null, value: () => null },
  { schema: Schema.Undefined, value: () => undefined },
  { schema: Schema.Void, value: () => undefined },
  { schema: Schema.Literal("only"), value: () => "only" },
  { schema: Schema.Date, value: () => new Date(integer()) },
  { schema: Schema.DateTimeUtc, value: () => DateTime.makeUnsafe(integer() % 8e15) },
  { schema: Schema.Array(Schema.String), value: () => Array.from({ length: below(3) }, text) },
  {
    schema: Schema.Array(Schema.NonEmptyString).check(Schema.isMaxLength(1)),
    value: () => ["a", text()].slice(below(3))
  },
  { schema: Schema.String, value: () => String(below(pick([3, 3000]))) },
  { schema: Schema.Uint8Array, value: () => new Uint8Array(pick([0, 3, 200])).fill(below(256)) },
  literals(...oddNames),
  literals(true),
  literals("one"),
  literals("a", "é"),
  literals(1, 2.5),
  literals("a", 3, false)
]

class Point extends Schema.Class<Point>("Point")({ x: Schema.Finite }) {}

const rareLeaves: ReadonlyArray<Case> = [
  { schema: Point, value: () => new Point({ x: 1 }) },
  { schema: Point.check(Schema.makeFilter(({ x }) => x > 0)), value: () => new Point({ x: below(2) }) },
  { schema: Schema.toType(Point), value: () => new Point({ x: 1 }) },
  { schema: Point.pipe(Schema.encodeKeys({ x: "y" })), value: () => new Point({ x: 1 }) },
  { schema: Schema.BigInt, value: () => 1n },
  { schema: Schema.Unknown, value: text },
  { schema: Schema.suspend(() => Schema.Int), value: integer },
  { schema: Schema.tagDefaultOmit("A"), value: () => "A" },
  { schema: Schema.Literal("B").transform("A"), value: () => "A" },
  { schema: Schema.FiniteFromString, value: number },
  { schema: Schema.Number.pipe(SchemaBinary.fieldId(3)), value: number },
  { schema: Schema.Int.pipe(SchemaBinary.fieldId(4)), value: integer },
  { schema: Schema.Array(Schema.Int), value: () => [1] },
  { schema: Schema.NonEmptyArray(Schema.String), value: () => ["a"] },
  { schema: Schema.Struct({}), value: () => ({}) },
  { schema: Schema.Struct({ n: Schema.Int }).check(Schema.makeFilter(() => false)), value: () => ({ n: 1 }) },
  { schema: Schema.Record(Schema.NonEmptyString, Schema.Int), value: () => ({ "": 1, n: 1 }) },
  {
    schema: Schema.StructWithRest(Schema.Struct({ a: Schema.Int }), [Schema.Record(Schema.String, Schema.Int)]),
    value: () => ({ a: 1, n: 1 })
  },
  literals(0, 1)
]

/** The arguments of the constructors that have run. */
const constructed: Array<string> = []

const asClass = (fields: Schema.Struct<Record<string, Any>>, value: () => object): Case => {
  const Base = Schema.Class<object>(`Class${below(1e6)}`)(fields) as unknown as new(...all: Array<unknown>) => object
  class Counted extends Base {
    constructor(...all: Array<unknown>) {
      super(...all)
      constructed.push(shown(all[0]))
    }
  }
  return {
    schema: Counted as unknown as Any,
    value: () => below(20) === 0 ? value() : Object.setPrototypeOf(value(), Counted.prototype)
  }
}

const struct = (depth: number, tag?: string | number | boolean): Case => {
  const fields = Array.from({ length: below(4) + (tag === undefined ? 1 : 0) }, () => {
    const one = generate(depth - 1)
    const schema = pick<Any>([one.schema, one.schema, Schema.optional(one.schema), Schema.optionalKey(one.schema)])
    return { name: name(), schema, value: one.value, missingEvery: schema === one.schema ? 40 : 3 }
  })
  if (tag !== undefined) {
    fields.splice(below(3), 0, { name: "_tag", schema: Schema.Literal(tag), value: () => tag, missingEvery: 40 })
  }
  const whole = Schema.Struct(Object.fromEntries(fields.map(({ name, schema }) => [name, schema])))
  const value = (): object => {
    const present = fields.filter(({ missingEvery }) => below(missingEvery) > 0)
    const own = Object.fromEntries(present.map((field) => [field.name, valueOf(field)]))
    return below(10) > 0 ? own : pick([{ extra: 1, ...own }, Object.create(own), Object.assign(new Date(0), own)])
  }
  if (below(15) === 0) return { schema: whole.check(Schema.makeFilter((one) => "a" in one)), value }
  return below(5) === 0 ? asClass(whole, value) : { schema: whole, value }
}

const array = (item: Case): Case => {
  const schema = Schema.Array(item.schema)
  const checked = schema.check(pick([Schema.isMaxLength(2), Schema.isUnique()]))
  return {
    schema: pick<Any>([schema, schema, checked, Schema.NonEmptyArray(item.schema)]),
    value: () => {
      const items = [valueOf(item), item.value()]
      return Array.from({ length: below(5) }, () => pick(items))
    }
  }
}

const option = (inner: Case): Case => ({
  schema: Schema.Option(inner.schema),
  value: () => below(3) === 0 ? Option.none() : Option.some(valueOf(inner))
})

const record = (inner: Case): Case => ({
  schema: Schema.Record(Schema.String, inner.schema),
  value: () =>
    Object.fromEntries(Array.from({ length: below(4) }, () => [pick([name(), name(), text()]), valueOf(inner)]))
})

const generate = (depth: number): Case => {
  if (below(15) === 0) {
    const inner = generate(depth)
    return SchemaAST.isOptional(Schema.toEncoded(inner.schema).ast) ? inner : record(inner)
  }
  if (below(15) === 0) return option(generate(depth))
  if (below(6) === 0) {
    return array(depth > 0 && below(2) === 0 ? struct(depth, pick([undefined, "A"])) : generate(depth))
  }
  const kind = depth === 0 ? 0 : below(4)
  if (kind === 0) return pick(below(15) === 0 ? rareLeaves : leaves)
  if (kind === 1) return struct(depth)
  const tags = kind === 2 ? [] : ["A", "ü\"\u2028", -2, true, false].filter(() => below(2) === 0)
  const others = Array.from({ length: below(2) + (tags.length === 0 ? 1 : 0) }, () => generate(depth - 1))
  const members = [...others, ...tags.map((tag) => struct(depth, tag))]
  return { schema: Schema.Union(members.map(({ schema }) => schema)), value: () => pick(members).value() }
}

const damaged = (bytes: Uint8Array): Uint8Array => {
  const all = [...bytes.subarray(0, 300)]
  const at = below(all.length)
  const byte = pick([below(12), below(256), 0x80, (all[at] ?? 0) ^ 1 << below(8)])
  all.splice(at, pick([0, 1, 1, 1, 6]), ...pick([[], [byte], [byte], [byte]]))
  if (all.length <= 128 && below(8) > 0) all[0] = all.length - 1
  return Uint8Array.from(all)
}

const attempt = <A>(run: () => A): A | Error => {
  try {
    return run()
  } catch (cause) {
    return new Error("Effect refuses it", { cause })
  }
}

/** Shows the order of keys too. */
const shown = (value: unknown): string => inspect(value, { depth: null, customInspect: false })

/** Returns the bytes with three others before and after them. A codec must not see those. */
const surrounded = (bytes: Uint8Array): Buffer => {
  const all = Buffer.alloc(bytes.length + 6, pick([0, 1, 0x20, 0x80]))
  all.set(bytes, 3)
  return all
}

export type Kind = "encoded" | "decoded" | "damaged"

/** Compares for one schema, and throws at the first difference. Reports each case that it tried. */
export const compareSeed = (seed: number, report: (kind: Kind, isTaken: boolean) => void): void => {
  state = Math.imul(seed, 0x9e37_79b1)
  const one = generate(1 + seed % 3)
  const general = attempt(() => effectCodec(one.schema))
  if (general instanceof Error) return
  const plain = PlainCodec.make(one.schema.ast)
  if (plain === undefined) return
  const decodes = (bytes: Uint8Array): boolean => {
    constructed.length = 0
    const all = surrounded(bytes)
    const value = plain.readAt(all, 3, 3 + bytes.length)
    // This would change a value that has a view on the bytes.
    all.fill(7)
    const calls = constructed.splice(0)
    if (value === declined) {
      assert.deepEqual([seed, calls], [seed, []])
      return false
    }
    const expected = attempt(() => general.decode(bytes))
    assert.deepEqual([seed, shown(value), value, calls], [seed, shown(expected), expected, constructed])
    return true
  }
  const encodes = (value: unknown, expected: Uint8Array | Error): boolean => {
    const bytes = plain.encode(value, 0)
    if (bytes === undefined) return false
    assert.deepEqual({ seed, value, bytes }, { seed, value, bytes: expected })
    const all = surrounded(bytes)
    const target = Buffer.from(all).fill(0xff, 3, 3 + bytes.length)
    assert.deepEqual([seed, plain.writeAt(target, 3, value), target], [seed, 3 + bytes.length, all])
    const ends = [0, 1, 1 + below(bytes.length)].map((lack) => plain.writeAt(all.subarray(3, -3 - lack), 0, value))
    assert.deepEqual([seed, ends], [seed, [bytes.length, -1, -1]])
    return true
  }
  for (let i = 0; i < 12; i++) {
    const value = valueOf(one)
    const expected: Uint8Array | Error = attempt((): Uint8Array => general.encode(value))
    report("encoded", encodes(value, expected))
    if (expected instanceof Error) continue
    report("decoded", decodes(expected))
    for (let j = 0; j < 10; j++) report("damaged", decodes(damaged(expected)))
  }
}

/** Throws at the first difference. Returns the numbers of cases that the plain codec took. */
export const compare = (seeds: number): Record<Kind, number> => {
  const counts = { encoded: 0, decoded: 0, damaged: 0 }
  for (let seed = 1; seed <= seeds; seed++) compareSeed(seed, (kind, isTaken) => counts[kind] += Number(isTaken))
  return counts
}

if (import.meta.main) {
  const counts = compare(Number(process.argv[2]))
  process.stdout.write(`${JSON.stringify({ agrees: agreesWith(effectCodec), ...counts })}\n`)
}
