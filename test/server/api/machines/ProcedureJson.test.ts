import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as SchemaGetter from "effect/SchemaGetter"
import * as SchemaTransformation from "effect/SchemaTransformation"
import * as ProcedureJson from "../../../../src/server/api/machines/ProcedureJson.ts"
import * as Machine from "../../../../src/services/Machine.ts"

/** Returns the message of the route's refusal, or "taken". */
const routeVerdictOn = (schema: Schema.Codec<unknown, unknown>, value: unknown): Effect.Effect<string> =>
  Effect.match(ProcedureJson.make(Rpc.make("Put", { payload: { value: schema } })).decode({ value }), {
    onSuccess: () => "taken",
    onFailure: ({ message }) => message
  })

/** Like `routeVerdictOn`, and asserts that an `RpcServer` with JSON takes the same values. */
const verdictOn = (schema: Schema.Codec<unknown, unknown>, value: unknown): Effect.Effect<string> =>
  Effect.tap(routeVerdictOn(schema, value), (verdict) =>
    Effect.sync(() => {
      const commands = [Rpc.make("Put", { payload: { value: schema } })]
      const put = Machine.contract("any", { commands, queries: [Rpc.make("Get")] }).protocol.requests.get("Put")
      const overRpc = Schema.decodeUnknownResult(Schema.toCodecJson<Schema.Codec<unknown>>(Object(put).payloadSchema))({
        value
      })
      assert.strictEqual(overRpc._tag === "Success", verdict === "taken", `by RPC: ${JSON.stringify(value)}`)
    }))

it.effect("a payload can't have a number whose encoding would stall the server", () =>
  Effect.gen(function*() {
    const cases: ReadonlyArray<readonly [Schema.Codec<unknown, unknown>, (digits: string) => unknown]> = [
      [Schema.BigInt, (digits) => `-${digits}`],
      [Schema.BigIntFromString, (digits) => digits],
      [Schema.BigDecimal, (digits) => `.${digits}`],
      [Schema.Duration, (digits) => ({ _tag: "Nanos", value: digits })],
      [Schema.ReadonlyMap(Schema.String, Schema.BigInt), (digits) => [["a", digits]]]
    ]
    for (const [schema, jsonOf] of cases) {
      assert.strictEqual(yield* verdictOn(schema, jsonOf("9".repeat(1000))), "taken")
      assert.include(yield* routeVerdictOn(schema, jsonOf("9".repeat(1001))), "more than 1000 digits")
    }
    assert.strictEqual(yield* verdictOn(Schema.String, "9".repeat(1001)), "taken")
  }))

const clear = [
  "2024-02-29",
  "0001-01-01T00:00:00Z",
  "2024-01-02T10:00Z",
  "2024-01-02T23:00:00.123456-05:00",
  "2024-01-02 10:00:00+0100"
]
const unclear = ["01/02/2024", "1", "2023-02-29", "2024-04-31T10:00:00Z", "2024-01-02T10:00:00", "0001-01-01 00:00:00Z"]

it.effect("a date is taken only if it has one meaning on every server", () =>
  Effect.gen(function*() {
    for (const date of [Schema.Date, Schema.DateFromString, Schema.DateTimeUtc]) {
      const schema = Schema.Array(Schema.Option(date))
      const verdict = (value: string) => verdictOn(schema, [{ _tag: "Some", value }])
      for (const text of clear) assert.strictEqual(yield* verdict(text), "taken", text)
      for (const text of unclear) assert.include(yield* verdict(text), "value.0.value: must be a date", text)
    }
    for (const text of unclear) assert.strictEqual(yield* verdictOn(Schema.String, text), "taken")
  }))

it.effect("a secret that has no JSON output is still taken as input", () =>
  Effect.gen(function*() {
    const schema = Schema.Struct({ pin: Schema.Redacted(Schema.String, { disallowJsonEncode: true }), at: Schema.Date })
    assert.strictEqual(yield* verdictOn(schema, { pin: "1234", at: "2024-01-02" }), "taken")
    const { decode } = ProcedureJson.make(Rpc.make("Set", { payload: schema }))
    assert.include((yield* Effect.flip(decode({ pin: "1234", at: "01/02/2024" }))).message, "at: must be a date")
  }))

