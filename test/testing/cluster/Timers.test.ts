import { assert, it } from "@effect/vitest"
import { Timers } from "../../../src/testing/cluster/Timers.ts"

it("timers fire by time and then by age, also when thousands between them are cancelled", () => {
  const timers = new Timers()
  const all = Array.from({ length: 3000 }, (_, id) => ({ id, atMs: id * 37 % 101, isKept: id % 7 === 0 }))
  const fired: Array<number> = []
  for (const { atMs, id, isKept } of all) {
    const cancel = timers.add(atMs, () => void fired.push(id))
    if (!isKept) cancel()
  }
  while (timers.firstMs < Infinity) timers.fireFirst()
  const expected = all.filter(({ isKept }) => isKept).toSorted((a, b) => a.atMs - b.atMs)
  assert.deepStrictEqual(fired, expected.map(({ id }) => id))
})
