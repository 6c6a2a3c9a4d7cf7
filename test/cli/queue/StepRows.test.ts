/** The history of a job in `titan queue get`. */
import { assert, it } from "vitest"
import { stepRows } from "../../../src/cli/queue/StepRows.ts"
import type { JobStep } from "../../../src/features/queue/model/Job.ts"

const pay: JobStep = { name: "pay", kind: "step", state: "failed", at: new Date(0), result: undefined }

it("a history has a line for each failure and wait, without control characters", () => {
  const rows = stepRows([
    { ...pay, error: { name: "Declined", message: "no funds" } },
    { ...pay, error: { name: "Error", message: "a\n\u001b[2J" }, isRetried: true },
    { ...pay, state: "waiting" },
    { ...pay, name: "stop", kind: "message", state: "waiting", at: undefined }
  ])
  assert.deepStrictEqual(rows.map((row) => row.join("|").replace(/ {2,}/g, "|")), [
    "steps|pay|step|failed at 1970-01-01T00:00:00.000Z|Declined: no funds",
    `|pay|step|failed (retried) at 1970-01-01T00:00:00.000Z|"Error: a\\n\\u001b[2J"`,
    "|pay|step|waiting to retry until 1970-01-01T00:00:00.000Z",
    "|stop|message|waiting",
    `waits|for the next attempt of "pay", message "stop"`
  ])
})

it("a history of 10,000 waits has all of them, and a short summary", () => {
  const rows = stepRows(Array.from({ length: 10_000 }, () => ({ ...pay, kind: "sleep", state: "waiting" })))
  assert.lengthOf(rows, 10_001)
  assert.match(rows.at(-1)?.[1] ?? "", /^for (sleep "pay",? ){5}and 9995 more$/)
})