it.effect("a time with a zone needs an offset and a day that exists", () =>
  Effect.gen(function*() {
    assert.strictEqual(yield* verdictOn(Schema.DateTimeZoned, "2024-01-02T10:00:00+01:00[Europe/Berlin]"), "taken")
    for (const text of ["2024-01-02T10:00:00[Europe/Berlin]", "2024-02-30T10:00:00+01:00"]) {
      assert.include(yield* verdictOn(Schema.DateTimeZoned, text), "must be a date", text)
    }
  }))

it.effect("text beside a date in a hash collection is taken in any order", () =>
  Effect.gen(function*() {
    const entries = [["name", "Ada"], ["at", "2024-01-31T10:00:00.000Z"]]
    for (const given of [entries, entries.toReversed()]) {
      assert.strictEqual(yield* verdictOn(Schema.HashMap(Schema.String, Schema.String), given), "taken")
    }
  }))

it.effect("a date is checked wherever the schema has it", () =>
  Effect.gen(function*() {
    interface Chain {
      readonly at: Date
      readonly next?: Chain
    }
    const Chain: Schema.Codec<Chain> = Schema.Struct({
      at: Schema.Date,
      next: Schema.optionalKey(Schema.suspend(() => Chain))
    })
    class Visit extends Schema.Class<Visit>("Visit")({ at: Schema.optional(Schema.DateTimeUtc) }) {}
    const secret = Schema.Redacted(Schema.String, { disallowJsonEncode: true })
    const cases: ReadonlyArray<readonly [Schema.Codec<unknown, unknown>, (at: string) => unknown]> = [
      [Schema.fromJsonString(Schema.Struct({ at: Schema.DateFromString })), (at) => JSON.stringify({ at })],
      [Schema.Struct({ at: Schema.Date, note: Schema.String }), (at) => ({ at, note: at })],
      [Schema.HashMap(Schema.String, Schema.NullOr(Schema.Date)), (at) => [["b", null], ["a", at], ["c", null]]],
      [Schema.Struct({ at: Schema.Date, pin: secret }), (at) => ({ at, pin: "1" })],
      [Schema.Record(Schema.String, Schema.Redacted(Schema.Date)), (at) => ({ at })],
      [Schema.Trim.pipe(Schema.decodeTo(Schema.DateFromString)), (at) => ` ${at} `],
      [Chain, (at) => ({ at: "2024-01-02", next: { at: "2024-01-02", next: { at } } })],
      [Visit, (at) => ({ at })]
    ]
    for (const [schema, jsonOf] of cases) {
      assert.strictEqual(yield* verdictOn(schema, jsonOf("2024-01-02T10:00:00Z")), "taken")
      assert.include(yield* verdictOn(schema, jsonOf("2024-01-02T10:00:00")), "must be a date")
    }
  }))

it.effect("a text that is no number does not count as 0 or NaN", () =>
  Effect.gen(function*() {
    const whole = Schema.String.pipe(Schema.decodeTo(Schema.BigInt, SchemaTransformation.bigintFromString))
    const { BigDecimal, BigDecimalFromString, BigInt, FiniteFromString, NumberFromString } = Schema
    for (const schema of [BigDecimal, BigDecimalFromString, BigInt, whole, FiniteFromString, NumberFromString]) {
      assert.strictEqual(yield* verdictOn(schema, "-12"), "taken")
      for (const text of ["", " ", "twelve"]) assert.notStrictEqual(yield* verdictOn(schema, text), "taken", text)
    }
    for (const text of ["+1.", ".5", "1.5E-3"]) assert.strictEqual(yield* verdictOn(BigDecimal, text), "taken")
    for (const text of ["NaN", "-Infinity", "0x10"]) {
      assert.strictEqual(yield* verdictOn(NumberFromString, text), "taken")
    }
    assert.include(yield* verdictOn(NumberFromString, "9007199254740993"), "would become 9007199254740992")
  }))

