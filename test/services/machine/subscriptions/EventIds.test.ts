import { assert, it } from "@effect/vitest"
import { EventIds } from "../../../../src/services/machine/subscriptions/EventIds.ts"

it("keeps the ids of entries through two recoveries, and gives later entries their own", () => {
  const ids = new EventIds()
  for (const [index, term] of [[3, 0], [5, 2], [7, 2], [9, 4]] as const) ids.add(index, term, 0)
  ids.renumber({ after: 6, by: 100 })
  ids.add(300, 4, 0)
  ids.renumber({ after: 108, by: 1000 })
  const copy = new EventIds()
  copy.restore(ids.capture())
  assert.deepStrictEqual([3, 5, 107, 1109, 1300].map((index) => copy.idOf(index, 1)), [
    "0-3-1",
    "2-5-1",
    "2-7-1",
    "4-9-1",
    "4-300-1"
  ])
})

it("forgets the terms of events that have left the history", () => {
  const ids = new EventIds()
  for (let term = 1; term <= 100; term++) ids.add(10 * term, term, 10 * term - 15)
  assert.deepStrictEqual(ids.capture()?.spans.map(({ term }) => term), [98, 99, 100])
})
