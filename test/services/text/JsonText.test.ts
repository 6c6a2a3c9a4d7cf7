import { assert, it } from "@effect/vitest"
import * as Result from "effect/Result"
import * as JsonText from "../../../src/services/text/JsonText.ts"

const lossIn = (json: string): string | undefined => JsonText.lossIn(json, { hasExactNumbers: true })

it.each([
  "9007199254740991",
  "-0",
  "0.0e5",
  "1234567890123456800",
  "100000000000000000000000",
  "5.00000000000000000000",
  "0.10000000000000001",
  "0.33333333333333333333",
  "6.02214076E23",
  "9.9999999999999992e+22",
  "5e-324",
  `"9007199254740993"`
])("takes %s", (number) => assert.isUndefined(lossIn(`{"a":[true,${number},false]}`)))

it.each([
  ["9007199254740993", "9007199254740992"],
  ["-9223372036854775808", "-9223372036854776000"],
  ["9007199254740993.0", "9007199254740992"],
  ["1.234567890123456789e18", "1234567890123456800"],
  ["4503599627370497.5", "4503599627370498"],
  ["1e400", "Infinity"],
  ["1e-400", "0"]
])("refuses %s", (number, changed) => {
  assert.include(lossIn(`[${number}]`), `the number ${number} would become ${changed};`)
  assert.isTrue(Result.isSuccess(JsonText.parse(number)))
})

it("finds a name that occurs twice in one object, however it is written", () => {
  assert.isUndefined(lossIn(String.raw`{"a":{"a":"a"},"b":[{"a":"\"a\":"},{"a":1}]}`))
  assert.include(lossIn(String.raw`{"a":{},"\u0061"${" ".repeat(200)}:2}`), `"a" occurs twice`)
})
