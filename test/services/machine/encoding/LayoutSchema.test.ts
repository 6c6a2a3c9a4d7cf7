import { assert, it } from "@effect/vitest"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import * as LayoutSchema from "../../../../src/services/machine/encoding/LayoutSchema.ts"
import { describe } from "../../../../src/services/machine/encoding/SchemaLayout.ts"
import { codec } from "../../../../src/services/machine/encoding/ValueCodec.ts"
import { constructed, exact, lossy, schemaOf } from "../state/builtInSchemas.ts"
import { valuesOf } from "../state/builtInValues.ts"

it("the schema of a layout reads all of a value, and writes it again", { tags: "slow" }, () => {
  let checked = 0
  const refused = [...new Set([...exact, ...lossy, ...Object.keys(constructed)])].filter((name) => {
    const schema = Schema.Struct({ field: schemaOf(name), list: Schema.Array(schemaOf(name)) })
    const made = Result.try(() => codec(schema))
    if (Result.isFailure(made)) return false
    const { decode, encode } = codec(LayoutSchema.of(describe(schema)))
    return valuesOf(schemaOf(name), 1).some((field) => {
      const bytes = Result.getOrUndefined(Result.try(() => made.success.encode({ field, list: [field, field] })))
      if (bytes === undefined || Result.isFailure(Result.try(() => made.success.decode(bytes)))) return false
      checked++
      return Result.getOrUndefined(Result.try(() => encode(decode(bytes)).length)) !== bytes.length
    })
  })
  assert.deepStrictEqual(refused, [])
  assert.isAbove(checked, 1000)
})
