/**
 * @module-tag long/features
 */
import { describe, expect, it } from "vitest"
import { digestOf } from "../../../../src/features/sql/model/Digests.ts"
import type { Statement } from "../../../../src/features/sql/model/Messages.ts"
import * as Statements from "../legacy/opened.ts"
import * as Pages from "./opened.ts"
import { workOf } from "./work.ts"

const family = `
  create table parents (id integer primary key autoincrement, name);
  create table children (id integer primary key, parent references parents on delete cascade);
  insert into parents values (1, 'a'); insert into children values (1, 1)`

const rebuild = (separator: string): string =>
  [
    "CREATE TABLE \"new_parents\" (\"id\" INTEGER PRIMARY KEY AUTOINCREMENT, \"name\" TEXT DEFAULT 'x;y')",
    "INSERT INTO \"new_parents\" (\"id\", \"name\") SELECT \"id\", \"name\" FROM \"parents\"",
    "DROP TABLE `parents`",
    "ALTER TABLE \"new_parents\" RENAME TO \"parents\""
  ].map((sql) => sql + separator).join("")

const logs = [["pages", Pages.opened], ["statements", Statements.opened]] as const

describe.each(logs)("migrations in a log of %s", (_log, opened) => {
  const breakpoint = ";--> statement-breakpoint\n"
  const prisma = `/*\n  Warnings: it's a test\n*/\nPRAGMA defer_foreign_keys=ON;\nPRAGMA foreign_keys=OFF;
    ${rebuild(";\r\n")}PRAGMA foreign_key_check("parents");\nPRAGMA foreign_keys=ON;\nPRAGMA defer_foreign_keys=OFF;`
  const drizzle = `\ufeffPRAGMA foreign_keys=OFF${breakpoint}${rebuild(breakpoint)}PRAGMA foreign_keys=ON;`

  it.each([["Prisma", prisma], ["drizzle-kit", drizzle]])("of %s rebuild a table and keep its children", (_, sql) => {
    const copy = opened(family)
    expect(copy.migrate(sql)).toEqual([])
    expect(copy.read("select * from children")).toEqual([[1, 1]])
    expect(copy.write("delete from parents", "select * from children")).toEqual([])
  })

  it("accept a dump of sqlite3", () => {
    const copy = opened(`PRAGMA foreign_keys=OFF;
      BEGIN TRANSACTION;
      CREATE TABLE c (p references t);
      INSERT INTO c VALUES(7);
      CREATE TABLE t (id integer primary key autoincrement, a);
      INSERT INTO t VALUES(7,unistr('a;\\u000ab'));
      ANALYZE sqlite_schema;
      INSERT INTO sqlite_stat1 VALUES('t',NULL,'1');
      PRAGMA writable_schema=ON;
      CREATE TABLE IF NOT EXISTS sqlite_sequence(name,seq);
      DELETE FROM sqlite_sequence;
      INSERT INTO sqlite_sequence VALUES('t',20);
      CREATE TRIGGER g after insert on t begin insert into c values (new.id); select 1; end;
      PRAGMA writable_schema=OFF;
      COMMIT;`)
    expect(copy.write("insert into t (a) values (1)", "select * from c")).toEqual([[7], [21]])
    expect(copy.migrate("pragma writable_schema = on; delete from sqlite_schema")).toMatch(/may not be modified/)
  })

  it("fail as a whole if they break a foreign key", () => {
    const copy = opened(family)
    expect(copy.migrate("delete from parents; commit")).toMatch(/^Constraint: a row of children/)
    expect(copy.read("select id from parents")).toEqual([[1]])
  })

  it("can use every form of alter table", () => {
    const copy = opened(`${family};
      alter table parents add column age int not null default 1 check (age > 0);
      alter table parents rename column name to title;
      alter table parents alter column title set not null;
      alter table parents add constraint short check (length(title) < 9);
      alter table parents drop constraint short;
      alter table parents drop column age;
      reindex`)
    expect(copy.write("insert into parents (title) values (null)")).toMatch(/NOT NULL/)
  })
})

