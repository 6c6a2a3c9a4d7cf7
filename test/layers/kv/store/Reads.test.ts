import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { randomBelow } from "../../../domain/Given.ts"
import { all, get, itemsOf, make, put } from "./coordinated.ts"

describe("a sorted read with a limit over thousands of keys", () => {
  it.effect("returns the first ones of all, although it drops others on the way", () =>
    Effect.gen(function*() {
      const { read, run } = make()
      const below = randomBelow(3)
      const written = Array.from({ length: 3500 }, (_, i) => ({ key: `k${1000 + i}`, value: `${1000 + below(2000)}` }))
      for (const { key, value } of written) yield* run(put(key, value))
      for (const descending of [false, true]) {
        // The sort is stable, so equal values stay in the order of their keys.
        const expected = written.toSorted((a, b) => (descending ? -1 : 1) * (Number(a.value) - Number(b.value)))
        for (const limit of [1, 2, 7, 1100, 3499, 3500]) {
          const answer = yield* read(get(all, { sortBy: "value", descending, limit }))
          assert.deepStrictEqual(itemsOf(answer), expected.slice(0, limit).map(({ key, value }) => `${key}=${value}`))
          assert(answer._tag === "Done")
          assert.deepInclude(answer.result, { count: 3500, more: limit < 3500 })
        }
      }
    }))
})
