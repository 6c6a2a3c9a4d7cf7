import { expect, it } from "vitest"
import { GroupChanges } from "../../../../src/features/sql/model/Changes.ts"

it("the changes of a group become gaps after 64 MiB, and each transaction keeps its end", () => {
  const changes = new GroupChanges()
  const half = 32 << 20
  for (const [table, bytes] of [["a", half], ["b", half], ["a", 1], ["c", 1]] as const) {
    changes.add([{ shape: { table, columns: ["n"] }, rows: new Uint8Array(bytes) }])
  }
  const lines = changes.all.map(({ isEnd, rows, shape }) => `${shape.table} ${isEnd ? "end" : rows.length || "gap"}`)
  expect(lines).toEqual([`a ${half}`, "a end", `b ${half}`, "b end", "a gap", "a end", "c gap", "c end"])
})
