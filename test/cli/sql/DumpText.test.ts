/** Reads dumps in chunks. */
import { assert, describe, it } from "@effect/vitest"
import { chunksOf, isSelfContained, statementsOf } from "../../../src/cli/sql/DumpText.ts"
import { split } from "../../../src/features/sql/model/StatementSplitter.ts"

const text = `-- a; comment\r\nbegin; /* long;\n comment */ insert into t values ('é;\n😀');
create trigger a after insert on t begin\nselect 1;\nend; -- it's done\n\ncommit`

describe("a dump", () => {
  it("has the same statements and lines wherever its chunks end", () => {
    const bytes = Buffer.from(`\ufeff${text}`)
    for (let size = 1; size <= bytes.length; size++) {
      assert.deepStrictEqual([...statementsOf(chunksOf(bytes, size))].flat(), split(text))
    }
  })

  it("is refused if it ends within a character", () => {
    assert.throws(() => [...statementsOf([Buffer.from("select 1; -- é").subarray(0, -1)])], /save it as UTF-8/)
  })

  it.each([
    ["INSERT INTO t VALUES('select ?')", true],
    ["PRAGMA foreign_keys=OFF", true],
    ["insert into t select name from sqlite_schema", false],
    ["insert into t values (?)", false],
    ["drop table if exists t", false],
    ["pragma user_version = 0", false]
  ])("can have %s: %s", (sql, expected) => assert.strictEqual(isSelfContained(sql), expected))
})
