import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as Path from "node:path"
import * as KeyValueStore from "../../../../src/features/KeyValueStore.ts"
import { LostPart } from "../../../../src/services/machine/compatibility/StateRestoring.ts"
import * as StateEncoding from "../../../../src/services/machine/encoding/StateEncoding.ts"
import { beforePreciseValues } from "../../../../src/services/machine/legacy/EarlierEncodings.ts"
import * as StateContent from "../../../../src/services/machine/state/StateContent.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { Account, Freezable } from "../../../fixtures/defaults.ts"
import { clientOf, start } from "../../../layers/soleServer.ts"
import { imageOf, quietly, restore, temporaryDirectory } from "../../../layers/storageDirectory.ts"

const { Int, Struct } = Schema
const { whileTimePasses } = TestCluster

type AnySchema = Schema.Codec<unknown, unknown>
type Fields = Readonly<Record<string, AnySchema>>

const defaulting = (schema: AnySchema, encoded: unknown): AnySchema =>
  schema.pipe(Schema.withDecodingDefaultKey(Effect.succeed(encoded)))

/** Returns the state that a program with the schema `to` reads, or the text of its refusal. */
const reread = (from: AnySchema, state: unknown, to: AnySchema): Effect.Effect<unknown> =>
  StateContent.make(to).read(StateContent.make(from).write(state, beforePreciseValues.snapshot)).pipe(
    Effect.provideService(LostPart, "a part"),
    Effect.catchDefect((defect) => Effect.succeed(String(defect)))
  )

/** Each has a schema, its default, and another value. */
const added: ReadonlyArray<readonly [AnySchema, unknown, unknown]> = [
  [defaulting(Schema.Boolean, false), false, true],
  [defaulting(Schema.Array(Int), []), [], [0]],
  [defaulting(Schema.Record(Schema.String, Int), {}), {}, { a: 0 }],
  [defaulting(Schema.ReadonlyMap(Int, Int), new Map()), new Map(), new Map([[1, 2]])],
  [defaulting(Schema.Date, new Date(0)), new Date(0), new Date(1)],
  [defaulting(Schema.FiniteFromString, "1"), 1, 2],
  [defaulting(Struct({ inner: defaulting(Int, 1) }), {}), { inner: 1 }, { inner: 2 }],
  [Int.pipe(Schema.withDecodingDefault(Effect.succeed(0))), 0, 1],
  [Schema.OptionFromOptionalKey(Int), Option.none(), Option.some(0)],
  [Schema.optional(Schema.NullOr(Int)), undefined, null]
]

const Tagged = Schema.TaggedStruct("A", {})

const places: Record<string, (fields: Fields) => readonly [AnySchema, (value: Record<string, unknown>) => unknown]> = {
  "a struct": (fields) => [Struct(fields), (value) => value],
  "a map": (fields) => [Schema.ReadonlyMap(Int, Struct(fields)), (value) => new Map([[1, value]])],
  "a union": (
    fields
  ) => [Schema.Union([Tagged, Struct({ _tag: Schema.String, ...fields })]), (value) => ({ _tag: "A", ...value })],
  "a class": (fields) => {
    const Item = Schema.Class<object>("Item")(fields)
    return [Item, (value) => new Item(value)]
  }
}

describe.each(Object.entries(places))("a new field of %s", (_, place) => {
  it.effect("is dropped by the previous program only while it has its default", () =>
    Effect.gen(function*() {
      const [before, makeOld] = place({ a: Int })
      for (const [b, blank, used] of added) {
        const [after, make] = place({ a: Int, b })
        assert.deepStrictEqual(yield* reread(after, make({ a: 1, b: blank }), after), make({ a: 1, b: blank }))
        assert.deepStrictEqual(yield* reread(after, make({ a: 1, b: blank }), before), makeOld({ a: 1 }))
        assert.include(String(yield* reread(after, make({ a: 1, b: used }), before)), "only in part")
      }
    }))

  it("has one sorted hash, whether it is absent or undefined", () => {
    const [schema, make] = place({ a: Int, b: Schema.optional(Schema.NullOr(Int)) })
    const sorted = (more: object) => StateContent.make(schema).encode(make({ a: 1, ...more }), StateEncoding.sorted)
    assert.deepStrictEqual(sorted({ b: undefined }), sorted({}))
    assert.notDeepEqual(sorted({ b: null }), sorted({}))
  })
})

describe("a field that has its default", () => {
  it.effect("keeps its value if the default changes or goes", () =>
    Effect.gen(function*() {
      for (const a of [Int, defaulting(Int, 2)]) {
        assert.deepStrictEqual(yield* reread(Struct({ a: defaulting(Int, 1) }), { a: 1 }, Struct({ a })), { a: 1 })
      }
    }))

  it.effect("keeps its member of a union", () =>
    Effect.gen(function*() {
      const schema = Schema.Union([Tagged, Struct({ _tag: Schema.String, kind: defaulting(Schema.Literal("B"), "B") })])
      assert.deepStrictEqual(yield* reread(schema, { _tag: "A", kind: "B" }, schema), { _tag: "A", kind: "B" })
    }))

  it.effect("may be an undefined that optionalKey refuses", () =>
    Effect.gen(function*() {
      const after = Struct({ a: Int, b: Schema.optionalKey(Int) })
      assert.deepStrictEqual(yield* reread(after, { a: 1, b: undefined }, Struct({ a: Int })), { a: 1 })
    }))

  it.effect.each([{ name: undefined }, { name: "account" }])(
    "lets a server go back ($name)",
    ({ name }) =>
      Effect.gen(function*() {
        const program = ({ layer }: Pick<typeof Account, "layer">) =>
          name === undefined ? { stateMachine: layer } : { machines: { [name]: { layer } } }
        const cluster = yield* TestCluster.make({ size: 1, seed: 1, ...program(Account) })
        const tryOut = Effect.fnUntraced(function*(cents: number) {
          yield* cluster.restartWith("n1", program(Freezable))
          yield* Freezable.on(cluster.client, name).propose(cents)
          yield* cluster.node("n1").takeSnapshot
          yield* cluster.restartWith("n1", {})
          return yield* Account.on(cluster.client, name).read()
        })
        assert.deepStrictEqual(yield* whileTimePasses(tryOut(5)), { cents: 5 })
        assert.include((yield* whileTimePasses(Effect.flip(tryOut(0)))).message, "state.isFrozen was removed")
      })
  )

  it.live("is dropped from defaults-3", () =>
    Effect.gen(function*() {
      const directory = yield* temporaryDirectory
      restore(directory, imageOf(Path.join(import.meta.dirname, "../../../fixtures/defaults-3")))
      const machines = KeyValueStore.layerWithMachines({ account: Account })
      const server = yield* Effect.acquireRelease(start(directory, machines), ({ stop }) => stop)
      assert.deepStrictEqual(yield* Account.on(yield* clientOf(() => server), "account").read(), { cents: 150 })
    }).pipe(Effect.scoped, quietly))
})
