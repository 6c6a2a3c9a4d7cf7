import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { int32 } from "effect/encoding/SchemaBinary"
import * as Schema from "effect/Schema"
import * as TestClock from "effect/testing/TestClock"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { copyOf } from "../../../fixtures/replay.ts"
import { open } from "../../../layers/recordedCluster.ts"
import { quietly } from "../../../layers/storageDirectory.ts"
import { run } from "../requests/programs.ts"
import { following, put, type Release, release, type Shape } from "./counters.ts"
import { withoutLayouts } from "./withoutLayouts.ts"

const { BigInt: Big, Int, NullOr, optional, String: Text, Struct, TaggedStruct, Union } = Schema

const big: Shape = { success: Big, result: 49n }
const text: Shape = { success: Text, result: "new" }
const Late = TaggedStruct("Late", { by: Big })
const late: Shape = { success: Big, error: Late, failure: { _tag: "Late", by: 49n } }

const receipt = (fields: Schema.Struct.Fields, values: object = {}): Shape => ({
  success: Struct({ id: Int, ...fields as {} }),
  result: { id: 7, ...values }
})

/** Starts a server with `first`, and stores the key 1. Each deployment begins with a snapshot. */
const begin = Effect.fnUntraced(function*(first: Release) {
  const cluster = yield* TestCluster.make({ size: 1, seed: 1, machines: { counter: first } })
  const call = (live: Release, key = 1) => run(Effect.match(put(live, cluster.client, key), {
    onSuccess: (value) => value,
    onFailure: (error) => error
  }))
  const restart = (counter: Release) => run(cluster.restartWith("n1", { machines: { counter } }))
  const deploy = (counter: Release) => Effect.andThen(run(cluster.node("n1").takeSnapshot), restart(counter))
  const refusalOf = (counter: Release) => Effect.map(Effect.exit(deploy(counter)), String)
  return { call, deploy, refusalOf, restart, reply: yield* call(first) }
})

const misread = /would misread the replies that version 1 has stored under the idempotency keys of Put/

describe("a release without a new version", () => {
  it.effect.each<[string, Shape, Shape]>([
    ["a result", big, text],
    ["a fixed width", { success: NullOr(int32), result: 1000 }, { success: NullOr(Int) }],
    ["an optional field", receipt({ fee: optional(Big) }, { fee: 49n }), receipt({ fee: optional(Text) })],
    ["an error", late, { success: Big, error: TaggedStruct("Late", { by: Text }) }]
  ])(
    "is refused if it changes the type of %s, and the former one still starts",
    ([, before, after]) =>
      Effect.gen(function*() {
        const { call, refusalOf, reply, restart } = yield* begin(release(before))
        assert.match(yield* refusalOf(release(after)), misread)
        yield* restart(release(before))
        assert.deepStrictEqual(yield* call(release(before)), reply)
      })
  )

  it.effect.each<[string, Shape, Shape]>([
    ["an optional field", receipt({}), receipt({ fee: optional(Big) })],
    ["a first error", big, { ...big, error: Late }],
    ["a further error", late, { ...late, error: Union([Late, TaggedStruct("Closed", {})]) }],
    ["a literal", { success: Schema.Literal("a"), result: "a" }, { success: Schema.Literals(["a", "b"]) }],
    ["a procedure", big, { ...big, other: Text }],
    ["another type where no reply is stored", { ...big, other: Big }, { ...big, other: Text }]
  ])("may add %s, and be rolled back", ([, before, after]) =>
    Effect.gen(function*() {
      const { call, deploy, reply } = yield* begin(release(before))
      for (const live of [release(after), release(before)]) {
        yield* deploy(live)
        assert.deepStrictEqual(yield* call(live), reply)
      }
    }))

  it.effect.each([{ fee: 49n }, { fee: undefined }])(
    "may lose a field with $fee beside an absent one, also after further restarts",
    (values) =>
      Effect.gen(function*() {
        const { call, deploy } = yield* begin(release(receipt({ fee: optional(Big), tax: optional(Big) }, values)))
        const narrow = release(receipt({ tax: optional(Big) }))
        for (let i = 0; i < 2; i++) {
          yield* deploy(narrow)
          assert.deepStrictEqual(yield* call(narrow), { id: 7 })
        }
      })
  )

  it.effect("may lose a member of a union if the replies have only lost a field", () =>
    Effect.gen(function*() {
      const wide = receipt({ fee: optional(Big), note: optional(NullOr(Text)) }, { fee: 49n })
      const narrow = release(receipt({ note: optional(Text) }))
      const { call, deploy } = yield* begin(release(wide))
      yield* deploy(narrow)
      assert.deepStrictEqual(yield* call(narrow), { id: 7 })
    }))

  it.effect("may lose a procedure beside a union that no layout describes in full", () =>
    Effect.gen(function*() {
      const members = ["a", "b"].map((name) => Struct({ kind: Schema.UniqueSymbol(Symbol.for(name)) }))
      const { call, deploy } = yield* begin(release({ ...big, other: Union(members) }))
      yield* deploy(release({ ...big, options: { dropKeys: ["Other"] } }))
      assert.strictEqual(yield* call(release(big)), 49n)
    }))

  it.effect("fails only the repeated call if its reply doesn't decode, also after further restarts", () =>
    Effect.gen(function*() {
      const { call, deploy } = yield* begin(release({ success: NullOr(Big), result: 49n }))
      const next = release({ success: NullOr(Text), result: "new" })
      for (const key of [2, 3]) {
        yield* deploy(next)
        assert.match(String(yield* call(next)), /unknown: the command has run/)
        assert.strictEqual(yield* call(next, key), "new")
      }
    }))

  it.effect("may change a type once the keys have expired", () =>
    Effect.gen(function*() {
      const { call, deploy } = yield* begin(release({ ...big, options: { keepKeys: "10 seconds" } }))
      yield* TestClock.adjust("30 seconds")
      yield* deploy(release(text))
      assert.strictEqual(yield* call(release(text)), "new")
    }))

  it.effect.each([49n, undefined])(
    "may bring a field back with another type only if no reply has it: %s",
    (fee) =>
      Effect.gen(function*() {
        const { call, deploy, refusalOf } = yield* begin(release(receipt({ fee: optional(Big) }, { fee })))
        yield* deploy(release(receipt({})))
        assert.deepStrictEqual(yield* call(release(receipt({}))), { id: 7 })
        const refusal = yield* refusalOf(release(receipt({ fee: optional(Text) })))
        assert.strictEqual(misread.test(refusal), fee !== undefined)
      })
  )

  it.effect("is refused if it brings a removed procedure back with another result", () =>
    Effect.gen(function*() {
      const { deploy, refusalOf } = yield* begin(release(big))
      yield* deploy(release({ ...big, tag: "Post", options: { dropKeys: ["Put"] } }))
      assert.match(yield* refusalOf(release({ ...text, options: { dropKeys: ["Post"] } })), misread)
    }))
})

