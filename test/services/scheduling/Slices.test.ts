import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { perTurn } from "../../../src/services/scheduling/Slices.ts"

describe("perTurn", () => {
  it.effect("lets a few callers go on in each turn of the event loop, in order", () =>
    Effect.gen(function*() {
      const turn = Effect.callback<void>((resume) => void setImmediate(() => resume(Effect.void)))
      const opening = perTurn(10)
      const begun: Array<number> = []
      const ask = (id: number) =>
        Effect.forkChild(Effect.andThen(opening, Effect.sync(() => begun.push(id))), { startImmediately: true })
      const fibers = yield* Effect.forEach(Array.from({ length: 100 }, (_, id) => id), ask)
      assert.lengthOf(begun, 10)
      if (fibers[50] !== undefined) yield* Fiber.interrupt(fibers[50])
      while (begun.length < 99) {
        const before = begun.length
        yield* turn
        assert.isAtMost(begun.length - before, 10)
      }
      assert.deepStrictEqual(begun, Array.from({ length: 100 }, (_, id) => id).filter((id) => id !== 50))
      yield* Effect.repeat(turn, { times: 3 })
      // Begins again after it has been idle.
      for (let id = 100; id < 115; id++) yield* ask(id)
      assert.lengthOf(begun, 109)
      yield* Effect.repeat(turn, { times: 3 })
      assert.lengthOf(begun, 114)
    }))
})
