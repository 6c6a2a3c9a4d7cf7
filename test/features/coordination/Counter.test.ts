/**
 * Counters on a cluster in simulated time.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Counter from "../../../src/features/coordination/Counter.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { as, started } from "./programs.ts"

const { whileTimePasses } = TestCluster

describe("a counter", () => {
  it.effect("gives out every number once, alone and in blocks", () =>
    Effect.gen(function*() {
      const { program } = yield* started
      const taken: Array<number> = []
      const user = (i: number) =>
        Effect.gen(function*() {
          let before = 0
          for (let k = 0; k < 10; k++) {
            const { first, last } = (i + k) % 3 === 0
              ? yield* Counter.take("rows", 7)
              : yield* Effect.map(Counter.next("rows"), (id) => ({ first: id, last: id }))
            assert.isAbove(first, before)
            before = last
            for (let id = first; id <= last; id++) taken.push(id)
          }
        })
      const users = Array.from({ length: 10 }, (_, i) => as(program())(user(i)))
      yield* whileTimePasses(Effect.all(users, { concurrency: "unbounded" }))
      assert.deepStrictEqual(taken.toSorted((a, b) => a - b), Array.from({ length: taken.length }, (_, i) => i + 1))
      assert.strictEqual(yield* whileTimePasses(as(program())(Counter.next("others"))), 1)
      assert.deepStrictEqual(yield* whileTimePasses(as(program())(Counter.take("blocks", 5))), { first: 1, last: 5 })
    }))

  it.effect("refuses a size that is no number, and a key that is no counter", () =>
    Effect.gen(function*() {
      const { program } = yield* started
      const store = program()
      for (const count of [0, -1, 1.5, 1e12]) {
        assert.strictEqual((yield* Effect.flip(as(store)(Counter.take("rows", count))))._tag, "Malformed")
      }
      yield* whileTimePasses(store.put("_titan/counters/rows/", "abc"))
      assert.strictEqual((yield* Effect.flip(whileTimePasses(as(store)(Counter.next("rows")))))._tag, "Malformed")
    }))
})
