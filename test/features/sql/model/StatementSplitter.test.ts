import { assert, describe, it } from "@effect/vitest"
import { commentProblem, controlOf, split } from "../../../../src/features/sql/model/StatementSplitter.ts"

const texts = (text: string): ReadonlyArray<string> => split(text).map(({ sql }) => sql)

describe("a script", () => {
  it("ends no statement within quotes or comments", () => {
    const first = "select ';', 'it''s;', \";\", [;], `;` /* ; */ -- ;\r\n"
    assert.deepStrictEqual(split(`-- a;\r\n${first};;\r\nselect 2; -- end`), [
      { sql: first, line: 2, isEnded: true },
      { sql: "select 2", line: 4, isEnded: true }
    ])
  })

  it("skips quotes and comments also after the first words of a statement", () => {
    const long = "select 1, 2, 3, 4, ';', \";\", `;`, [;] /* ; */ -- ;\n, 5"
    assert.deepStrictEqual(split(`${long}; ${long}`).map(({ sql }) => sql), [long, long])
  })

  it("keeps the body of a trigger together", () => {
    const trigger = "CREATE /**/ TRIGGER t after insert on a begin select case when 1 then 2 end; select 1; END"
    assert.deepStrictEqual(texts(`${trigger}; create table triggers (a); end`), [
      trigger,
      "create table triggers (a)",
      "end"
    ])
  })

  it.each(["select 1", "select ';", "/* a;", "create trigger t after insert on a begin select 1;"])(
    "has not ended after %s",
    (sql) => assert.deepStrictEqual(split(sql), [{ sql, line: 1, isEnded: false }])
  )

  it.each(["-- a\rb", "a; -- b\r c;\nd", "commit -- a\rb", "select 1, 2, 3, 4 -- a\r\r, 5;"])(
    "has a refused statement if a comment hides text after a carriage return: %j",
    (text) => assert.lengthOf(texts(text).filter(commentProblem), 1)
  )

  it.each(["a;\rb;\r", "-- a\r\r\nb", "a -- b\r ", "select '-- a\rb'", "/* -- a\rb */ c"])(
    "may have a carriage return that hides nothing: %j",
    (text) => assert.isUndefined(commentProblem(text))
  )

  it("tells the end of a transaction from the return to a savepoint", () => {
    const words = ["BEGIN immediate transaction", "end ", "rollback", "rollback to a"]
    assert.deepStrictEqual(words.map(controlOf), ["begin", "commit", "rollback", undefined])
  })
})
