import { assert, describe, it } from "@effect/vitest"
import * as BigDecimal from "effect/BigDecimal"
import * as Chunk from "effect/Chunk"
import * as DateTime from "effect/DateTime"
import * as Effect from "effect/Effect"
import { memoize } from "effect/Function"
import * as HashMap from "effect/HashMap"
import * as HashSet from "effect/HashSet"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as SchemaTransformation from "effect/SchemaTransformation"
import * as Reply from "../../../../src/services/machine/encoding/Reply.ts"
import { Freezer } from "../../../../src/services/machine/guards/FrozenState.ts"
import { begin } from "../../../../src/services/machine/state/Conversion.ts"
import { isExact } from "../../../../src/services/machine/state/Copies.ts"
import { latestEncodings } from "../../../../src/services/machine/state/LevelRules.ts"
import * as StateContent from "../../../../src/services/machine/state/StateContent.ts"
import * as SlicedWork from "../../../../src/services/scheduling/SlicedWork.ts"
import * as SortedMap from "../../../../src/services/SortedMap.ts"
import * as Table from "../../../../src/services/Table.ts"
import { generate } from "../generatedStates.ts"
import { constructed, exact, lossy, schemaOf } from "./builtInSchemas.ts"
import { valuesOf } from "./builtInValues.ts"

const { next, old } = latestEncodings.conversion

class Account extends Schema.Class<Account>("Account")({ name: Schema.String, tags: Schema.Array(Schema.String) }) {}

/** A transformation that modifies its input. */
const Overwritten = Schema.Array(Schema.Int).pipe(Schema.decodeTo(
  Schema.Array(Schema.Int),
  SchemaTransformation.transform<ReadonlyArray<number>, ReadonlyArray<number>>({
    decode: (all) => (all as Array<number>).fill(0, 1),
    encode: (all) => all
  })
))

const Row = Schema.Struct({ cents: Schema.Int, memo: Schema.optional(Schema.String) })
const Filled = Schema.Struct({ fee: Schema.Int.pipe(Schema.withDecodingDefaultKey(Effect.succeed(7))) })
const JsonText = Schema.Unknown.annotate(StateContent.asJsonText)

/** Pairs of a schema and a value, which may not fit it. */
const rows: ReadonlyArray<readonly [Schema.Top, () => unknown]> = [
  [Row, () => ({ memo: "a", cents: -0 })],
  [Row, () => ({ cents: 1, memo: undefined })],
  [Row, () => ({ cents: 1, undeclared: [new Date(5)] })],
  [Row, () => ({ cents: 0.5 })],
  [Row, () => Object.assign(Object.create(null), { cents: 1 })],
  [Filled, () => ({})],
  [Account, () => new Account({ name: "ann", tags: ["a"] })],
  [Overwritten, () => [1, 2]],
  [Schema.Option(Schema.DateTimeUtc), () => Option.some(DateTime.makeUnsafe(5))],
  [Schema.BigDecimalFromString, () => BigDecimal.make(100n, 2)],
  [Schema.Uint8Array, () => Buffer.from("abc")],
  [Schema.Unknown, () => ({ at: new Date(1), list: [undefined, NaN], url: new URL("http://a/") })],
  [Schema.Array(Schema.UndefinedOr(Schema.Int)), () => Object.assign([], { 1: 1 })],
  [Schema.Union([Filled, Schema.BigInt]), () => ({ fee: 1 })]
]

const numbered = (value: () => unknown): Array<[number, unknown]> => Array.from({ length: 20 }, (_, i) => [i, value()])
const listed = (value: () => unknown): Array<unknown> => Array.from({ length: 20 }, value)

const holders: Record<string, (row: Schema.Top, value: () => unknown) => readonly [Schema.Top, unknown]> = {
  Table: (row, value) => [Table.schema(Schema.Int, row), Table.fromIterable(numbered(value))],
  SortedMap: (row, value) => [SortedMap.schema(Schema.Int, row), SortedMap.fromIterable(numbered(value))],
  HashMap: (row, value) => [Schema.HashMap(Schema.Int, row), HashMap.fromIterable(numbered(value))],
  Map: (row, value) => [Schema.ReadonlyMap(Schema.Int, row), new Map(numbered(value))],
  Record: (row, value) => [Schema.Record(Schema.String, row), Object.fromEntries(numbered(value))],
  Array: (row, value) => [Schema.Array(row), listed(value)],
  Chunk: (row, value) => [Schema.optional(Schema.Chunk(row)), Chunk.fromIterable(listed(value))],
  "checked map": (row, value) => [
    Table.schema(Schema.Int, row).check(Schema.makeFilter((all) => Table.size(all) === 20)),
    Table.fromIterable(numbered(value))
  ]
}

const contentOf = memoize((schema: Schema.Top) => StateContent.make(schema as Schema.Codec<unknown, unknown>))

const outcomeOf = (work: Effect.Effect<unknown>) =>
  Effect.catchDefect(work, (cause) => Effect.succeed(Reply.describe(cause)))

