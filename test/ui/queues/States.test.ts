/** The states of jobs, and links to them. */
import { assert, describe, it } from "@effect/vitest"
import { hasOnlyId, linkToJob, linkToQueue, parseRoute } from "../../../src/ui/dashboard/queues/States.ts"

describe("the link to a queue", () => {
  it("keeps any name", () => {
    for (const name of ["emails", "failed/emails", "../a", "ü %2F?#", "/"]) {
      const rest = decodeURIComponent(linkToQueue(name, "failed").replace("#/queues/", ""))
      assert.deepStrictEqual(parseRoute(rest), { name, state: "failed" })
      const toJob = decodeURIComponent(linkToJob(name, name).replace("#/queues/", ""))
      assert.deepStrictEqual(parseRoute(toJob), { name, state: "waiting", id: name })
    }
  })
})

describe("a completed job", () => {
  it("can't run again if only its id is kept", () => {
    assert.isTrue(hasOnlyId({ state: "completed", payload: null, isCut: false }))
    // The list leaves out long payloads.
    assert.isFalse(hasOnlyId({ state: "completed", payload: null, isCut: true }))
    assert.isFalse(hasOnlyId({ state: "completed", payload: "1", isCut: false }))
  })
})
