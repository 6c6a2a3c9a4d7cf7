import { assert, describe, it } from "@effect/vitest"
import * as HashMap from "effect/HashMap"
import * as Option from "effect/Option"
import * as Redacted from "effect/Redacted"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as SchemaLayout from "../../../../src/services/machine/encoding/SchemaLayout.ts"
import { UnknownParts } from "../../../../src/services/machine/encoding/UnknownParts.ts"
import { codec } from "../../../../src/services/machine/encoding/ValueCodec.ts"
import type { AnySchema } from "../../../../src/services/machine/interface/VersionSchemas.ts"

const find = (own: AnySchema, other: AnySchema, value: unknown): string | undefined =>
  new UnknownParts(SchemaLayout.describe(own), SchemaLayout.describe(other))
    .find(codec(Schema.toEncoded(own)).decode(codec(own).encode(value)))

const Old = Schema.Struct({ size: Schema.Literals(["S", "M"]) })
const New = Schema.Struct({ size: Schema.Literals(["S", "M", "L"]), gift: Schema.optional(Schema.Boolean) })

const containers: Record<string, readonly [(item: AnySchema) => AnySchema, (item: unknown) => unknown]> = {
  "an array": [Schema.Array, (item) => [{ size: "M" }, item]],
  "a tuple": [(item) => Schema.Tuple([Schema.Int, item]), (item) => [1, item]],
  "a record": [(item) => Schema.Record(Schema.String, item), (item) => ({ key: item })],
  "a union": [Schema.NullOr, (item) => item],
  "a Map": [(item) => Schema.ReadonlyMap(Schema.Int, item), (item) => new Map([[1, item]])],
  "a HashMap": [(item) => Schema.HashMap(Schema.Int, item), (item) => HashMap.make([1, item])],
  "an Option": [Schema.Option, Option.some],
  "a Result": [(item) => Schema.Result(Schema.Int, item), Result.fail],
  "a Redacted": [Schema.Redacted, Redacted.make]
}

describe("the search for unknown parts", () => {
  for (const [name, [schemaOf, valueOf]] of Object.entries(containers)) {
    it(`tells old values from new ones in ${name}`, () => {
      const found = [{ size: "S" }, { size: "L" }, { size: "S", gift: true }]
        .map((item) => find(schemaOf(New), schemaOf(Old), valueOf(item)) !== undefined)
      assert.deepStrictEqual(found, [false, true, true])
    })
  }

  it("names a literal, a member and a field that is left out", () => {
    assert.strictEqual(find(Schema.Array(New), Schema.Array(Old), [{ size: "L" }]), "command[…].size = L")
    const members = [Schema.Int, Schema.Date, Schema.TaggedStruct("Add", {})]
    const wider = Schema.Union([...members, Schema.Null, Schema.TaggedStruct("Reset", {})])
    assert.deepStrictEqual(
      [1, new Date(0), { _tag: "Add" }, null, { _tag: "Reset" }].map((one) => find(wider, Schema.Union(members), one)),
      [undefined, undefined, undefined, "command { null }", "command { _tag: Reset (string) }"]
    )
    assert.strictEqual(
      find(Schema.Struct({ size: Schema.optionalKey(Old.fields.size) }), Old, {}),
      "command without size"
    )
  })
})
