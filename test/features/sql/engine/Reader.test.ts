import { expect, it } from "vitest"
import { opened } from "./opened.ts"

const open = () => {
  const copy = opened("create table t (id integer primary key)")
  const { file, reader } = copy
  const apply = (sql: string): void => {
    copy.write(sql)
    file.flush()
  }
  const read = (sql: string) => {
    const [outcome] = reader.run({ sql, values: [] }, { revision: copy.after, schema: file.schema }, true)
    return outcome._tag === "Done" ? outcome.results[0]?.rows.flat() : outcome
  }
  file.flush()
  return { apply, read, reader }
}

it("a brief read returns all its rows", () => {
  const { apply, read } = open()
  apply("insert into t values (1), (2)")
  expect(read("select id from t where id = 2")).toEqual([2])
  for (const sql of ["select id from t where id in (1, 2)", "values (1), (2)", "select 1 union all select 2"]) {
    expect(read(sql)).toEqual([1, 2])
  }
})

it("reads share a state only until the end of their tick", async () => {
  const { apply, read, reader } = open()
  reader.holdForTick(1)
  expect(read("select id from t")).toEqual([])
  apply("insert into t values (1)")
  expect(read("select id from t")).toEqual([])
  await new Promise((resolve) => process.nextTick(resolve))
  expect(read("select id from t")).toEqual([1])
})
