import { assert, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import { Patience } from "../../../src/features/coordination/WaitLimit.ts"

it("a wait lasts until its last fraction of a millisecond has passed", () => {
  const clock = Effect.runSync(Clock.clockWith(Effect.succeed))
  let now = 0n
  const patience = new Patience("a", 10, { ...clock, monotonicTimeNanosUnsafe: () => now })
  const left = [0n, 9_000_001n, 9_999_999n, 10_000_000n].map((at) => {
    now = at
    return patience.leftMs
  })
  assert.deepStrictEqual(left, [10, 1, 1, 0])
})

it.effect("a request without an answer ends a second after the wait, with the time that the caller gave", () =>
  Effect.gen(function*() {
    const patience = new Patience("a", 2000, yield* Clock.Clock)
    const waiting = yield* Effect.forkChild(Effect.flip(patience.untilAnswered(Effect.never)))
    yield* TestClock.adjust(2999)
    assert.isUndefined(waiting.pollUnsafe())
    yield* TestClock.adjust(1)
    assert.deepInclude(yield* Fiber.join(waiting), { _tag: "NoLeader", deadlineMs: 2000 })
  }))
