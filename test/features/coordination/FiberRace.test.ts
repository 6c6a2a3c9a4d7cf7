import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import { raceFiber } from "../../../src/features/coordination/FiberRace.ts"

/** Takes 10 ms, or 5 ms from its interruption. */
const work = Effect.onInterrupt(Effect.as(Effect.sleep(10), "work"), () => Effect.sleep(5))

const start = Effect.fnUntraced(function*(rivalMs: number, replacement: Effect.Effect<string> | undefined) {
  const rival = yield* Effect.forkChild(rivalMs === 0 ? Effect.void : Effect.sleep(rivalMs), { startImmediately: true })
  const race = yield* Effect.forkChild(raceFiber(work, rival, () => replacement), { startImmediately: true })
  return { race, rival }
})

it.effect.each([0, 2])(
  "a rival that ends after %i ms wins once the effect has cleaned up",
  (rivalMs) =>
    Effect.gen(function*() {
      const { race } = yield* start(rivalMs, Effect.succeed("rival"))
      yield* TestClock.adjust(rivalMs + 4)
      assert.isUndefined(race.pollUnsafe())
      yield* TestClock.adjust(1)
      assert.deepStrictEqual(race.pollUnsafe(), Exit.succeed("rival"))
    })
)

it.effect("the effect goes on if the end of the rival has no replacement", () =>
  Effect.gen(function*() {
    const { race } = yield* start(2, undefined)
    yield* TestClock.adjust(10)
    assert.deepStrictEqual(race.pollUnsafe(), Exit.succeed("work"))
  }))

it.effect("an interruption waits for the effect, and spares the rival", () =>
  Effect.gen(function*() {
    const { race, rival } = yield* start(100, Effect.succeed("rival"))
    race.interruptUnsafe()
    yield* TestClock.adjust(4)
    assert.isUndefined(race.pollUnsafe())
    yield* TestClock.adjust(1)
    assert.isTrue(Exit.hasInterrupts(yield* Fiber.await(race)))
    assert.isUndefined(rival.pollUnsafe())
  }))
