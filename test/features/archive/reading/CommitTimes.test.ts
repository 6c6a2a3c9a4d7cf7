import { assert, describe, it } from "@effect/vitest"
import * as CommitTimes from "../../../../src/features/archive/reading/CommitTimes.ts"

describe("CommitTimes", () => {
  it("finds the same first crossing from names as from the earliest time of each entry", () => {
    let seed = 1
    const below = (bound: number): number => (seed = seed * 48_271 % 2_147_483_647) % bound
    const range = { first: 1, last: 20 }
    for (let round = 0; round < 300; round++) {
      const best = Array.from({ length: range.last }, () => Infinity)
      const timeMs = below(30_000)
      const spans: Array<CommitTimes.Span> = []
      while (best.includes(Infinity)) {
        const first = 1 + below(range.last)
        const skewMs = below(9000)
        const marks = best.slice(first - 1, first + below(8))
          .map((_, i) => ({ index: first + i, timeMs: 1000 * (first + i) + skewMs }))
        const times = marks.map((mark) => mark.timeMs)
        for (const [i, one] of times.entries()) best[first - 1 + i] = Math.min(one, best[first - 1 + i] ?? 0)
        const last = first + marks.length - 1
        const log = { first, last, earliestMs: Math.min(...times), latestMs: Math.max(...times) }
        spans.push(...CommitTimes.isOpen(log, timeMs) ? CommitTimes.ofMarks(log, marks) : [log])
      }
      const found = CommitTimes.indicesAt(spans, range, timeMs)
      assert.strictEqual(found[0], [...best, Infinity].findIndex((one) => one > timeMs), `round ${round}`)
      assert.isAtLeast(CommitTimes.endMs(spans, range), Math.max(...best))
    }
  })
})
