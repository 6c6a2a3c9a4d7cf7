import { assert, it } from "@effect/vitest"
import { Savepoints } from "../../../../src/features/sql/model/Savepoints.ts"

it.each(
  [
    ["release", "a", 2, "ab"],
    ["rollback to", "a", 2, "aba"],
    ["release", "b", 1, "a"],
    ["rollback to", "c", 3, "abac"],
    ["release", "x", undefined, "abac"],
    ["rollback to", "x", undefined, "abac"]
  ] as const
)("after the savepoints a, b, a and c, `%s %s` finds position %s and leaves %s", (kind, name, found, left) => {
  const savepoints = new Savepoints<{ name: string; at: number }>()
  for (const [at, one] of ["a", "b", "a", "c"].entries()) savepoints.add({ name: one, at })
  assert.strictEqual(savepoints.unwind(kind, name)?.at, found)
  assert.strictEqual(savepoints.all.map((one) => one.name).join(""), left)
})
