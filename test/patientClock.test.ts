import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import { onTestFinished, vi } from "vitest"

it.effect("the TestClock waits for a woken fiber although the machine stands still", () =>
  Effect.gen(function*() {
    vi.useFakeTimers({ toFake: ["setTimeout", "clearTimeout"] })
    onTestFinished(() => void vi.useRealTimers())
    let steps = 0
    yield* Effect.forkChild(Effect.gen(function*() {
      yield* Effect.sleep(1)
      for (; steps < 50; steps++) {
        vi.advanceTimersByTime(2000)
        yield* Effect.yieldNow
      }
    }))
    yield* TestClock.adjust(1)
    assert.strictEqual(steps, 50)
  }))

it.effect("the TestClock moves on beside a fiber that never rests", () =>
  Effect.gen(function*() {
    yield* Effect.forkChild(Effect.delay(Effect.forever(Effect.yieldNow), 1))
    const later = yield* Effect.forkChild(Effect.sleep(2))
    yield* TestClock.adjust(2)
    assert.isDefined(later.pollUnsafe())
  }))