it.effect("a program's own format of a number or a date stays as it is", () =>
  Effect.gen(function*() {
    const percent = Schema.String.pipe(Schema.decodeTo(Schema.Number, {
      decode: SchemaGetter.transform((text) => Number.parseFloat(text)),
      encode: SchemaGetter.transform((share) => `${share}%`)
    }))
    assert.strictEqual(yield* verdictOn(percent, "12%"), "taken")
    assert.strictEqual(yield* verdictOn(Schema.DateTimeUtcFromHttpDate, "Wed, 31 Jan 2024 10:00:00 GMT"), "taken")
  }))

it.effect("JSON within a text, and the entries of a map, lose nothing either", () =>
  Effect.gen(function*() {
    const inner = Schema.fromJsonString(Schema.Json)
    assert.strictEqual(yield* verdictOn(inner, `{"id":1}`), "taken")
    assert.include(yield* verdictOn(inner, `{"id":1,"id":2}`), "occurs twice")
    assert.include(yield* verdictOn(inner, `{"id":9007199254740993}`), "would become")
    for (const map of [Schema.HashMap(Schema.BigInt, Schema.Int), Schema.ReadonlyMap(Schema.BigInt, Schema.Int)]) {
      assert.strictEqual(yield* verdictOn(map, [["1", 1], ["2", 1]]), "taken")
      assert.strictEqual(yield* verdictOn(map, [["1", 1], ["01", 2]]), "value: has a key twice")
    }
  }))

it.effect("keys that a schema reads as the same one don't merge", () =>
  Effect.gen(function*() {
    for (const key of [Schema.Number, Schema.Int, Schema.FiniteFromString]) {
      const record = Schema.Record(key, Schema.Int)
      assert.strictEqual(yield* verdictOn(record, { "01": 1, "2": 2, "-1.5e1": 3 }), "taken")
      assert.strictEqual(yield* verdictOn(record, { "1": 1, "01": 2 }), "value: has a key twice")
      for (const key of ["", "9007199254740993"]) assert.notStrictEqual(yield* verdictOn(record, { [key]: 1 }), "taken")
    }
    const cases: ReadonlyArray<readonly [Schema.Codec<unknown, unknown>, (second: string) => unknown]> = [
      [Schema.Record(Schema.Trim, Schema.Int), (second) => ({ a: 1, [second]: 2 })],
      [Schema.HashMap(Schema.Trim, Schema.Int), (second) => [["a", 1], [second, 2]]],
      [Schema.ReadonlyMap(Schema.Trim, Schema.Int), (second) => [["a", 1], [second, 2]]]
    ]
    for (const [schema, jsonOf] of cases) {
      assert.strictEqual(yield* verdictOn(schema, jsonOf(" b")), "taken")
      assert.strictEqual(yield* verdictOn(schema, jsonOf(" a")), "value: has a key twice")
    }
  }))

it.effect("an entry whose key doesn't fit is not dropped", () =>
  Effect.gen(function*() {
    for (const key of [Schema.String.check(Schema.isPattern(/^x/)), Schema.TemplateLiteral(["x", Schema.String])]) {
      assert.strictEqual(yield* verdictOn(Schema.Record(key, Schema.Int), { x1: 1 }), "taken")
      assert.notStrictEqual(yield* verdictOn(Schema.Record(key, Schema.Int), { x1: 1, y: 2 }), "taken")
    }
  }))

it("the description tells dates and decimals from free text, in payloads and results", () => {
  const fields = {
    due: Schema.Date.annotate({ description: "the last day" }),
    at: Schema.DateTimeUtc,
    local: Schema.DateTimeZoned,
    price: Schema.BigDecimal
  }
  const { payload, success } = ProcedureJson.make(Rpc.make("Put", { payload: fields, success: Schema.Struct(fields) }))
    .describe()
  const { at, due, local, price } = Object(payload).properties
  assert.deepStrictEqual([at, due.format], [{ type: "string", format: "date-time" }, "date-time"])
  assert.include(local.examples[0], "[Europe/Berlin]")
  assert.strictEqual(price.format, "decimal")
  assert.deepStrictEqual(["19.99", "1e+21", ""].map((text) => new RegExp(price.pattern).test(text)), [
    true,
    true,
    false
  ])
  assert.deepStrictEqual(success, payload)
})
