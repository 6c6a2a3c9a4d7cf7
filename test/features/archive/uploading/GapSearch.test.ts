import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { GapSearch } from "../../../../src/features/archive/uploading/GapSearch.ts"

const bases = [0, 99_000, 100_000].map((index) => ({ index, timeMs: index, name: "", sizeBytes: 0 }))

/** A history with one log for each entry, except for the missing one. */
const make = (missing: number) => {
  const state = { missing, listed: 0 }
  const search = new GapSearch((from) =>
    Stream.range(from, 100_000, 1000).pipe(
      Stream.filter((index) => index !== state.missing),
      Stream.map((index) => {
        state.listed++
        return { first: index, last: index }
      })
    )
  )
  return { state, search, find: Effect.map(search.find(bases, []), (gap) => gap?.afterIndex) }
}

describe("the search for gaps", () => {
  it.effect("finds an old gap in its turn, and reports it until it is filled", () =>
    Effect.gen(function*() {
      const { find, state } = make(20_000)
      assert.isUndefined(yield* find)
      assert.isAtMost(state.listed, 22_000)
      assert.deepStrictEqual([yield* find, yield* find], [19_999, 19_999])
      state.missing = -1
      assert.isUndefined(yield* find)
    }))

  it.effect("finds a gap before the latest base at once", () =>
    Effect.map(make(99_500).find, (afterIndex) => assert.strictEqual(afterIndex, 99_499)))

  it.effect("lists the history only once for the beginning of a cluster", () =>
    Effect.gen(function*() {
      const { search, state } = make(7)
      assert.strictEqual(yield* search.findOwnBeginning(99_000), 7)
      state.listed = 0
      assert.deepStrictEqual([yield* search.findOwnBeginning(100_000), state.listed], [7, 1])
    }))
})
