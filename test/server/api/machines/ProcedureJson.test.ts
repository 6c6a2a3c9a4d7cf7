import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as ProcedureJson from "../../../../src/server/api/machines/ProcedureJson.ts"

/** Returns the message of the refusal, or "taken". */
const verdictOn = (schema: Schema.Codec<unknown, unknown>, value: unknown): Effect.Effect<string> =>
  Effect.match(ProcedureJson.make(Rpc.make("Put", { payload: { value: schema } })).decode({ value }), {
    onSuccess: () => "taken",
    onFailure: ({ message }) => message
  })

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
      assert.include(yield* verdictOn(schema, jsonOf("9".repeat(1001))), "more than 1000 digits")
    }
    assert.strictEqual(yield* verdictOn(Schema.String, "9".repeat(1001)), "taken")
  }))

const clear = ["2024-02-29", "2024-01-02T10:00Z", "2024-01-02T23:00:00.123456-05:00", "2024-01-02 10:00:00+0100"]
const unclear = ["01/02/2024", "1", "2023-02-29", "2024-04-31T10:00:00Z", "2024-01-02T10:00:00"]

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
