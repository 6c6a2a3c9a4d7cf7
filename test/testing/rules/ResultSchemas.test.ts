import { assert, it } from "@effect/vitest"
import * as Schema from "effect/Schema"
import * as Reply from "../../../src/services/machine/encoding/Reply.ts"
import { codec } from "../../../src/services/machine/encoding/ValueCodec.ts"
import { type Computed, differInForm } from "../../../src/testing/rules/ResultSchemas.ts"

const computed = <A>(schema: Schema.Codec<A>, value: A): Computed => ({ schema, reply: Reply.of(codec(schema), value) })

it("the results of two releases may differ only if one uses a part that the other lacks", () => {
  const old = computed(Schema.Struct({ total: Schema.Int }), { total: 1 })
  const Next = Schema.Struct({ total: Schema.Int, note: Schema.optionalKey(Schema.String) })
  const noted = computed(Next, { total: 1, note: "a" })
  assert.isTrue(differInForm(old, noted))
  assert.isTrue(differInForm(noted, old))
  assert.isFalse(differInForm(old, computed(Next, { total: 2 })))
  assert.isFalse(differInForm(noted, computed(Next, { total: 1, note: "b" })))
  assert.isFalse(differInForm(noted, { ...old, reply: Reply.failure("thrown") }))
})
