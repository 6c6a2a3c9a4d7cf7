/**
 * The pauses between attempts.
 */
import { assert, describe, it } from "@effect/vitest"
import { toStoredOptions } from "../../../../src/features/queue/client/OptionChecks.ts"
import { pauseMs } from "../../../../src/features/queue/client/RetryBackoff.ts"

describe("the pause after an attempt", () => {
  it("grows up to the longest one", () => {
    const backoff = { firstMs: 1000, factor: 2, longestMs: 5000 }
    assert.deepStrictEqual([1, 2, 3, 4, 10_000].map((attempts) => pauseMs(backoff, attempts)), [
      1000,
      2000,
      4000,
      5000,
      5000
    ])
  })

  it("is stored with a number for a factor that is text, because workers ignore terms with text", () => {
    const terms = toStoredOptions({ backoff: { first: 50, factor: "3" as never } })
    assert.deepStrictEqual(terms?.backoff, { firstMs: 50, factor: 3, longestMs: 300_000 })
  })

  it("stays 0 after any number of attempts", () => {
    assert.strictEqual(pauseMs({ firstMs: 0, factor: 2, longestMs: 5000 }, 2000), 0)
  })
})
