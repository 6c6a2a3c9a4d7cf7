import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { capture, enter } from "../../../src/promise/sql/NestedCalls.ts"

it.each([["22.19.0", false], ["24.0.0", true]])("enter on Node %s encloses its caller: %s", (node, isEnclosed) => {
  const entered = enter(node)
  const provide = capture()
  entered?.leave()
  assert.strictEqual(provide(Effect.void) !== Effect.void, isEnclosed)
})
