import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { pauseMs } from "../../../src/services/client/ClientCall.ts"

const limits = { attemptMs: 1000, backoffMsMax: 500, backoffMsMin: 25, deadlineMs: 5000 }

describe("the pauses between rounds of attempts", () => {
  it.effect("stay short for as long as an election takes", () =>
    Effect.gen(function*() {
      for (let round = 0, waitedMs = 0; waitedMs < 250; round++) {
        const ms = yield* pauseMs(round, limits)
        assert.isBelow(ms, 150, `after ${waitedMs} ms`)
        waitedMs += ms
      }
      assert.isAtMost(yield* pauseMs(6, limits), 100)
    }))

  it.effect("grow to their maximum in a longer outage", () =>
    Effect.gen(function*() {
      for (const round of [14, 100, 10_000]) assert.closeTo(yield* pauseMs(round, limits), 375, 125)
    }))
})
