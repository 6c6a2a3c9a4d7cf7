import { assert, it } from "@effect/vitest"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import { codec, skipsField } from "../../../../src/services/machine/encoding/ValueCodec.ts"
import { constructed, exact, lossy, schemaOf } from "../state/builtInSchemas.ts"
import { valuesOf } from "../state/builtInValues.ts"

const Item = Schema.Struct({ n: Schema.Int })
const Wider = Schema.Struct({ n: Schema.Int, bonus: Schema.optionalKey(Schema.Int) })

it.each([
  { place: "a struct", around: (item: Schema.Codec<unknown>) => item, wrap: (item: unknown) => item },
  {
    place: "an array",
    around: (item: Schema.Codec<unknown>) => Schema.Array(item),
    wrap: (item: unknown) => [item, item]
  },
  {
    place: "a record",
    around: (item: Schema.Codec<unknown>) => Schema.Record(Schema.String, item),
    wrap: (item: unknown) => ({ item })
  }
])("a server notices a field that it would skip in $place", ({ around, wrap }) => {
  const isSkipping = skipsField(around(Item))
  const { encode } = codec<unknown>(around(Wider))
  // The plain codec takes over after 100 values.
  for (let n = 0; n < 120; n++) {
    assert.isFalse(isSkipping(encode(wrap({ n }))))
    assert.isTrue(isSkipping(encode(wrap({ n, bonus: 0 }))))
  }
})

it("a server finds no unknown field in the values of its own schema", { tags: "slow" }, () => {
  let checked = 0
  const refused = [...new Set([...exact, ...lossy, ...Object.keys(constructed)])].filter((name) => {
    const schema = Schema.Struct({ field: schemaOf(name) })
    const made = Result.try(() => codec(schema))
    if (Result.isFailure(made)) return false
    const isSkipping = skipsField(schema)
    return valuesOf(schemaOf(name), 1).some((field) => {
      const bytes = Result.try(() => made.success.encode({ field }))
      if (Result.isFailure(bytes)) return false
      checked++
      return isSkipping(bytes.success)
    })
  })
  assert.deepStrictEqual(refused, [])
  assert.isAbove(checked, 1000)
})
