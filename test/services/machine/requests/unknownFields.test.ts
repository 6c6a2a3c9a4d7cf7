import { assert, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import { codec, skipsField } from "../../../../src/services/machine/encoding/ValueCodec.ts"

const Item = Schema.Struct({ n: Schema.Int })
const Wider = Schema.Struct({ n: Schema.Int, bonus: Schema.optionalKey(Schema.Int) })

it.each([
  { place: "a struct", around: (item: Schema.Codec<any>) => item, wrap: (item: unknown) => item },
  { place: "an array", around: (item: Schema.Codec<any>) => Schema.Array(item), wrap: (item: unknown) => [item, item] },
  {
    place: "a record",
    around: (item: Schema.Codec<any>) => Schema.Record(Schema.String, item),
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
