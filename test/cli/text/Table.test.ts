import { assert, describe, it } from "@effect/vitest"
import * as Table from "../../../src/cli/text/Table.ts"

describe("a table", () => {
  it("aligns more rows than a call can have arguments", () => {
    const rows = Array.from({ length: 160_000 }, (_, i) => [String(i), "x"])
    assert.strictEqual(Table.format(rows).slice(0, 20), "0       x\n1       x\n")
  })
})
