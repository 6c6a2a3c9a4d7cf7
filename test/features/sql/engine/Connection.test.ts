import { assert, it, onTestFinished } from "@effect/vitest"
import { Authorizer } from "../../../../src/features/sql/engine/Authorizer.ts"
import { Connection } from "../../../../src/features/sql/engine/Connection.ts"

it("a cached statement keeps no large value, also after a failure", () => {
  const connection = new Connection(":memory:", new Authorizer(false))
  onTestFinished(() => connection.database.close())
  const sql = "select length(json(?))"
  const prepared = connection.prepare(sql)
  const run = (value: string) => connection.rows(prepared, { sql, values: [value] }, { bytes: 100 })
  assert.throws(() => run("x".repeat(5000)), /malformed JSON/)
  assert.strictEqual(prepared.compiled.expandedSQL, "select length(json(NULL))")
  assert.deepStrictEqual(run("1".repeat(5000)), [[5000n]])
  assert.strictEqual(prepared.compiled.expandedSQL, "select length(json(NULL))")
})
