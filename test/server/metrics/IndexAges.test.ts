import { assert, it } from "@effect/vitest"
import { IndexAges } from "../../../src/server/metrics/IndexAges.ts"

it("the age of an index is at most a little too low, with few marks for a long time", () => {
  const ages = new IndexAges()
  const seconds = 200_000
  for (let second = 1; second <= seconds; second++) ages.mark(10 * second, 1000 * second)
  assert.isBelow(ages.size, 1500)
  for (let second = 1; second <= seconds; second += 97) {
    const found = ages.ageMs(10 * second - 3, 1000 * seconds)
    const trueMs = 1000 * (seconds - second)
    assert.isAtMost(found, trueMs)
    assert.isAtLeast(found, 0.95 * trueMs)
  }
  assert.strictEqual(ages.ageMs(10 * seconds + 1, 2000 * seconds), 0)
})
