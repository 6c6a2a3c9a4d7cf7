import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { parseJson } from "../../../../src/layers/http/RequestBody.ts"
import { sqlValuesMax } from "../../../../src/server/api/Limits.ts"
import * as LongJson from "../../../../src/server/api/sql/LongJson.ts"

const sample = String
  .raw` {"a" : [1, -2e3,null, [  ], {   }, "€\ud83d\ude00 é\\", "\"],"], "__proto__":{"b":[true]},"c":1,"d":2} `

it.live("parses like JSON.parse, after any change of one character", () =>
  Effect.gen(function*() {
    for (let at = 0; at < sample.length; at++) {
      for (const other of ["", " ", ",", ":", "\"", "\\", "[", "]", "{", "}", "1", "\ufeff"]) {
        const text = sample.slice(0, at) + other + sample.slice(at + 1)
        const bytes = Buffer.from(text)
        assert.deepStrictEqual(yield* LongJson.parse(bytes, 2 + at % 20), parseJson(bytes), text)
      }
    }
  }))

it.live("refuses a name that occurs twice, in a long object or a short one", () =>
  Effect.gen(function*() {
    const bytes = Buffer.from(`[{"sql":"a","values":[],"sql":"b"},"${"x".repeat(50)}"]`)
    for (const sliceBytes of [10, 50, 100]) {
      assert.deepStrictEqual(yield* LongJson.parse(bytes, sliceBytes), {
        problem: `body: "sql" occurs twice in the same object`
      })
    }
  }))

it.live("refuses too many values and deep nesting", () =>
  Effect.gen(function*() {
    const many = `[${`[${"0,".repeat(999)}0],`.repeat(sqlValuesMax / 1000)}0]`
    assert.strictEqual(yield* LongJson.parse(Buffer.from(many)), "TooMany")
    assert.property(yield* LongJson.parse(Buffer.from("[".repeat(200) + "]".repeat(200)), 10), "problem")
  }))
