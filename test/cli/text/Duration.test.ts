import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Duration from "../../../src/cli/text/Duration.ts"

describe("a duration on the command line", () => {
  it.effect("needs a unit, and the error suggests seconds", () =>
    Effect.gen(function*() {
      const texts = ["500ms", "30s", "1.5 s", "5min", "5m", "2h", "10 minutes", "5 days", "1d"]
      const parsed = yield* Effect.forEach(texts, (text) => Duration.parseMs("TTL", text))
      assert.deepStrictEqual(parsed, [500, 30_000, 1500, 300_000, 300_000, 7_200_000, 600_000, 432_000_000, 86_400_000])
      for (const text of ["", "s", "-5s", "0s", "5 years", "1e3s", "Infinity", "-5 seconds"]) {
        const { message } = yield* Effect.flip(Duration.parseMs("TTL", text))
        assert.include(message, `TTL ${text}: expected a duration above 0 in ms, s, min, h or d`)
      }
      for (const msMin of [0, 1] as const) {
        const { message } = yield* Effect.flip(Duration.parseMs("TTL", "30", msMin))
        assert.strictEqual(message, "TTL 30: the unit is missing; did you mean 30s?")
      }
    }))

  it.effect("can be 0, with or without a unit, where the flag allows it", () =>
    Effect.gen(function*() {
      for (const text of ["0", "0s", "0 min"]) assert.strictEqual(yield* Duration.parseMs("--wait", text, 0), 0)
      for (const text of ["", "s", "-5s"]) {
        assert.include((yield* Effect.flip(Duration.parseMs("--wait", text, 0))).message, "expected a duration in ms")
      }
    }))
})
