import { assert, describe, it } from "@effect/vitest"
import * as SchemaBinary from "effect/encoding/SchemaBinary"
import * as Schema from "effect/Schema"
import { begin } from "../../../../src/services/machine/state/Conversion.ts"
import { skipping } from "../../../../src/services/machine/state/OwnTrees.ts"

const skips = ({ ast }: Schema.Constraint, value: unknown): boolean =>
  skipping(ast, () => "converted")(value, begin()) ===
  value

const Account = Schema.Struct({ cents: Schema.Int, note: Schema.optional(Schema.String) })

describe("a value that is its own tree", () => {
  it("needs no conversion, in any order of its fields", () => {
    for (const value of [{ cents: 1 }, { note: "", cents: 1 }]) assert.isTrue(skips(Account, value))
  })

  it("has nothing that a conversion would change, drop or refuse", () => {
    const hidden = Object.defineProperty({ cents: 1 }, "note", { value: "" })
    const others = [{ cents: 0.5 }, { note: "" }, { cents: 1, more: 1 }, { cents: 1, note: undefined }, hidden]
    for (const value of [...others, Object.create({ cents: 1 }), null]) assert.isFalse(skips(Account, value))
    for (const cents of [Schema.FiniteFromString, Schema.Int.pipe(SchemaBinary.fieldId(1))]) {
      assert.isFalse(skips(Schema.Struct({ cents }), { cents: 1 }))
    }
  })
})