const assertAsRestored = Effect.fnUntraced(function*(schema: Schema.Top, state: unknown, title: string) {
  const { copy, read, write } = contentOf(schema)
  SlicedWork.finish(Freezer.whole(state))
  for (
    const [encoding, kind] of [[old, "Private"], [next, "Shared"], [{ ...next, keepsExtras: true }, "Shared"]] as const
  ) {
    const restored = yield* outcomeOf(read(write(state, encoding)))
    const copied = yield* outcomeOf(copy(state, encoding, kind))
    if (typeof restored === "string") assert.isTrue(typeof copied === "string" && restored.endsWith(copied), title)
    else assert.isTrue(SlicedWork.finish(isExact(restored, copied, begin())), `${title}, ${kind}`)
  }
})

describe("a copy", () => {
  it.effect.each(Object.entries(holders))(
    "of a %s equals the restored state, or fails alike",
    ([, hold]) =>
      Effect.forEach(rows, ([row, value], i) => {
        const [all, filled] = hold(row, value)
        const schema = Schema.Struct({ count: Schema.Int, inner: Schema.Struct({ all }) })
        return assertAsRestored(schema, { inner: { all: filled }, extra: 1, count: 1 }, `row ${i}`)
      })
  )

  it.effect("equals the restored state for generated states", () =>
    Effect.gen(function*() {
      const holds = Object.values(holders)
      for (let i = 0; i < 72; i++) {
        const { schema, value } = generate(i % 4)
        const [all, filled] = holds[i % 9]?.(schema, value) ?? [schema, value()]
        yield* assertAsRestored(Schema.Struct({ all, one: schema }), { one: value(), all: filled }, `state ${i}`)
      }
    }))

  it.effect(
    "of each of Effect's schemas equals the restored state",
    () =>
      Effect.forEach(new Set([...exact, ...lossy, ...Object.keys(constructed)]), (name) => {
        const schema = schemaOf(name)
        const all = Schema.Array(schema)
        // Leave out the zone whose offset is NaN, because it equals no other.
        const values = valuesOf(schema, 1).filter((one) => !DateTime.isTimeZoneOffset(one) || !Number.isNaN(one.offset))
        return Effect.forEach(values, (value) => assertAsRestored(all, [value], name))
      }),
    { tags: "long/seeds", timeout: 300_000 }
  )

  it.effect("finds a key that a conversion has changed in place", () =>
    Effect.gen(function*() {
      const Keys = Schema.HashSet(Row)
      for (const all of [Keys, Keys.check(Schema.makeFilter(() => true))]) {
        const key = { cents: 1 }
        const state = HashSet.make(key)
        key.cents = 2
        const copy = (yield* contentOf(all).copy(state, next, "Shared")) as typeof state
        assert.isTrue(HashSet.has(copy, { cents: 2 }))
      }
    }))

  it.effect("ends a mutation that a conversion has left open", () =>
    Effect.gen(function*() {
      const Rows = Schema.HashMap(Schema.Int, Row)
      for (const all of [Rows, Rows.check(Schema.makeFilter(() => true))]) {
        const state = HashMap.beginMutation(HashMap.empty<number, unknown>())
        const copy = (yield* contentOf(all).copy(state, next, "Shared")) as typeof state
        HashMap.set(copy, 1, { cents: 1 })
        assert.strictEqual(HashMap.size(copy), 0)
      }
    }))

  it.effect("equals the restored state for unusual values", () =>
    Effect.gen(function*() {
      const cycle: Array<unknown> = []
      cycle.push({ cycle })
      const colliding = ["AaAa", "BBBB", "AaBB", "BBAa", "aa", "b\u0042", "c#"]
      const odd = [cycle, { a: 1n }, ["\ud83d"], /a/.exec("a"), Object.groupBy([1], String), { a: () => 1 }, [Symbol()]]
      for (const [i, value] of odd.entries()) {
        for (const schema of [Schema.Unknown, JsonText]) yield* assertAsRestored(schema, value, `value ${i}`)
      }
      yield* assertAsRestored(Schema.HashSet(Schema.String), HashSet.fromIterable(colliding), "collisions")
    }))

  it.effect("equals the restored state for a plain object, hashed keys and a missing collection", () =>
    Effect.gen(function*() {
      const json = {
        a: [-0, undefined, { b: undefined }],
        bare: Object.create(null),
        ...JSON.parse("{\"__proto__\":1}")
      }
      yield* assertAsRestored(JsonText, json, "JSON")
      yield* assertAsRestored(Schema.HashSet(Row), HashSet.make({ cents: 1 }, { cents: 2 }), "HashSet")
      yield* assertAsRestored(Schema.Struct({ all: Schema.Array(Row) }), {}, "missing")
    }))

  it.effect.each(Object.entries(holders))(
    "of a %s is the state itself if nothing changes",
    ([, hold]) =>
      Effect.gen(function*() {
        const [all, filled] = hold(Account, () => new Account({ name: "ann", tags: [] }))
        const state = { all: filled }
        const { copy } = contentOf(Schema.Struct({ all }))
        assert.strictEqual(yield* copy(state, next, "Shared"), state)
      })
  )

  it.effect("shares the unchanged rows, unless it is private", () =>
    Effect.gen(function*() {
      const all = [{ cents: 1 }, { cents: 2, undeclared: 1 }]
      for (const schema of [Schema.Array(Row), JsonText]) {
        const { copy } = contentOf(schema)
        assert.strictEqual(((yield* copy(all, next, "Shared")) as typeof all)[0], all[0])
        assert.notStrictEqual(((yield* copy(all, old, "Private")) as typeof all)[0], all[0])
      }
    }))
})
