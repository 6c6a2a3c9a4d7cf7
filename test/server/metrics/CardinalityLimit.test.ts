import { assert, describe, it } from "@effect/vitest"
import * as CardinalityLimit from "../../../src/server/metrics/CardinalityLimit.ts"

const make = () => CardinalityLimit.make<"failed" | "waiting" | "oldestMs">(({ failed = 0 }) => failed)

const rows = (prefix: string, count: number, failed: (i: number) => number = () => 0) =>
  Array.from({ length: count }, (_, i) => ({
    labels: { name: `${prefix}${i}` },
    values: { failed: failed(i), waiting: 1, oldestMs: i }
  }))

describe("the limit on names", () => {
  it("lists the first names and the most urgent ones, and adds up the others", () => {
    const limited = make()(rows("q", 10_000, (i) => i >= 9000 ? i - 8999 : 0), 0)
    const names = limited.map(({ labels }) => labels.name)
    assert.lengthOf(names, 201)
    assert.includeMembers(names, ["q0", "q99", "q9900", "q9999"])
    assert.deepStrictEqual(limited.at(-1), {
      labels: { name: "" },
      values: { failed: 900 * 901 / 2, waiting: 9800, oldestMs: 9899 }
    })
  })

  it("gives new names no series until earlier ones have been gone for an hour", () => {
    const limit = make()
    limit(rows("first", 100), 0)
    assert.deepStrictEqual(limit(rows("second", 3), 3_600_000).map(({ labels }) => labels.name), [""])
    assert.deepStrictEqual(limit(rows("third", 1), 3_600_001).map(({ labels }) => labels.name), ["third0"])
  })

  it("shortens long names, and keeps them apart", () => {
    const [first = "", second] = make()(rows(`a${"😀".repeat(900)}`, 2), 0).map(({ labels }) => labels.name)
    assert.notStrictEqual(first, second)
    assert.isBelow(first.length, 220)
    assert.isTrue(first.isWellFormed())
  })
})
