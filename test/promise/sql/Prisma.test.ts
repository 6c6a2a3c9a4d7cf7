import { assert, it } from "@effect/vitest"
import { withErrorCodes } from "../../../src/promise/sql/Prisma.ts"

it.each([
  ["SQLITE_CONSTRAINT", "UNIQUE constraint failed: users.email", 2067],
  ["SQLITE_CONSTRAINT", "FOREIGN KEY constraint failed", 787],
  ["SQLITE_CONSTRAINT", "NOT NULL constraint failed: users.name", 1299],
  ["SQLITE_CONSTRAINT", "a trigger says: UNIQUE constraint failed", undefined],
  ["SQLITE_ERROR", "UNIQUE constraint failed", undefined]
])("%s with %s gets the code %s, also in a transaction", async (code, message, expected) => {
  const execute = () => Promise.reject({ code, message: `${code}: ${message}` })
  const adapter = { createClient: () => ({ execute, transaction: () => Promise.resolve({ execute }) }) }
  const client = withErrorCodes(adapter).createClient()
  for (const target of [client, await client.transaction()]) {
    assert.strictEqual(await target.execute().catch(({ rawCode }) => rawCode), expected)
  }
})
