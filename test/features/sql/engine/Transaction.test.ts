/**
 * A transaction has the results of a plain SQLite, and leaves nothing on the shared connection.
 *
 * @module-tag long/features
 */
import { existsSync } from "node:fs"
import { describe, expect, it, onTestFinished, vi } from "vitest"
import { opened } from "./opened.ts"
import { brief, workOf } from "./work.ts"

const refused = (part: string) => expect.stringMatching(new RegExp(`^Refused: .*${part}`))

describe("it is SQLite", () => {
  const family = `create table parents (id integer primary key);
    create table children (parent references parents deferrable initially deferred);
    create table strict (parent references parents)`

  it("checks a deferred foreign key at the commit, and goes on after a failed one", () => {
    const copy = opened(family)
    expect(copy.write("insert into children values (1)", "insert into parents values (1)")).toEqual([])
    expect(copy.write("insert into parents values (2)", "insert into children values (3)")).toMatch(/^Constraint: FOR/)
    expect(copy.write("insert into parents values (4)", "select * from parents")).toEqual([[1], [4]])
    expect(copy.read("select * from children")).toEqual([[1]])
  })

  it("defers all foreign keys for one transaction", () => {
    const copy = opened(family)
    const both = (id: number) => [`insert into strict values (${id})`, `insert into parents values (${id})`]
    expect(copy.write("pragma defer_foreign_keys = on", ...both(1))).toEqual([])
    expect(copy.write(...both(2))).toMatch(/^Constraint/)
    copy.write("pragma defer_foreign_keys = on")
    expect(copy.write(...both(2))).toMatch(/^Constraint/)
  })

  it("checks foreign keys again after a failed migration", () => {
    const copy = opened(family)
    expect(copy.migrate("insert into strict values (1)")).toMatch(/^Constraint/)
    expect(copy.write("insert into strict values (1)")).toMatch(/^Constraint/)
  })

  it.each([false, true])("has the leader's time zone, with seeds: %s", (isSeeded) => {
    vi.stubEnv("TZ", "Asia/Kolkata")
    onTestFinished(() => void vi.unstubAllEnvs())
    expect(
      opened("create table t (a)", { isSeeded }).write(
        "insert into t values (time(0, 'unixepoch', 'localtime')) returning a"
      )
    )
      .toEqual([["05:30:00"]])
  })

  it("draws the same numbers and times for the same request only with seeds", () => {
    const draw = (isSeeded: boolean) => opened(undefined, { isSeeded }).write("select random(), date() = '2031-01-31'")
    expect(draw(true)).toEqual(draw(true))
    expect(draw(true)).toEqual([[expect.anything(), 1]])
    expect(draw(false)).not.toEqual(draw(false))
  })

  it.each(["fts3", "fts4", "fts5"])("searches with %s", (module) => {
    const copy = opened(`create virtual table notes using ${module} (body)`)
    expect(copy.write("insert into notes values ('green tea'), ('black coffee')")).toEqual([])
    expect(copy.write("insert into notes (notes) values ('optimize')")).toEqual([])
    expect(copy.read("select rowid from notes where notes match 'coffee'")).toEqual([[2]])
  })

  it.each(["pragma integrity_check", "select * from notes, places"])("takes %s for a read at its first use", (sql) => {
    const copy = opened("create virtual table notes using fts5 (a); create virtual table places using rtree (id, a, b)")
    copy.restart()
    expect(copy.read(sql)).toBeInstanceOf(Array)
    expect([copy.write(sql), copy.after]).toEqual([expect.any(Array), 1])
  })

  it("stores the work of optimize(), although a select calls it", () => {
    const copy = opened("create virtual table notes using fts4 (a)")
    for (const word of ["tea", "coffee"]) copy.write(`insert into notes values ('${word}')`)
    const sql = "select optimize(notes) from notes limit 1"
    expect([copy.read(sql), copy.write(sql)]).toEqual(["IsWrite", [["Index optimized"]]])
    expect(copy.read("select count(*) from notes_segdir")).toEqual([[1]])
  })

  it("shows the pages of the file", () => {
    const copy = opened("create table t (a); create virtual table pages using dbstat")
    expect(copy.write("insert into t select count(*) from pages returning a")).toEqual([[2]])
    expect(copy.read("select pageno from dbstat where name = 't'")).toEqual([[2]])
  })

  it("shrinks with vacuum", () => {
    const copy = opened("create table t (a); insert into t values (zeroblob(1e6)), (7); delete from t where rowid = 1")
    copy.checkpoint()
    copy.restart()
    expect(copy.ledger.size).toBeGreaterThan(200)
    expect(copy.write("vacuum")).toEqual([])
    expect([copy.ledger.size, copy.read("select a from t")]).toEqual([2, [[7]]])
    copy.write("update t set a = 8")
    expect(copy.read("select a from t")).toEqual([[8]])
    expect(copy.write("select 1", "vacuum")).toMatch(/^Statement: cannot VACUUM from within a transaction/)
  })

  it.each(["analyze", "pragma optimize = 0x10002"])("stores the statistics of %s", (sql) => {
    const copy = opened("create table t (a unique); insert into t values (1), (2)")
    expect(copy.write(sql)).toEqual([])
    expect(copy.read("select stat from sqlite_stat1")).toEqual([["2 1"]])
  })

  it.each([
    "journal_mode = WAL",
    "journal_mode = delete",
    "synchronous = NORMAL",
    "foreign_keys = ON",
    "encoding = 'UTF-8'",
    "page_size = 4096",
    "auto_vacuum = NONE",
    "legacy_alter_table = OFF",
    "recursive_triggers(0)",
    "busy_timeout = 5000",
    "cache_size = -64000",
    "temp_store = memory",
    "locking_mode = normal",
    "mmap_size = 268435456",
    "wal_autocheckpoint = 1",
    "wal_checkpoint(truncate)",
    "optimize",
    "table_info(t)",
    "integrity_check"
  ])("accepts pragma %s, which changes no file", (pragma) => {
    const copy = opened("create table t (a)")
    expect(copy.write(`pragma ${pragma}`, "insert into t values (1) returning a")).toEqual([[1]])
    expect(copy.read(`pragma ${pragma}`)).toSatisfy((got) => Array.isArray(got) || got === "IsWrite")
    expect(copy.write("insert into t values (2)", "pragma journal_mode")).toEqual([["wal"]])
    expect(copy.read("select a from t")).toEqual([[1], [2]])
  })

  it("stores the user's version", () => {
    const copy = opened()
    expect([copy.read("pragma user_version = 7"), copy.write("pragma user_version = 7")]).toEqual(["IsWrite", []])
    expect(copy.read("pragma user_version")).toEqual([[7]])
  })
})