it.effect.each<[string, Shape, Shape]>([
  ["a result", big, text],
  ["an optional field", receipt({ fee: optional(Big) }), receipt({ fee: optional(Text) })]
])(
  "a server doesn't start beside servers that have another type for %s",
  ([, before, after]) =>
    Effect.gen(function*() {
      const machines = (shape: Shape) => ({ machines: { counter: release({ ...shape, hasKey: false }) } })
      const cluster = yield* TestCluster.make({ size: 3, seed: 1, ...machines(before) })
      yield* run(put(machines(before).machines.counter, cluster.client, 1))
      yield* TestClock.adjust("1 second")
      const { message } = yield* Effect.flip(cluster.restartWith("n1", machines(after)))
      assert.match(message, /n2 runs version 1 .* another schema: .*result { _tag: Put .*bigint/)
      yield* cluster.restartWith("n1", machines({ ...before, error: Late, other: Text }))
    })
)

it.effect("a release may change a result in a new version, but not in an earlier one", () =>
  Effect.gen(function*() {
    const { call, deploy, refusalOf } = yield* begin(release(big))
    const both = following(release(big), text)
    yield* deploy(both)
    yield* TestClock.adjust("5 seconds")
    yield* deploy(both)
    assert.strictEqual(yield* call(both, 2), "new")
    assert.match(String(yield* call(both)), /unknown: the command has run/)
    assert.match(yield* refusalOf(following(release(text), text)), misread)
  }))

describe("a reply from a snapshot without layouts of results", () => {
  const upgraded = Effect.fnUntraced(function*(before: Shape, after: Shape) {
    const { call, deploy, reply: first } = yield* withoutLayouts(begin(release(before)))
    const next = release(after)
    yield* withoutLayouts(deploy(next))
    const repeated = [yield* call(next)]
    // The next snapshot has the layout of the new program.
    yield* deploy(next)
    return { first, repeated: [...repeated, yield* call(next)] }
  })

  it.effect.each<[string, Shape, Shape]>([
    ["an optional field", receipt({ fee: optional(Big) }, { fee: 49n }), receipt({ fee: optional(Text) })],
    ["a width", receipt({ fee: Schema.optionalKey(int32) }, { fee: 49 }), receipt({ fee: Schema.optionalKey(Int) })],
    [
      "a record's values",
      { success: Schema.Record(Text, NullOr(Big)), result: { fee: 49n } },
      { success: Schema.Record(Text, NullOr(Text)), result: {} }
    ]
  ])("has the outcome unknown after another type for %s", ([, before, after]) =>
    Effect.gen(function*() {
      for (const reply of (yield* upgraded(before, after)).repeated) assert.match(String(reply), /unknown: .* has run/)
    }))

  it.effect("is returned to an unchanged program, and to one with a further field", () =>
    Effect.gen(function*() {
      const types = { fee: optional(Big), rate: Schema.Finite, at: Schema.Date, code: Schema.FiniteFromString }
      const more = {
        lines: Schema.Array(Struct({ name: Text, width: int32 })),
        notes: Schema.Record(Text, Schema.Json)
      }
      const lines = [{ name: "a", width: 1 }, { name: "a", width: 2 }]
      const values = { rate: 1.5, at: new Date(0), code: 2.5, lines, notes: { a: [1.5, null] } }
      const shape = receipt({ ...types, ...more }, values)
      for (const after of [shape, receipt({ ...types, ...more, tax: optional(Int) })]) {
        const { first, repeated } = yield* upgraded(shape, after)
        assert.deepStrictEqual(repeated, [first, first])
      }
    }))

  it.effect("is returned without a field that the program has removed", () =>
    Effect.gen(function*() {
      const other = Schema.Record(Text, Int)
      const before = { ...receipt({ fee: optional(Big) }, { fee: 49n }), other }
      const { repeated } = yield* upgraded(before, { ...receipt({}), other })
      assert.deepStrictEqual(repeated, [{ id: 7 }, { id: 7 }])
    }))
})

it.live("a machine that runs alone reads the layout of its result from the fixture results-1", () =>
  Effect.gen(function*() {
    const directory = yield* copyOf("results-1")
    assert.match((yield* Effect.flip(open(directory, () => release(text).layer))).message, misread)
    const live = release({ success: Big, result: 0n })
    const { client } = yield* open(directory, () => live.layer)
    assert.strictEqual(yield* put(live, client, 1, true), 49n)
  }).pipe(quietly))
