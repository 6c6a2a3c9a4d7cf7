import { describe, expect, it } from "vitest"
import { opened } from "./opened.ts"

const largest = 2n ** 63n - 1n
const refused = (part: string) => expect.stringMatching(new RegExp(`^Refused: .*${part}`))

describe("the largest rowid", () => {
  const schema = `
    create table t (id integer primary key, u unique);
    create table odd (rowid text);
    create table counted (id integer primary key autoincrement);
    create table keyed (id integer primary key) without rowid;
    create virtual table words using fts5 (body);
    create view v as select 1 as id;
    create trigger into_v instead of insert on v begin insert into t (id) values (new.id); end;
    insert into t values (1, 1); insert into counted values (1)`

  it.each([
    `insert into t (id) values (${largest})`,
    `insert into t (id) values (${largest - 1n}), (null)`,
    `update t set id = ${largest}`,
    `insert into odd (oid) values (${largest})`,
    `insert into v values (${largest})`,
    `insert into words (rowid, body) values (${largest}, 'a')`,
    `insert or fail into t values (${largest}, 2), (null, 1)`
  ])("is refused in %s", (sql) => {
    expect(opened(schema).write(sql)).toEqual(refused("would make later rowids"))
  })

  it("is possible as a value, and as a key without a rowid", () => {
    const sql = `insert into keyed values (${largest}) returning id`
    expect(opened(schema).write(`insert into t (u) values (${largest})`, sql)).toEqual([[largest]])
  })

  it("fails a table with autoincrement, and is not taken for a full disk", () => {
    const copy = opened(schema)
    const usedUp = expect.stringMatching(/^Limit: a table has used up its rowids/)
    expect(copy.write(`insert into counted values (${largest}), (null)`)).toEqual(usedUp)
    copy.write(`update sqlite_sequence set seq = ${largest}`)
    expect(copy.write("insert into counted values (null)")).toEqual(usedUp)
    expect(copy.write("delete from sqlite_sequence", "insert into counted values (null) returning id")).toEqual([[2]])
  })
})

describe("the present time", () => {
  const schema = `
    create table t (at text default (datetime('now')) check (at is datetime(at) or at = 'now'), n);
    create index by_day on t (date(at));
    create table g (at, day as (date(at)));
    create table c (at check (at < date('now')));
    create table p (at);
    insert into p values ('now')`

  it.each([
    "insert into t values ('now', 1)",
    "insert into t values ('now', date('now'))",
    "insert into g values ('NOW')",
    "insert into c values ('2000-01-01')",
    "create index i on p (date(at))",
    "create unique index i on p (at) where at > date()"
  ])("is refused in %s", (sql) => {
    expect(opened(schema).write(sql)).toEqual(refused("can't take 'now' here"))
  })

  it("is possible beside an index and a check on the same column", () => {
    const copy = opened(schema)
    expect(copy.write("insert into t (n) values (1) returning at")).toEqual([["2031-01-31 23:58:59"]])
    expect(copy.write("update t set n = 2 where date(at) = date('now') returning n")).toEqual([[2]])
    expect(copy.write("insert into t values (null, date(current_timestamp)) returning n")).toEqual([["2031-01-31"]])
    expect(copy.write("delete from t where date(at) <= date('now') returning n")).toEqual([[2]])
  })
})

describe("definitions", () => {
  it.each([
    "alter table t rename to _titan_t",
    "alter table t rename to '_TITAN_t'",
    "alter table _titan_journal rename to mine",
    "create table child (a references _titan_journal)",
    "create view v as select * from _titan_journal",
    "create virtual table f using fts5 (entries, content = _titan_journal)",
    "select revision from (select 1 as revision) join _titan_journal using (revision)",
    "insert into t select * from _titan_journal"
  ])("can't reach Titan's tables by %s", (sql) => {
    const copy = opened("create table t (revision integer primary key, previous integer, schema integer, entries blob)")
    expect(copy.write(sql)).toEqual(refused("belong to Titan"))
  })

  it("leave Titan's prefix to values", () => {
    expect(opened("create table t (a_titan)").write("insert into t values ('_titan') returning *")).toEqual([[
      "_titan"
    ]])
  })

  it.each([
    "create unique index i on words_docsize (sz)",
    "create table t (a references WORDS_data)",
    "create virtual table later using rtree (id, a, b)",
    "alter table words rename to later"
  ])("can't refer to the parts of a virtual table by %s", (sql) => {
    const copy = opened(
      "create virtual table words using fts5 (a); create table c (a references later_node, b references later_idx)"
    )
    expect(copy.write(sql)).toEqual(refused("part of a virtual table"))
  })

  it.each([
    "create table pragma_table_xinfo (a)",
    "create view Pragma_foreign_key_check as select 1",
    "create virtual table pragma_table_list using fts5 (a)",
    "alter table t rename to [pragma_table_list]"
  ])("can't hide the table of a pragma by %s", (sql) => {
    expect(opened("create table t (a)").write(sql)).toEqual(refused("belong to SQLite"))
  })

  it("can't defer a foreign key", () => {
    const copy = opened("create table p (id integer primary key)")
    const key = "a references p deferrable /* ! */ initially\ndeferred"
    expect(copy.write(`create table c (${key})`)).toEqual(refused("not supported"))
    expect(copy.write(`alter table p add column ${key}`)).toEqual(refused("not supported"))
    expect(copy.write("create table c (a references p not deferrable initially deferred)")).toEqual([])
  })
})