describe("last_insert_rowid() and changes()", () => {
  const schema = `
    create table t (id integer primary key, a);
    create table log (a);
    create table by_rowid (a default (last_insert_rowid()), b);
    create table by_changes (a default (changes()));
    create table by_total (a default (total_changes()));
    create view latest as select last_insert_rowid(), changes();
    create trigger added after insert on t begin insert into log values (last_insert_rowid()); end;
    create trigger changed after update on t begin insert into log values (changes() || last_insert_rowid()); end`
  const insert = "insert into t (id) values (40), (41), (42)"

  it.each([
    ["select last_insert_rowid(), changes()", [42, 3]],
    ["select * from latest", [42, 3]],
    ["insert into by_rowid (b) values (1) returning a", [42]],
    ["insert into by_changes default values returning a", [3]],
    ["select group_concat(a) from log", ["40,41,42"]]
  ])("tell about the transaction's own insert in %s", (sql, row) => {
    expect(opened(schema).write(insert, sql)).toEqual([row])
  })

  it.each([
    "select last_insert_rowid()",
    "insert into log values (changes())",
    "insert into log select 1 from latest where \"changes()\" > 0",
    "insert into log select \"last_insert_rowid()\" from latest",
    "insert into log with c (a) as (select last_insert_rowid()) select a from c",
    "insert into by_rowid (b) values (1)",
    "insert into by_changes default values",
    "create table copied as select changes()"
  ])("don't tell about another transaction in %s", (sql) => {
    const copy = opened(schema)
    copy.write(insert)
    expect(copy.write(sql)).toEqual(refused("within one transaction"))
    expect(copy.write("pragma user_version = 1", sql)).toEqual(refused("within one transaction"))
    expect(copy.read(sql)).toMatch(/^IsWrite|^Refused/)
  })

  it("are 0 in a trigger before the first write, as on a new connection", () => {
    const copy = opened(schema)
    copy.write(insert, "delete from log")
    expect(copy.read("update t set a = 1")).toBe("IsWrite")
    expect(copy.write("update t set a = 1 where id = 40", "select a from log")).toEqual([["00"]])
  })

  it("don't matter for a column that gets a value", () => {
    expect(opened(schema).write("insert into by_rowid values (1, 2) returning a")).toEqual([[1]])
  })

  it.each(["changes", "last_insert_rowid", "total_changes"])("leave a column with the default %s() usable", (name) => {
    const copy = opened(`create table u (a default (${name}()), b);
      create table checked (a check (changes() >= 0));
      create virtual table words using fts5 (a, content = u)`)
    for (const sql of ["insert into u values (1, 2)", "update u set b = a", "create index i on u (a)"]) {
      expect(copy.write(sql)).toEqual([])
    }
    copy.restart()
    for (const sql of ["select a from u", "select a from words"]) expect(copy.read(sql)).toEqual([[1]])
    expect([copy.read("pragma quick_check"), copy.write("pragma quick_check")]).toEqual([[["ok"]], [["ok"]]])
    expect(copy.read(`select a, ${name}() from u`)).toMatch(/^Refused/)
  })

  it.each([
    "select total_changes()",
    "insert into by_total default values",
    "select a, total_changes() from by_total",
    "create table u (a default (total_changes()) check (total_changes()))"
  ])("have no total in %s", (sql) => {
    expect(opened(schema).write(insert, sql)).toEqual(refused("all programs"))
  })
})

