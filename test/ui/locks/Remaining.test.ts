import { assert, it } from "@effect/vitest"
import { findRemainingMs } from "../../../src/ui/dashboard/locks/Remaining.tsx"

it("a lease counts down to 0 only by a recent answer, because it may have been renewed since", () => {
  const left = (askedMs: number, nowMs: number) =>
    findRemainingMs({ lease: "1", ttlMs: 10_000, askedMs, endsAtMs: 10_000 }, nowMs)
  assert.deepStrictEqual([left(0, 8000), left(0, 9500), left(0, 12_000)], [2000, undefined, undefined])
  assert.deepStrictEqual([left(9000, 9500), left(9000, 10_500)], [500, 0])
})
