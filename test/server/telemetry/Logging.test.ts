/** Tests the formats of log lines. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import { stripVTControlCharacters } from "node:util"
import * as Logging from "../../../src/server/telemetry/Logging.ts"

describe("the log of a server", () => {
  it("is pretty on a terminal and JSON elsewhere, unless a format is given", () => {
    assert.strictEqual(Logging.resolveFormat("auto", true), "pretty")
    assert.strictEqual(Logging.resolveFormat("auto", false), "json")
    assert.strictEqual(Logging.resolveFormat("logfmt", true), "logfmt")
  })

  it.live("has one line for each message on a terminal", () =>
    Effect.gen(function*() {
      const lines: Array<string> = []
      const logger = Logger.map(Logging.pretty, (line) => void lines.push(stripVTControlCharacters(line)))
      yield* Effect.logInfo("took a snapshot").pipe(
        Effect.annotateLogs({ node: "n1", index: 7, problem: "no \"room\"\nleft", nothing: "" }),
        Effect.provide(Logger.layer([logger]))
      )
      const [line = "", ...others] = lines
      assert.deepStrictEqual(others, [])
      assert.match(line, /^\d\d:\d\d:\d\d\.\d\d\dZ INFO {2}took a snapshot /)
      assert.isTrue(line.endsWith(` node=n1 index=7 problem="no \\"room\\"\\nleft" nothing=""`), line)
    }))
})
