import { assert, describe, it } from "@effect/vitest"
import { formatJson } from "../../../src/ui/dashboard/queues/Payload.ts"

describe("Payload", () => {
  it("shows a long number with all its digits", () => {
    assert.strictEqual(formatJson("{\"id\":12345678901234567890}"), "{\n  \"id\": 12345678901234567890\n}")
  })

  it("shows text without quotes, and leaves invalid JSON as it is", () => {
    assert.deepStrictEqual([formatJson("\"a\\nb\""), formatJson("{\"cut\":")], ["a\nb", "{\"cut\":"])
  })
})
