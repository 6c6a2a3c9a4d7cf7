import { assert, it } from "@effect/vitest"
import { wrap } from "../../../src/services/procedures/MachineError.ts"

it("keeps its message if a test runner replaces the cause with a plain copy", () => {
  const copy = { _tag: "Malformed", message: "give implement usesTime: true" } as const
  assert.strictEqual(wrap(copy).message, copy.message)
})
