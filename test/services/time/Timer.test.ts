import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as TestClock from "effect/testing/TestClock"
import { monotonicMs } from "../../../src/services/time/MonotonicClock.ts"
import * as Timer from "../../../src/services/time/Timer.ts"

/** Starts a timer that records when it is due. */
const started = Effect.gen(function*() {
  const clock = yield* Clock.Clock
  const now = () => monotonicMs(clock)
  const due: Array<number> = []
  const timer = Timer.make(now, () => void due.push(now()))
  const running = yield* Effect.forkChild(timer.run, { startImmediately: true })
  return { timer, due, running }
})

describe("a timer", () => {
  it.effect("is due once for each deadline, wherever it has moved", () =>
    Effect.gen(function*() {
      const { due, timer } = yield* started
      timer.arm(100)
      yield* TestClock.adjust(60)
      timer.arm(150)
      yield* TestClock.adjust(60)
      assert.deepStrictEqual(due, [])
      timer.arm(130)
      yield* TestClock.adjust(1000)
      assert.deepStrictEqual(due, [130])
      timer.arm(1200)
      timer.arm(Infinity)
      yield* TestClock.adjust(1000)
      assert.deepStrictEqual(due, [130])
      timer.arm(2150)
      yield* TestClock.adjust(1000)
      assert.deepStrictEqual(due, [130, 2150])
    }))

  it.effect("is due although it is armed again and again after its deadline", () =>
    Effect.gen(function*() {
      const { due, timer } = yield* started
      yield* TestClock.adjust(1000)
      for (let times = 0; times < 4; times++) {
        timer.arm(900)
        yield* TestClock.adjust("500 micros")
      }
      assert.isAtLeast(due.length, 1)
    }))

  it.effect("is not due any more once it has stopped", () =>
    Effect.gen(function*() {
      const { due, running, timer } = yield* started
      timer.arm(100)
      yield* Fiber.interrupt(running)
      timer.arm(50)
      yield* TestClock.adjust(1000)
      assert.deepStrictEqual(due, [])
    }))

  it.effect("stops although it was armed again by a deadline that had passed already", () =>
    Effect.gen(function*() {
      const clock = yield* Clock.Clock
      const due: Array<number> = []
      const timer: Timer.Timer = Timer.make(() => monotonicMs(clock), () => {
        due.push(monotonicMs(clock))
        timer.arm(200)
      })
      const running = yield* Effect.forkChild(timer.run, { startImmediately: true })
      yield* TestClock.adjust(100)
      timer.arm(90)
      yield* Fiber.interrupt(running)
      yield* TestClock.adjust(150)
      assert.deepStrictEqual(due, [100])
    }))
})
