/** Tests what a screen reader says about the problems of a cluster. */
import { assert, it } from "@effect/vitest"
import * as Limits from "../../../src/server/health/LimitAdvice.ts"
import { withoutAmounts } from "../../../src/ui/dashboard/parts/Header.tsx"

it("says the same while only amounts change", () => {
  const full = (used: number) => Limits.describe({ name: "store-bytes", used, max: 1 << 30 })
  assert.notStrictEqual(full(1_000_000_000), full(1_001_000_000))
  assert.strictEqual(withoutAmounts(full(1_000_000_000)), withoutAmounts(full(1_001_000_000)))
  assert.strictEqual(withoutAmounts("n3 is 12345 entries behind the leader"), "n3 is behind the leader")
  assert.strictEqual(
    withoutAmounts("n3 has not answered for 12 s; 1 more may fail before writes stop"),
    "n3 has not answered; 1 more may fail before writes stop"
  )
  assert.strictEqual(withoutAmounts("No leader for 2 min: writes wait"), "No leader: writes wait")
})
