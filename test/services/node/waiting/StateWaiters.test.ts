import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { StateWaiters } from "../../../../src/services/node/waiting/StateWaiters.ts"
import { node } from "../../../domain/Given.ts"

/** Callers that wait until `end` is called. */
const make = Effect.gen(function*() {
  const state = node()
  let isOver = false
  const run = Effect.runForkWith(yield* Effect.context<never>())
  const waiting = new StateWaiters({ state: () => state, run }, () => !isOver)
  const end = () => {
    isOver = true
    waiting.observe()
  }
  return { waiting, end }
})

describe("callers that wait for the node", () => {
  it.effect("go on in portions, so that the process does other work in between", () =>
    Effect.gen(function*() {
      const { end, waiting } = yield* make
      let resumed = 0
      const caller = Effect.andThen(waiting.ended, Effect.sync(() => resumed++))
      yield* Effect.replicateEffect(Effect.forkChild(caller, { startImmediately: true }), 5000)
      end()
      const seen = new Set<number>()
      for (let i = 0; i < 100; i++) {
        seen.add(resumed)
        yield* Effect.yieldNow
      }
      assert.isAbove(seen.size, 4)
      assert.strictEqual(resumed, 5000)
    }))

  it.effect("don't wait if they come later, or give up", () =>
    Effect.gen(function*() {
      const { end, waiting } = yield* make
      const caller = yield* Effect.forkChild(waiting.ended, { startImmediately: true })
      assert.strictEqual(waiting.size, 1)
      yield* Fiber.interrupt(caller)
      assert.strictEqual(waiting.size, 0)
      end()
      yield* waiting.ended
    }))
})
