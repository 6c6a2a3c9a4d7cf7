import { assert, it } from "@effect/vitest"
import { current, describeMixed } from "../../../../src/services/node/comparisons/Runtime.ts"

it("the versions of Effect and Node are named unless all servers have the same", () => {
  const beside = (runtime: string) => describeMixed("n1", [{ id: "n1", runtime: current() }, { id: "n2", runtime }])
  assert.isUndefined(beside(current()))
  assert.include(beside("Effect 4.0.0"), `n1 has ${current()}, n2 has Effect 4.0.0`)
})
