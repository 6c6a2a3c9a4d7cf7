import { assert, describe, it } from "@effect/vitest"
import { TextCache } from "../../../../src/features/sql/model/TextCache.ts"
import { memoryGrowth } from "../../../heldMemory.ts"

describe("a cache of statements", () => {
  it("does not hold the scripts that they were cut from", { tags: "slow" }, () => {
    const cache = new TextCache<number>()
    const growth = memoryGrowth()
    for (let i = 10; i < 50; i++) cache.set(`select ${i} from orders;`.padEnd(500_000).slice(0, 21), i)
    assert.isBelow(growth().heap, 5e6)
    assert.strictEqual(cache.get("select 10 from orders"), 10)
  })
})
