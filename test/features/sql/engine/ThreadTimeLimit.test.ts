import { assert, it, onTestFinished, vi } from "vitest"
import { Authorizer } from "../../../../src/features/sql/engine/Authorizer.ts"
import { Connection } from "../../../../src/features/sql/engine/Connection.ts"
import { TimeLimitReached } from "../../../../src/features/sql/engine/Failures.ts"
import * as ThreadTimeLimit from "../../../../src/features/sql/engine/ThreadTimeLimit.ts"

/** Runs a statement on a clock that gains a millisecond each time it is read. */
const run = (sql: string, limitMs?: number) => {
  let user = 0
  const clock = vi.spyOn(process, "threadCpuUsage").mockImplementation(() => ({ user: user += 1000, system: 0 }))
  const connection = new Connection(":memory:", new Authorizer(false))
  onTestFinished(() => {
    clock.mockRestore()
    connection.database.close()
  })
  return ThreadTimeLimit.within(limitMs, () => {
    const prepared = connection.prepare(sql)
    return [prepared.columns, connection.rows(prepared, { sql, values: [] }, { bytes: 1 << 20 })]
  })
}

it.each([
  "as (select 1 union all select i + 1 from n limit 1000)",
  "AS MATERIALIZED (VALUES (1) UNION SELECT min(i + 1, 1000) FROM n)",
  "as (select 1 union all select i + 1 from n where(i < 1000) or i < 0 order by 1)",
  "as (select 1 union all select i + 1 \"where\" from n /* ) */ where i < 1000 and ')' <> 'limit' -- union\n)",
  "as (select 1 union select i + (select 1 where 1) from n join (select 1000 m) on i < m union select 1 from n)"
])("a recursion %j checks the time as it runs, and keeps its result", (body) => {
  const sql = `with n(i) ${body} select sum(i) from n`
  assert.throws(() => run(sql, 5), TimeLimitReached)
  assert.deepStrictEqual(run(sql, 1000), [["sum(i)"], [[500_500n]]])
})

it.each([
  "select (with n(i) as (select 1 union select 2 from n) select sum(i) from n)",
  "explain with n(i) as (select 1 union select 2 from n) select i from n",
  "with n(i) as (select 1 union select rank() over w window w as () union select 2 from n) select i from n"
])("the limit leaves no trace in the result of %j", (sql) => assert.deepStrictEqual(run(sql, 1000), run(sql)))

it("a slow statement without a recursion fails at its end", () => {
  assert.throws(() => run("select 1", 0.5), TimeLimitReached)
})
