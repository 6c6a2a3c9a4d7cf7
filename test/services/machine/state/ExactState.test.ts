import { assert, describe, it } from "@effect/vitest"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as SchemaTransformation from "effect/SchemaTransformation"
import { Buffer } from "node:buffer"
import * as StateEncoding from "../../../../src/services/machine/encoding/StateEncoding.ts"
import { beforePreciseValues } from "../../../../src/services/machine/legacy/EarlierEncodings.ts"
import * as StateContent from "../../../../src/services/machine/state/StateContent.ts"
import { type AnySchema, generate, observed } from "../generatedStates.ts"

const { Int, String: Text, Struct } = Schema

const textOf = (schema: AnySchema, state: unknown, form: StateEncoding.Encoding): string =>
  Buffer.from(StateContent.make(schema).encode(state, form)).toString("latin1")

const copyOf = (schema: AnySchema, state: unknown, reading = schema): unknown =>
  StateContent.make(reading).decode(StateContent.make(schema).encode(state, beforePreciseValues.comparison))

const assertKept = (schema: AnySchema, state: unknown): void => {
  const copy = copyOf(schema, state)
  assert.deepStrictEqual(observed(copy), observed(state))
  for (const form of [beforePreciseValues.comparison, StateEncoding.sorted] as const) {
    assert.strictEqual(textOf(schema, copy, form), textOf(schema, state, form))
  }
}

class Account extends Schema.Class<Account>("Account")({ cents: Int }) {}
class Savings extends Account.extend<Savings>("Savings")({ rate: Int }) {}

const unchecked = { disableChecks: true }

const positive = (n: number): number => n > 0 ? n : assert.fail("not positive")

const converted = (decode: (n: number) => number, encode: (n: number) => number): AnySchema =>
  Int.pipe(Schema.decodeTo(Int, SchemaTransformation.transform({ decode, encode })))

const unfit: ReadonlyArray<[string, AnySchema, unknown]> = [
  ["a fraction", Int, 4.5],
  ["NaN", Schema.Finite, NaN],
  ["a number out of range", Int.check(Schema.isGreaterThan(0)).pipe(Schema.brand("Count")), -0],
  ["a broken pattern", Text.check(Schema.isPattern(/^a/)), "\ud83d"],
  ["a check that throws", Int.check(Schema.makeFilter((n) => positive(n) > 0)), -1],
  ["a long array", Schema.Array(Schema.Date).check(Schema.isMaxLength(0)), [new Date(1), new Date(NaN)]],
  ["a refused key", Schema.Record(Schema.NonEmptyString, Int), { "": 1, a: 2 }],
  ["a refused key in a union", Schema.NullOr(Schema.Record(Int, Int)), { 4.5: 1 }],
  ["a hole", Schema.Array(Int), Object.assign([], { 2: 1 })],
  ["undefined", Int, undefined],
  ["another type", Text, new Map([[1n, Option.some(new Set([1]))]])],
  ["a missing field", Struct({ a: Int, b: Schema.RegExp }), { z: 1, b: /b/ }],
  ["an unknown member", Schema.Union([Schema.TaggedStruct("A", {}), Schema.Null]), { _tag: "B", n: 1 }],
  ["a refused encoding", converted(Number, positive), -1],
  ["a refused decoding", converted(positive, Number), -1],
  ["an object for a class", Account, { cents: 1 }],
  ["a broken instance", Schema.Tuple([Savings, Account]), [new Savings({ cents: 0.5, rate: 1 }, unchecked)]]
]

describe("the exact form", () => {
  it.each(unfit)("keeps %s", (_, schema, state) => {
    assertKept(schema, state)
    assert.match(textOf(schema, state, beforePreciseValues.comparison), /^.tree 2/)
  })

  it("keeps a map in the place of a record", () => assertKept(Schema.Record(Text, Int), new Map([["a", 1]])))

  it("has the ordered bytes for a generated valid state", () => {
    for (let i = 0; i < 100; i++) {
      const { schema, value } = generate(i % 4)
      const state = value()
      assert.strictEqual(
        textOf(schema, state, beforePreciseValues.comparison),
        textOf(schema, state, StateEncoding.ordered)
      )
    }
  })

  it("keeps a generated state beside an unfit part, and within one", () => {
    for (let i = 0; i < 4; i++) {
      for (const [, broken, part] of unfit) {
        const { schema, value } = generate(i % 4)
        const both = Struct({ valid: schema, broken: Schema.ReadonlyMap(Text, broken) })
        const state = { broken: new Map([["a", part]]), valid: value() }
        assertKept(both, state)
        assertKept(Schema.NullOr(both), state)
      }
    }
  })

  it("refuses what no snapshot can hold", () => {
    const cycle: Array<unknown> = []
    cycle.push(cycle)
    assert.throws(() => copyOf(Int, [Math.round]), "a function")
    assert.throws(() => copyOf(Int, Symbol("a")), "Symbol.for")
    assert.throws(() => copyOf(Int, new WeakMap()), "class WeakMap")
    assert.throws(() => copyOf(Int, cycle), "contains itself")
  })

  it("is read by another schema, unless that would have to convert the unfit part", () => {
    const readBy = (schema: AnySchema) => copyOf(Struct({ n: Int }), { n: 4.5 }, schema)
    assert.deepStrictEqual(readBy(Struct({ n: Int, more: Schema.optionalKey(Text) })), { n: 4.5 })
    assert.deepStrictEqual(readBy(Struct({ n: Schema.Finite })), { n: 4.5 })
    for (const n of [Text, Schema.FiniteFromString]) assert.throws(() => readBy(Struct({ n })), "schema has changed")
  })

  it("never lets an unfit part skip a new conversion of the same stored form", () => {
    const old = Struct({ cents: Int })
    const renamed = (name: string) => Struct({ [name]: Int }).pipe(Schema.encodeKeys({ [name]: "cents" }))
    const doubled = Int.pipe(
      Schema.decodeTo(Schema.Number, SchemaTransformation.transform({ decode: (n) => n * 2, encode: (n) => n / 2 }))
    )
    const changes: ReadonlyArray<[AnySchema, unknown, AnySchema]> = [
      [Int, 4.5, doubled],
      [old, { cents: 4.5 }, Account],
      [old, { cents: 4.5 }, renamed("total")],
      [renamed("sum"), { sum: 4.5 }, renamed("total")]
    ]
    for (const [before, state, after] of changes) {
      assert.throws(() => copyOf(Schema.NullOr(before), state, Schema.NullOr(after)), "schema has changed")
    }
  })

  it("has sorted bytes that tell unfit numbers apart, also in a class", () => {
    const sorted = (cents: number) => textOf(Account, new Account({ cents }, unchecked), StateEncoding.sorted)
    assert.notStrictEqual(sorted(0.5), sorted(1.5))
  })
})
