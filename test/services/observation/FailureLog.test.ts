import { assert, it } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Data from "effect/Data"
import { formatFailure } from "../../../src/services/observation/FailureLog.ts"

class Refused extends Data.TaggedError("Refused")<{ readonly message?: string; readonly cause?: unknown }> {}

it("an expected error is logged in one line, and a defect or an exception with its stack", () => {
  assert.deepStrictEqual(formatFailure("a run has failed", Cause.fail(new Refused({ message: "no" }))), [
    "a run has failed: no"
  ])
  assert.deepStrictEqual(formatFailure("a run has failed", Cause.fail(new Refused({}))), ["a run has failed: Refused"])
  const exception = new TypeError("x is not a function")
  const wrapped = new Refused({ message: "no", cause: exception })
  for (const cause of [Cause.die(new Refused({})), Cause.fail(exception), Cause.fail(wrapped), Cause.fail("no")]) {
    assert.deepStrictEqual(formatFailure("a run has failed", cause), ["a run has failed", cause])
  }
})
