import { assert, it } from "@effect/vitest"
import type { Report } from "../../../../src/services/node/comparisons/ComparisonVerdict.ts"
import { current, describeMixed } from "../../../../src/services/node/comparisons/Runtime.ts"

it("the versions of Effect and Node are named unless all servers have the same", () => {
  const own: Report = { id: "n1", hashes: [], costMs: 0, diverged: [], mayReplace: true }
  const beside = (other: Partial<Report>) => describeMixed("n1", [own, { ...own, id: "n2", ...other }])
  assert.isUndefined(beside({ runtime: current() }))
  assert.include(beside({ runtime: "Effect 4.0.0" }), `n1 has ${current()}, n2 has Effect 4.0.0`)
  assert.include(beside({}), "n2 has unknown versions")
})
