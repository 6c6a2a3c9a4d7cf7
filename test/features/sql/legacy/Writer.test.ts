import { DatabaseSync } from "node:sqlite"
import { describe, expect, it } from "vitest"
import type { Statement } from "../../../../src/features/sql/model/Messages.ts"
import { brief, type Given, workOf } from "../engine/work.ts"
import { committedOf } from "./copy.ts"
import { opened } from "./opened.ts"

const schema = "create table t (a unique)"
const insert = (a: number, verb = "insert") => workOf([`${verb} into t values (${a}) returning a`])

describe("the writer", () => {
  it("runs a command at most twice, however many later ones roll back the transaction", () => {
    const copy = opened(schema)
    let asked = 0
    copy.store = () => ({ isDone: ++asked > 0, reply: new Uint8Array() })
    const works = [insert(1), ...Array.from({ length: 5 }, () => insert(1, "insert or rollback")), insert(2)]
    const commands = copy.commands(...works).with(0, committedOf(2, insert(1), { schema: 1, sqlite: 0 }, Buffer.of(1)))
    expect(copy.apply(commands).map(({ _tag }) => _tag)).toEqual(["Done", ...Array(5).fill("Failed"), "Done"])
    expect([asked, copy.read("select * from t")]).toEqual([2, [[1], [2]]])
  })

  it("goes on after a rowid that is too large for a number", () => {
    const copy = opened(schema)
    expect(copy.commit(workOf([`insert into t (rowid) values (${2n ** 60n})`])))
      .toMatchObject({ results: [{ lastInsertRowid: 2n ** 60n }] })
    expect(copy.write("insert into t values (1) returning rowid")).toEqual([[2n ** 60n + 1n]])
  })

  it("keeps a reply that is longer than a row may be", () => {
    const copy = opened(schema)
    copy.store = () => ({ isDone: false, reply: new Uint8Array(9 << 20) })
    const commands = [committedOf(2, insert(1), { schema: 1, sqlite: 0 }, Buffer.of(1))]
    expect(copy.apply(commands).map(brief)).toEqual(["StoreRefused"])
    copy.restart()
    expect(copy.apply(commands).map(brief)).toEqual(["StoreRefused"])
  })

  it("throws an error of its machine, and applies the command at the next attempt", () => {
    const copy = opened(schema)
    const commands = copy.commands(insert(1))
    using other = new DatabaseSync(copy.path)
    other.exec("begin immediate")
    expect(() => copy.apply(commands)).toThrow("locked")
    other.exec("rollback")
    expect(copy.apply(commands).map(brief)).toEqual([[[1]]])
  })

  it("begins again if its caller has given up a command that waited for the store", () => {
    const copy = opened(schema)
    const commands = [committedOf(2, insert(1), { schema: 1, sqlite: 0 }, Buffer.of(1))]
    expect(copy.writer.apply(commands, 1, 0)._tag).toBe("Store")
    expect(copy.apply(commands).map(brief)).toEqual([[[1]]])
  })

  it("stops for a file that belongs to another log", () => {
    const copy = opened(schema)
    expect(() => copy.apply([{ index: 1, term: 2, command: new Uint8Array() }])).toThrow("does not belong")
  })

  it("stops at a statement that only an older SQLite accepts", () => {
    const apply = (sql: string, sqlite: number): unknown =>
      opened(schema).apply([committedOf(2, workOf([sql]), { schema: 1, sqlite })]).map(brief)[0]
    expect(() => apply("alter table t add column oid", 3_053_004)).toThrow(/older version of SQLite.*Node 26\.1/)
    expect(apply("alter table t add column oid", 3_054_000)).toMatch(/rowid alias/)
    expect(apply("upsert t", 3_053_004)).toMatch(/syntax error/)
  })

  describe("with a newer SQLite than the leader", () => {
    const applied = (sql: Given, sqlite: number, first = "select 1") => {
      const copy = opened(`${schema}; insert into t values (null)`)
      const proof = { schema: copy.writer.state().schema, sqlite }
      const [result] = copy.apply([committedOf(2, workOf([first, sql]), proof)]).map(brief)
      return { result, doubtfulIndex: copy.writer.state().doubtfulIndex }
    }
    const apply = (sql: Given, sqlite = 3_053_004): unknown => applied(sql, sqlite).result

    it.each([
      ["end of month", null, "2024-02-29"],
      ["END OF year", null, "2024-12-31"],
      ["weekday -1", null, "2024-02-05"],
      ["weekday -0", "2024-02-11", "2024-02-04"],
      ["weekday -1e-400", "2024-02-11", "2024-02-04"],
      ["weekday 20e-1", "2024-02-13", "2024-02-06"],
      ["weekday -0x0", null, null],
      ["weekday 1", "2024-02-12", "2024-02-12"]
    ])("computes the leader's date for the modifier %s", (modifier, older, newer) => {
      const sql = `insert into t values (date('2024-02-07', '${modifier}')) returning a`
      expect([apply(sql), apply(sql, 3_054_000)]).toEqual([[[older]], [[newer]]])
    })

    it.each<Given>([
      "insert into t values (format('%j', 'a'))",
      "insert into t values (\"format\"('%j', 'a'))",
      { sql: "insert into t values (? || format(?, ?))", values: ["it's", "%d%j", 1] },
      "insert into t values (format('%j: ' || 'tail', 'a'))",
      { sql: "insert into t values (1-? || format(?, 1))", values: [-1, "%j"] },
      { sql: "insert into t values (format(:f, 1))", names: [":f"], values: ["%j"] },
      "insert into t values (PRINTF ( 'it''s %lld, 5%% and %-5J', 1, 'a'))",
      "alter table t add check (a > 0)",
      "alter table t add -- why\n check (a > 0)",
      "alter table main.\"t\" add constraint positive check(a > 0);"
    ])("stops before it stores another result for %j", (sql) => {
      expect(() => apply(sql)).toThrow("older version of SQLite")
      expect(apply(sql, 3_054_000)).toEqual([])
    })

    it.each<readonly [Given, string]>([
      ["insert into t values (format('%0' || 3 || 'd', 7)) returning a", "select 1"],
      [{ sql: "insert into t values (printf(lower(?), 7)) returning a", values: ["%03D"] }, "select 1"],
      ["insert into t select * from v returning a", "create view v as select format(lower('%03D'), 7)"]
    ])("applies %j, and reports its computed format", (sql, first) => {
      expect(applied(sql, 3_053_004, first)).toEqual({ result: [["007"]], doubtfulIndex: 2 })
      expect(applied(sql, 3_054_000, first)).toEqual({ result: [["007"]], doubtfulIndex: undefined })
    })

    it.each<readonly [Given, string]>([
      [{ sql: "insert into t values (format(?, ?)) returning a", values: ["[%s]", "format('%j')"] }, "[format('%j')]"],
      [{ sql: "insert into t values (format(?, 1)) returning a", values: ["%d% (June)"] }, "1"],
      ["insert into t values (format('%s', 'printf(a)')) returning a", "printf(a)"]
    ])("applies %j without a doubt", (sql, text) => {
      expect(applied(sql, 3_053_004)).toEqual({ result: [[text]], doubtfulIndex: undefined })
    })

    it("takes a table named format for no call", () => {
      expect(applied("insert into \"Format\" (a) values (1) returning a", 3_053_004, "create table format (a)"))
        .toEqual({ result: [[1]], doubtfulIndex: undefined })
      const insertion = `insert into "format log" values (format('%j', 1))`
      expect(() => applied(insertion, 3_053_004, `create table "format log" (a)`)).toThrow("formats %j")
    })

    it("draws the same random numbers after a new check", () => {
      const works = workOf(["alter table t add check (random() <> 0)", "insert into t values (random())"])
      const [older, newer] = [3_053_004, 3_054_000].map((sqlite) => {
        const copy = opened(`${schema}; insert into t values (1)`)
        copy.apply([committedOf(2, works, { schema: copy.writer.state().schema, sqlite })])
        return copy.read("select * from t")
      })
      expect(newer).toHaveLength(2)
      expect(older).toEqual(newer)
    })

    it.each([
      "insert into t values (format('100%%j %03d', strftime('%j', '2024-02-07')))",
      "insert into t values ('end of month')",
      "insert into t values (1) /* not format('%j') */;",
      "alter table t add check (a is null or a > 0) /* in cents (not euros) */;",
      "alter table t add column b check (a > 0)"
    ])("applies %s", (sql) => {
      expect(apply(sql)).toEqual([])
    })
  })

  describe("with an older SQLite than the leader", () => {
    const apply = (statement: Statement): unknown =>
      opened("create virtual table f using fts5 (a)")
        .apply([committedOf(2, workOf([statement]), { schema: 1, sqlite: 9_000_000 })]).map(brief)[0]

    it("stops at a statement that it can't compile, also in a transaction", () => {
      expect(() => apply({ sql: "upsert f", values: [] })).toThrow("newer version of SQLite")
      expect(() => apply({ sql: "upsert f", values: [], seen: { changes: 1 } })).toThrow("newer version of SQLite")
    })

    it("goes on after errors that the leader has too", () => {
      expect(apply({ sql: "select * from f where f match ?", values: ["a AND"] })).toMatch(/syntax error/)
      expect(apply({ sql: "upsert f", values: [], seen: { code: 1 } })).toEqual([])
    })
  })
})
