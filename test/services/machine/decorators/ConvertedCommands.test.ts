import { assert, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import { isUnambiguous } from "../../../../src/services/machine/decorators/ConvertedCommands.ts"
import { describe } from "../../../../src/services/machine/encoding/SchemaLayout.ts"
import { codec } from "../../../../src/services/machine/encoding/ValueCodec.ts"

const commands = (value: Schema.Codec<unknown, unknown>) =>
  Schema.Union([
    Schema.TaggedStruct("Set", { value }),
    Schema.TaggedStruct("Clear", { keys: Schema.Array(Schema.String) })
  ])

const samples: ReadonlyArray<readonly [Schema.Codec<unknown, unknown>, unknown]> = [
  [Schema.Int, 49],
  [Schema.String, "1"],
  [Schema.Boolean, true],
  [Schema.BigInt, 49n],
  [Schema.Uint8Array, Uint8Array.of(49)],
  [Schema.Date, new Date(49)],
  [Schema.Array(Schema.Int), [1]],
  [Schema.Array(Schema.Struct({ a: Schema.String })), [{ a: "x" }, { a: "x" }]],
  [Schema.Tuple([Schema.String, Schema.Int]), ["a", 1]],
  [Schema.Record(Schema.String, Schema.Int), { a: 1 }]
]

it("never takes an old value of another type for a converted one", () => {
  for (const [type, value] of samples) {
    const earlier = commands(type)
    const bytes = codec(earlier).encode({ _tag: "Set", value })
    for (const [other] of samples.filter(([one]) => one !== type)) {
      assert.isFalse(isUnambiguous(bytes, describe(earlier), describe(commands(other))), String(value))
    }
  }
})

it("accepts converted commands, and those that the change does not concern", () => {
  const present = commands(Schema.String)
  for (const command of [{ _tag: "Set", value: "5" }, { _tag: "Clear", keys: ["a"] }] as const) {
    assert.isTrue(isUnambiguous(codec(present).encode(command), describe(commands(Schema.Int)), describe(present)))
  }
})