describe("temporary objects", () => {
  const schema = "create table t (id integer primary key autoincrement); insert into t values (1)"
  const state = ["select * from temp.sqlite_schema", "select * from sqlite_sequence", "select * from t"]

  it.each([
    ["create temp table t (a)", "insert into t values (5)", "create index temp.i on t (a)", "analyze temp"],
    ["create table temp.x as select * from t", "alter table x rename to t"],
    ["create temp view t as select 9"],
    ["create temp trigger g before insert on t begin select raise(abort, 'no'); end"],
    ["create virtual table temp.x using fts5 (a)", "insert into x values ('a')"],
    [
      "create temp table c (p references p)",
      "create temp table p (id integer primary key)",
      "insert into p values (1)",
      "insert into c values (1)"
    ]
  ])("end with their transaction: %s", (...statements) => {
    const copy = opened(schema)
    const look = () => state.map((sql) => copy.write(sql))
    const before = look()
    expect(copy.write(...statements, "select 1")).toEqual([[1]])
    expect(look()).toEqual(before)
    expect(copy.write(...statements, "select nothing")).toMatch(/^Statement: near "nothing"/)
    expect(look()).toEqual(before)
    const open = { turn: { term: 1, serial: 1 }, revision: 0, isHeld: false }
    expect(brief(copy.run(workOf(statements), { open }))).toBe("Open")
    expect(look()).toEqual(before)
    expect(copy.write("insert into t values (null) returning id")).toEqual([[2]])
  })

  it("have triggers that don't start themselves", () => {
    const trigger = "create temp trigger g after insert on t when new.id < 9 begin insert into t values (null); end"
    expect(opened(schema).write(trigger, "insert into t values (2)", "select max(id) from t")).toEqual([[3]])
  })

  it("can carry rows into the database", () => {
    const copy = opened(schema)
    copy.write("create temp table x as select id + 1 as id from t", "insert into t select id from x")
    expect(copy.read("select * from t")).toEqual([[1], [2]])
  })
})

describe("the authorizer refuses", () => {
  it.each([
    ["attach ':memory:' as other", "files"],
    ["select load_extension('x')", "reaches into"],
    ["select fts3_tokenizer('simple')", "reaches into"],
    ["begin", "as statements"],
    ["commit", "as statements"],
    ["rollback", "as statements"],
    ["create temp table x (id integer primary key autoincrement)", "autoincrement"],
    ["pragma foreign_keys = off", "always on"],
    ["pragma case_sensitive_like = on", "all programs share"],
    ["pragma recursive_triggers = on", "all programs share"],
    ["pragma writable_schema = on", "all programs share"],
    ["pragma query_only = on", "all programs share"],
    ["pragma page_size = 8192", "format of the file"],
    ["pragma auto_vacuum = full", "format of the file"],
    ["pragma max_page_count = 2", "all programs share"],
    ["pragma temp.user_version = 1", "all programs share"],
    ["create table _titan_x (a)", "belong to Titan"],
    ["alter table t rename to '_TITAN_t'", "belong to Titan"],
    ["update _titan_reset set id = 5", "belong to Titan"],
    ["create view Pragma_table_list as select 1", "belong to SQLite"],
    ["alter table t rename to [pragma_table_list]", "belong to SQLite"]
  ])("%s", (sql, reason) => {
    const copy = opened("create table t (a)")
    expect(copy.write("insert into t values (1)", sql)).toEqual(refused(reason))
    expect(copy.read(sql)).toMatch(/^(?:IsWrite|Refused|Statement: no such table)/)
    expect(copy.write("insert into t values (2)", "select a, 'a' like 'A' from t")).toEqual([[2, 1]])
  })

  it.each(["create temp table x (a)", "create temp view x as select 1", "savepoint s"])("%s alone", (sql) => {
    expect(opened().write(sql)).toEqual(refused("within one transaction"))
  })

  it("a savepoint in a read, after which the reader would miss later writes", () => {
    expect(opened().read("savepoint s")).toEqual(refused("only in a transaction"))
  })

  it("a statement that writes another file", () => {
    const copy = opened("create table t (a)")
    const sql = `vacuum into '${copy.path}.copy'`
    expect([copy.read(sql), copy.write(sql)]).toEqual([expect.any(String), refused("titan sql --export")])
    expect(existsSync(`${copy.path}.copy`)).toBe(false)
  })
})
