import { assert, describe, it } from "@effect/vitest"
import * as Rpc from "effect/rpc/Rpc"
import * as Schema from "effect/Schema"
import * as PlainCodec from "../../../src/services/machine/encoding/plain/PlainCodec.ts"
import * as SchemaChanges from "../../../src/services/machine/encoding/SchemaChanges.ts"
import * as SchemaLayout from "../../../src/services/machine/encoding/SchemaLayout.ts"
import { problem, replies, requests } from "../../../src/services/procedures/Procedures.ts"
import { codec } from "../../../src/services/StateMachine.ts"
import { Free, Hold, Holder, Release, Taken } from "./seats.ts"

const grown = [
  Rpc.make("Swap"),
  Release.setPayload({ why: Schema.optionalKey(Schema.String) }).setError(Free),
  Hold.setSuccess(Schema.Literals(["waiting", "held"])).setError(Schema.Union([Free, Taken]))
]

/** Logs have these bytes, so they never change. */
const stored = [
  { of: requests, first: Hold, value: { _tag: "Hold", name: "ada" }, hex: "0f200adb31c870b0deb7ce4603616461" },
  { of: requests, first: Release, value: { _tag: "Release" }, hex: "06200ab29f30ab" },
  { of: replies, first: Hold, value: { _tag: "Hold", value: "held" }, hex: "10200adb31c870d0bcda97210468656c64" },
  { of: replies, first: Release, value: { _tag: "Release", value: undefined }, hex: "0c200ab29f30abd0bcda972100" },
  {
    of: replies,
    first: Hold,
    value: { _tag: "Hold.Failed", error: { _tag: "Taken", by: "ada" } },
    hex: "1a200abb42765288f5b0e4100e0a0ae47664a0c9f98a2a03616461"
  }
]

describe("the stored forms of procedures", () => {
  it.each(stored)("keep the bytes of $value through additions", ({ first, hex, of, value }) => {
    for (const schema of [of([first]), of(grown)]) {
      const { decode, encode } = codec<unknown>(schema)
      assert.strictEqual(Buffer.from(encode(value)).toString("hex"), hex)
      assert.deepStrictEqual(decode(Buffer.from(hex, "hex")), value)
      assert.isDefined(PlainCodec.make(schema.ast)?.encode(value, 0), "the fast codec takes it")
    }
    const { lost, misread } = SchemaChanges.between(
      SchemaLayout.describe(of([first])),
      SchemaLayout.describe(of(grown)),
      ""
    )
    assert.isUndefined(lost ?? misread)
  })

  it("keep a check of the whole payload", () => {
    const payload = Schema.Struct({ a: Schema.Int, b: Schema.Int }).check(Schema.makeFilter(({ a, b }) => a < b))
    const isValid = Schema.is(requests([Rpc.make("Span", { payload })]))
    assert.deepStrictEqual([0, 2].map((b) => isValid({ _tag: "Span", a: 1, b })), [false, true])
  })

  it.each([
    ["at least one", []],
    ["two procedures are named Holder", [Holder]],
    ["watch is reserved", [Rpc.make("watch")]],
    ["is a stream", [Rpc.make("All", { stream: true })]],
    ["must be plain fields", [Rpc.make("Put", { payload: Taken })]]
  ])("refuse a list with the words: %s", (words, commands) => {
    assert.include(problem(commands, [Holder]), words)
  })
})
