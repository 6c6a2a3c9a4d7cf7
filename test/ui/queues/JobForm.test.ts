import { assert, describe, it } from "@effect/vitest"
import { toStoredOptions } from "../../../src/features/queue/client/OptionChecks.ts"
import type { StoredOptions } from "../../../src/features/queue/model/Job.ts"
import type { AddOptions } from "../../../src/features/queue/model/JobOptions.ts"
import { copyOf, toRequest } from "../../../src/ui/dashboard/queues/JobForm.ts"

describe("the form for a new job", () => {
  it("gives a copy the options of the original", () => {
    const all: ReadonlyArray<StoredOptions> = [
      { priority: -3, attempts: 2, group: { name: " 7", limit: 4 }, timeLimitMs: 1500, keepMs: 86_400_000 },
      { backoff: { firstMs: 1000, factor: 3, longestMs: 600_000 } },
      { jitterMs: 2500, onChildFailure: "continue" },
      { backoff: { firstMs: 0, factor: 1, longestMs: 0 } }
    ]
    for (const terms of all) {
      const { options: { groupLimit, ...options }, payload } = toRequest("q", copyOf({ payload: "[1]", terms }))
      assert.deepStrictEqual([payload, toStoredOptions(options as AddOptions, groupLimit as number)], ["[1]", terms])
    }
  })

  it("leaves out empty fields, and passes mistakes on to the server", () => {
    const { options } = toRequest("q", { id: "", delay: "10", priority: "1x", attempts: "", keep: "0" })
    assert.deepStrictEqual(JSON.parse(JSON.stringify(options)), { delay: "10", priority: "1x", keep: 0 })
  })
})
