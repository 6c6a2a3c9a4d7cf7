import { assert, describe, it } from "@effect/vitest"
import { DatabaseError, type SqlFailure } from "../../../../src/features/sql/client/DatabaseError.ts"
import { toSqlError } from "../../../../src/features/sql/drivers/SqlErrors.ts"

const other = (_tag: string, outcome: string) => ({ _tag, outcome, message: "text" }) as unknown as SqlFailure
const refusal = (reason: DatabaseError["reason"]) => new DatabaseError({ reason, message: "text" })

describe("a failure as a SqlError", () => {
  it.each<[string, boolean, SqlFailure]>([
    ["UnknownError", false, other("OutcomeUnknown", "unknown")],
    ["UnknownError", false, other("SessionExpired", "unknown")],
    ["ConnectionError", true, other("SessionExpired", "not-applied")],
    ["ConnectionError", true, other("NoLeader", "not-applied")],
    ["AuthenticationError", false, other("Unauthorized", "not-applied")],
    ["UnknownError", false, other("TooLarge", "not-applied")],
    ["SerializationError", true, refusal("Conflict")],
    ["StatementTimeoutError", true, refusal("TimeLimit")],
    ["ConstraintError", false, refusal("Constraint")],
    ["UnknownError", false, refusal("NoDatabase")]
  ])("is a %s (retryable: %s) for %o", (tag, isRetryable, failure) => {
    const error = toSqlError("execute")(failure)
    assert.deepEqual([error.reason._tag, error.isRetryable, error.message], [tag, isRetryable, "text"])
    assert.strictEqual(error.reason.cause, failure)
  })
})
