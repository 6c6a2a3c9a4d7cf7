import { existsSync } from "node:fs"
import { DatabaseSync } from "node:sqlite"
import { describe, expect, it } from "vitest"
import { sharedFunctions, sharedModules } from "../../../../src/features/sql/legacy/AllowedFunctions.ts"
import { opened } from "./opened.ts"

const refused = expect.stringMatching(/^Refused: /)

describe("the authorizer", () => {
  it.each([
    "attach ':memory:' as other",
    "begin",
    "commit",
    "rollback",
    "release _titan_command",
    "create temp table x (a)",
    "create table temp.x (a)",
    "create virtual table temp.x using fts5 (a)",
    "create virtual table x using fts4 (a)",
    "create virtual table x using dbstat",
    "pragma temp.user_version = 1",
    "pragma foreign_keys = off",
    "pragma defer_foreign_keys = on",
    "pragma writable_schema = on",
    "pragma case_sensitive_like = on",
    "pragma optimize",
    "select total_changes()",
    "select * from pragma_optimize",
    "delete from _titan_journal",
    "drop table _titan_journal"
  ])("refuses %s", (sql) => {
    expect(opened().write(sql)).toEqual(refused)
  })

  it.each([
    "select sqlite_version()",
    "select rtreedepth(x'0000')",
    "select count(*) from dbstat",
    "select * from pragma_page_count",
    "select page_count from (select 3 as page_count) join pragma_page_count using (page_count)",
    "pragma data_version",
    "select datetime(0, 'localtime')"
  ])("allows %s only in reads", (sql) => {
    const copy = opened()
    expect(copy.write(sql)).toEqual(refused)
    expect(copy.read(sql)).toBeInstanceOf(Array)
  })

  it.each(["sqlite_version()", "total_changes()", "uuid()"])("lets no column have the default %s", (call) => {
    const copy = opened("create table t (a default (lower('a')), b default \"c(\")")
    for (const sql of [`create table u (a default (1 + ${call}))`, `alter table t add c default/**/(${call})`]) {
      expect(copy.write(sql)).toMatch(/^Refused: (?:.* can differ|no such function)/)
    }
  })

  // Released versions have these results on SQLite 3.53, which hides defaults from the authorizer.
  it.each([
    ["create table u (a default (uuid()))", "Refused: no such function: uuid"],
    ["create table u (a default (uuid()), a)", "Statement: duplicate column name: a"],
    ["alter table t add b default (sqlite_version())", "Statement: Cannot add a column with non-constant default"],
    [
      "create table u (a default (uuid() + uuid()), b default (uuid()) check (sqlite_version()))",
      "Refused: sqlite_version() is unknown or can differ between servers, so only a read outside of a transaction may use it"
    ],
    ["create table u (a default (1 regexp 2)); insert into u values (1); select a from u", []]
  ])("replays %s as released versions do", (sql, result) => {
    expect(opened("create table t (a); insert into t values (1)").migrate(sql)).toEqual(result)
  })

  it("hides the layout of the file and the journal from writes", () => {
    const copy = opened("create table t (a); insert into t values (1)")
    expect(copy.write("select rootpage from sqlite_schema where name = 't'")).toEqual([[null]])
    expect(copy.write("select t.ROOTPAGE from main.SQLITE_MASTER t where name = 't'")).toEqual([[null]])
    expect(copy.write("analyze", "select tbl from sqlite_stat1")).toEqual([["t"]])
  })

  it("lists the temporary tables in the order of released versions", () => {
    const names = opened().write("select name from pragma_table_list where schema = 'temp'")
    expect(names).toEqual([["_titan_reset"], ["_titan_recorder"], ["sqlite_temp_schema"]])
  })

  it("keeps a reader from opening a transaction, in which it would miss later writes", () => {
    const copy = opened("create table t (a)")
    expect([copy.read("savepoint s"), copy.read("begin")]).toEqual([refused, refused])
    expect(copy.read("select * from t")).toEqual([])
    copy.write("insert into t values (1)")
    expect(copy.read("select * from t")).toEqual([[1]])
  })

  it("lets no read handle addresses in memory", () => {
    expect(opened().read("select fts3_tokenizer(?)", ["simple"])).toEqual(refused)
  })

  it("lets no statement write another file", () => {
    const copy = opened("create table t (a)")
    const sql = `vacuum into '${copy.path}.copy'`
    expect([copy.read(sql), copy.write(sql)]).toEqual([expect.any(String), expect.any(String)])
    expect(existsSync(`${copy.path}.copy`)).toBe(false)
  })

  it("allows only functions and modules that this SQLite has", () => {
    using database = new DatabaseSync(":memory:")
    const names = (pragma: string) => database.prepare(`pragma ${pragma}`).all().map(({ name }) => name)
    expect(names("function_list")).toEqual(expect.arrayContaining([...sharedFunctions]))
    expect(names("module_list")).toEqual(expect.arrayContaining([...sharedModules]))
  })
})
