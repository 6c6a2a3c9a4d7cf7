import { assert, describe, it } from "@effect/vitest"
import { NumberedMap } from "../../src/support/NumberedMap.ts"
import { randomBelow } from "../domain/Given.ts"

const ascending = (map: Map<number, number>) => [...map].toSorted(([a], [b]) => a - b)

describe("a numbered map", () => {
  it("holds the same entries as a built-in map, in the order of their keys, after any operations", () => {
    const below = randomBelow(11)
    for (let round = 0; round < 30; round++) {
      const numbered = new NumberedMap<number>()
      const model = new Map<number, number>()
      let last = below(2 ** 30)
      for (let i = 0; i < 1500; i++) {
        const keys = [...model.keys()]
        const known = keys[below(keys.length + 1)] ?? last
        switch (below(6)) {
          case 0:
          case 1:
          case 2:
            // Some gaps are larger than a table that is worth keeping.
            last += 1 + (below(100) === 0 ? below(20_000) : below(3))
            numbered.set(last, i)
            model.set(last, i)
            break
          case 3:
            numbered.set(known, i)
            model.set(known, i)
            break
          default:
            assert.strictEqual(numbered.delete(known), model.delete(known))
        }
        if (below(500) === 0) {
          numbered.clear()
          model.clear()
        }
        assert.deepStrictEqual(
          [numbered.size, numbered.get(known), numbered.has(known)],
          [model.size, model.get(known), model.has(known)]
        )
        if (i % 50 > 0) continue
        const expected = ascending(model)
        assert.deepStrictEqual([...numbered], expected)
        assert.strictEqual(numbered.first, expected[0]?.[1])
        assert.deepStrictEqual([...new NumberedMap(numbered)], expected)
      }
    }
  })

  it("finds keys that were added below all others", () => {
    const map = new NumberedMap([[100, "a"], [101, "b"], [5, "c"], [99, "d"]])
    map.delete(100)
    map.delete(101)
    map.set(5, "e").set(3, "f")
    assert.deepStrictEqual([5, 99, 3, 4, 100].map((key) => map.get(key)), ["e", "d", "f", undefined, undefined])
    assert.strictEqual(map.size, 3)
    assert.isTrue(map.delete(5))
    assert.isFalse(map.delete(5))
    assert.isFalse(map.has(5))
  })

  it("can be changed during an iteration", () => {
    const map = new NumberedMap(Array.from({ length: 10 }, (_, i): [number, number] => [i + 1, i + 1]))
    const seen: Array<number> = []
    for (const [key] of map) {
      seen.push(key)
      if (key === 2) { for (const gone of [1, 2, 3]) map.delete(gone) }
      if (key === 10) { for (const left of map.keys()) map.delete(left) }
      if (key === 10) map.set(30_000, 0)
    }
    assert.deepStrictEqual(seen, [1, 2, 4, 5, 6, 7, 8, 9, 10, 30_000])
  })
})
