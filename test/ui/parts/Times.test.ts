/** Times relative to now. */
import { assert, describe, it } from "@effect/vitest"
import { relative } from "../../../src/ui/dashboard/parts/Times.tsx"

describe("times", () => {
  it("are shown relative to now", () => {
    const now = 1_000_000_000_000
    const distances = [0, 5000, -5000, -600_000, 7_200_000, -259_200_000]
    assert.deepStrictEqual(distances.map((ms) => relative(now + ms, now)), [
      "now",
      "in 5 s",
      "5 s ago",
      "10 min ago",
      "in 2 h",
      "3 days ago"
    ])
  })
})
