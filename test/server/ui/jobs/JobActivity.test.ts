/** The pages of a job's history. */
import { assert, it } from "vitest"
import type { JobStep } from "../../../../src/features/queue/model/Job.ts"
import { pageOf } from "../../../../src/server/ui/jobs/JobActivity.ts"

it("a page of 10,000 steps has 100 with short errors, and names the open waits", () => {
  const error = { name: "Error", message: "x".repeat(1000) }
  const failed = (i: number): JobStep => ({
    name: `${i}`,
    kind: "step",
    state: "failed",
    at: undefined,
    result: undefined,
    error
  })
  const steps = Array.from({ length: 9999 }, (_, i) => failed(i))
  steps.push({ name: "go", kind: "message", state: "waiting", at: undefined, result: undefined })
  for (const [from, first] of [[undefined, 9900], [-1, 0], [250, 250], [20_000, 9900]] as const) {
    const page = pageOf(steps, from)
    assert.deepInclude(page, { stepsFrom: first, stepCount: 10_000, waitsFor: `message "go"` })
    assert.lengthOf(page.steps, 100)
    assert.deepInclude(page.steps[0], { name: `${first}`, error: { name: "Error", message: `${"x".repeat(200)}…` } })
  }
})
