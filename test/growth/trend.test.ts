import { assert, describe, it } from "@effect/vitest"
import { growing, type Sample } from "./trend.ts"

const judged = (at: (i: number) => Partial<Sample>): ReadonlyArray<string> =>
  growing(Array.from({ length: 18 }, (_, i) => ({ heap: 0, buffers: 0, handles: 0, disk: 0, rounds: i, ...at(i) })))

describe("the check of growth", () => {
  it.for(["heap", "buffers", "handles", "disk"])("reports steady growth of %s", (resource) => {
    assert.deepEqual(judged((i) => ({ [resource]: i * 1e6 })), [`${resource} grew from 6000000 to 15000000`])
  })

  it("accepts a warm-up, and peaks", () => {
    assert.isEmpty(judged((i) => ({ heap: Math.min(i, 6) * 1e7, disk: i % 3 * 1e7 })))
  })
})
