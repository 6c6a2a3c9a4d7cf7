import { assert, it, onTestFinished } from "@effect/vitest"
import { Authorizer } from "../../../../src/layers/sql/engine/Authorizer.ts"
import { Connection } from "../../../../src/layers/sql/engine/Connection.ts"

it("a connection drops its statements once they hold many bytes of values", () => {
  const connection = new Connection(":memory:", new Authorizer(false))
  onTestFinished(() => connection.database.close())
  const run = (number: number) => {
    const statement = { sql: `select length(?) + ${number}`, values: [new Uint8Array(1 << 20)] }
    const prepared = connection.prepare(statement.sql)
    assert.deepStrictEqual(connection.rows(prepared, statement, { bytes: 100 }), [[BigInt(number + (1 << 20))]])
    return prepared
  }
  const first = run(0)
  for (let i = 0; i < 40; i++) assert.isTrue(run(0) === first)
  for (let i = 1; i < 20; i++) run(i)
  assert.isFalse(run(0) === first)
})
