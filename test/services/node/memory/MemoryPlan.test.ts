import { assert, it } from "@effect/vitest"
import { decide } from "../../../../src/services/node/memory/MemoryPlan.ts"

it.for(
  [
    ["accepts everything up to the limit", 1590, 1590, 0, "Fits Fits Fits"],
    ["refuses bulk data first", 1591, 1591, 0, "Full Fits Fits"],
    ["bounds the reserve", 1991, 1991, 0, "Full Full Fits"],
    ["spares a small state beside a huge one", 9000, 90, 0, "Fits Fits Fits"],
    ["keeps the reserve beside a huge state", 9000, 91, 0, "Full Fits Fits"],
    ["delays growth until earlier growth is weighed", 800, 800, 401, "Later Fits Fits"]
  ] as const
)("the plan %s", ([, used, stateBytes, unweighedBytes, expected]) => {
  const verdicts = (["Growth", "Reserve", "None"] as const).map((demand) =>
    decide({ max: 1600, used, states: 2 }, { stateBytes, unweighedBytes, commandBytes: 10, demand: () => demand })
  )
  assert.strictEqual(verdicts.join(" "), expected)
})
