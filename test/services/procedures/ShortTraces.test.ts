import { assert, it } from "@effect/vitest"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import { rulesOf } from "../../../src/services/procedures/Handlers.ts"
import { Hold } from "./seats.ts"

it("a handler with declared errors that throws runs once, and its exception has only the place", () => {
  const limit = Error.stackTraceLimit
  let runs = 0
  const { apply } = rulesOf(
    [Hold],
    { state: Schema.Unknown, initial: null },
    {
      Hold: () => {
        runs++
        throw new Error("a bug")
      }
    }
  )
  const { stack } = Object(Result.merge(Result.try(() => apply(null, { _tag: "Hold" }, { index: 1, term: 1 }))))
  assert.match(stack, /^Error: a bug\n.*ShortTraces\.test\.ts.*$/)
  assert.deepStrictEqual([runs, Error.stackTraceLimit], [1, limit])
})