describe.each(logs)("statements in a log of %s", (_log, opened) => {
  it("change all rows although only the first is returned", () => {
    const copy = opened(family)
    const first = (sql: string): Statement => ({ sql, values: [], isFirst: true })
    expect(copy.commit(workOf([first("insert into children values (2, 1), (3, 1) returning id")])))
      .toMatchObject({ results: [{ rows: [[2]], changes: 2, lastInsertRowid: 3 }] })
    expect(copy.write(first("insert into children values (4, 1), (5, 9) returning id"))).toMatch(/FOREIGN KEY/)
    expect(copy.read("select count(*) from children")).toEqual([[3]])
  })

  it("don't repeat their last error if they return rows", () => {
    const copy = opened(family)
    const insert = (id: number) => copy.write({ sql: "insert into children values (?, 1) returning id", values: [id] })
    expect([insert(1), insert(2)]).toEqual([expect.stringMatching(/UNIQUE/), [[2]]])
    const parse = (text: string) => copy.read("select json(?)", [text])
    expect([parse("{"), parse("1")]).toEqual(["Statement: malformed JSON", [["1"]]])
  })

  it("see the changes of the one before, also at their first use", () => {
    const copy = opened(family)
    const texts = [
      "insert into parents (name) values (date('now')), (2)",
      "update parents set name = changes() || last_insert_rowid() where id = 1 returning name"
    ]
    copy.write(...texts, "select nothing")
    expect(copy.write(...texts)).toEqual([["23"]])
    expect(opened(family).write(...texts)).toEqual([["23"]])
  })

  it("keep values exactly", () => {
    const values = ["a\0b", "\ufeff🚢", "", new Uint8Array(), Uint8Array.of(0), -(2n ** 63n), 0.1, Infinity, null]
    const sql = `values (${values.map(() => "?").join()})`
    const copy = opened()
    expect([copy.write({ sql, values }), copy.read(sql, values)]).toEqual([[values], [values]])
    expect(copy.write("select cast(x'61ff' as text)")).toEqual([["a\ufffd"]])
  })

  it("bind numbered and named parameters", () => {
    const copy = opened()
    expect(copy.write({ sql: "select ?2, ?1, ?", values: [1, 2, 3] })).toEqual([[2, 1, 3]])
    expect(copy.write({ sql: "select :a, @a, $é", values: [1, 2, 3], names: [":a", "@a", "$é"] })).toEqual([[1, 2, 3]])
  })

  it.each<[string, Statement]>([
    ["Statement", { sql: " ; -- nothing", values: [] }],
    ["Statement", { sql: "\0", values: [], isScript: true }],
    ["Statement", { sql: "select 1; select 2", values: [] }],
    ["Statement", { sql: "select ?", values: [1, 2] }],
    ["Statement", { sql: "select ?", values: Array.from({ length: 300_000 }, () => 1) }],
    ["Statement", { sql: "select :a", values: [1], names: [":b"] }],
    ["Statement", { sql: "select abs(-9223372036854775807 - 1)", values: [] }],
    ["Statement", { sql: "select timediff(1)", values: [] }],
    ["Constraint", { sql: "insert into parents values ('text', 1)", values: [] }],
    ["Limit", { sql: "select length(zeroblob(3e9))", values: [] }],
    ["Limit", { sql: "select length(?)", values: [new Uint8Array(9 << 20)] }],
    ["Limit", { sql: "insert into parents (name) values (hex(zeroblob(5e6)))", values: [] }],
    ["Limit", { sql: `delete from parents where 0 returning 1 as "${"x".repeat(2 << 20)}"`, values: [] }],
    ["Limit", { sql: "insert into parents (name) values (?) returning name", values: ["€".repeat(500_000)] }]
  ])("have an error of the kind %s as their result (%#)", (reason, statement) => {
    const copy = opened(family)
    expect(copy.commit(workOf([statement]))).toMatchObject({ _tag: "Failed", reason })
    expect(copy.read("select count(*) from parents")).toEqual([[1]])
  })

  it("don't stop the server if they contradict a full-text index", () => {
    const copy = opened("create virtual table f using fts5 (a, content = ''); insert into f (rowid, a) values (1, 'x')")
    const remove = "insert into f (f, rowid, a) values ('delete', 5, 'y z')"
    expect(copy.write(remove, remove)).toMatch(/^Statement: the index of a virtual table .*rebuild/)
    expect(copy.write("select rowid from f ('x')")).toEqual([[1]])
  })

  it("conflict in a transaction unless they have the results that the program saw", () => {
    const copy = opened(family)
    const sql = "select name from parents"
    const digest = digestOf(sql, [["a"]])
    const failing = { sql: "insert into children values (1, 1)", values: [], seen: { code: 1555 } }
    const steps = [{ sql, values: [], seen: { digest } }, failing, "update parents set name = 'b' returning name"]
    expect([copy.write(...steps), copy.write(...steps)]).toEqual([[["b"]], "Conflict"])
    expect(copy.write("delete from children", failing)).toBe("Conflict")
  })
})
