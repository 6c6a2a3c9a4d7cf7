import { assert, describe, it } from "@effect/vitest"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as TestClock from "effect/testing/TestClock"
import { bootMs } from "../../../src/services/time/BootClock.ts"
import { bootTimeMs } from "../../../src/services/time/BootTime.ts"

describe("the boot clock", () => {
  it.effect("is driven by a test's clock", () =>
    Effect.gen(function*() {
      const clock = yield* Clock.Clock
      const beganMs = bootMs(clock)
      yield* TestClock.adjust("1500 micros")
      assert.strictEqual(bootMs(clock) - beganMs, 1.5)
    }))

  it.live("is the machine's in a program", () =>
    Effect.gen(function*() {
      const beforeMs = bootTimeMs()
      const nowMs = bootMs(yield* Clock.Clock)
      assert.isTrue(beforeMs <= nowMs && nowMs <= bootTimeMs())
    }))
})
