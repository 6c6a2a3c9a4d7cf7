import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import * as TestClock from "effect/testing/TestClock"
import * as Moment from "../../../src/cli/data/Moment.ts"

const parse = (at?: string, atRevision?: number) =>
  Moment.parse({ at: Option.fromUndefinedOr(at), atRevision: Option.fromUndefinedOr(atRevision) })

const timeMs = Date.UTC(2026, 11, 29, 14, 3, 7)

describe("--at", () => {
  it.effect("takes times with a zone, and times before now", () =>
    Effect.gen(function*() {
      yield* TestClock.setTime(timeMs + 600_000)
      const cases = {
        "2026-12-29T14:03:07Z": 0,
        "2026-12-29t14:03z": -7000,
        "2026-12-29 15:03:07.25+01:00": 250,
        "2026-12-29 08:33:07,9999 -0530": 999,
        "2026-12-29 16:03:07+02": 0,
        "10 minutes ago": 0,
        "1.5h ago": -4_800_000
      }
      for (const [text, ms] of Object.entries(cases)) {
        assert.deepStrictEqual(yield* parse(text), { timeMs: timeMs + ms })
      }
      assert.deepStrictEqual([yield* parse(), yield* parse(undefined, 7)], [{}, { index: 7 }])
    }))

  it.effect("refuses all else with a usage error that shows what is possible", () =>
    Effect.gen(function*() {
      yield* TestClock.setTime(timeMs)
      const cases = [
        [parse("2026-12-29 14:03:07"), "no zone. Add Z for UTC or an offset, as in 2026-12-29T14:03:07Z"],
        [parse("2026-02-30T14:03:07Z"), "no such date"],
        [parse("2026-12-29T25:00:00Z"), "no such date"],
        [parse("2026-12-29T14:03:07+25:00"), "expected a time with a zone"],
        [parse("2026-12-29"), "expected a time with a zone"],
        [parse("4013741441031"), "use --at-revision"],
        [parse("10 ago"), "one number and its unit"],
        [parse("-5 minutes ago"), "one number and its unit"],
        [parse("1 minute ago", 7), "exclude each other"],
        [parse(undefined, -1), "from 0"]
      ] as const
      for (const [parsing, text] of cases) {
        const { exitCode, message } = yield* Effect.flip(parsing)
        assert.strictEqual(exitCode, 2)
        assert.include(message, text)
      }
    }))
})
