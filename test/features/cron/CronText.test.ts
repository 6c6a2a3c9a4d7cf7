import { assert, describe, it } from "@effect/vitest"
import * as Result from "effect/Result"
import * as CronText from "../../../src/features/cron/CronText.ts"

describe("the text of a schedule", () => {
  it("is refused like other words if it is a name that every object inherits", () => {
    for (const text of ["constructor", "__proto__"]) {
      assert.include(Result.merge(CronText.read(text)), `the schedule "${text}" is not a cron expression`)
    }
  })
})
