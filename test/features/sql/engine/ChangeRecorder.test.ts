/**
 * @module-tag long/features
 */
import { DatabaseSync } from "node:sqlite"
import { assert, describe, it } from "vitest"
import { keyOf } from "../../../../src/features/sql/model/Changes.ts"
import { historyBytesMax } from "../../../../src/features/sql/model/Limits.ts"
import * as Statements from "../legacy/opened.ts"
import { opened } from "./opened.ts"
import { type Given, linesOf, numbers, workOf } from "./work.ts"

describe.each([["pages", opened], ["statements", Statements.opened]])("the recorder for a log of %s", (_, make) => {
  const open = (schema: string) => {
    const copy = make(schema)
    const changesAfter = (revision: number): Array<string> => linesOf(copy.chunksAfter(keyOf(revision))[0])
    /** Runs a transaction that must succeed, and returns its changes. */
    const run = (...given: ReadonlyArray<Given>): Array<string> => {
      const { after } = copy
      const outcome = copy.commit(workOf(given))
      assert.equal(outcome._tag, "Done", outcome._tag === "Failed" ? outcome.message : "")
      return changesAfter(after)
    }
    return { changesAfter, copy, run }
  }

  it("records whole rows, with and without a primary key", () => {
    const { run } = open(`create table t (a, "b ""c"); create table w (k text primary key, v) without rowid`)
    assert.deepEqual(run("insert into t values (1, null), (9007199254740993, 1.5)", "update t set a = 2 where a = 1"), [
      "t insert 1,null",
      "t insert 9007199254740993,1.5",
      "t update 1,null 2,null"
    ])
    assert.deepEqual(run("delete from t"), ["t delete 2,null", "t delete 9007199254740993,1.5"])
    const upsert = "insert into w values ('a', 1) on conflict do update set v = v + 1"
    assert.deepEqual(run(upsert, upsert), ["w insert a,1", "w update a,1 a,2"])
  })

  it("records rows with more values than a function takes", () => {
    const all = Array.from({ length: 1200 }, (_, i) => i)
    const { run } = open(`create table t (${all.map((i) => `c${i} default ${i}`)}); insert into t default values`)
    assert.deepEqual(run("update t set c0 = 7"), [`t update ${all} ${all.with(0, 7)}`])
  })

  it("records cascades, and the writes of triggers after their cause", () => {
    const { run } = open(`
      create table p (id integer primary key, n); create table c (p references p on delete cascade);
      create trigger stamp after insert on p begin update p set n = 5 where id = new.id; end`)
    assert.deepEqual(run("insert into p values (1, 0), (2, 0)", "insert into c values (1), (2)").slice(0, 2), [
      "p insert 1,0",
      "p update 1,0 1,5"
    ])
    assert.sameMembers(run("delete from p where id = 1"), ["c delete 1", "p delete 1,5"])
    assert.sameMembers(run("drop table p"), ["c delete 2", "p gap"])
  })

  it("records the rows that replace deletes", () => {
    const { run } = open(`
      create table t (id integer primary key, mail unique on conflict replace); insert into t values (1, 'a'), (2, 'b')`)
    assert.sameMembers(run("replace into t values (1, 'b')"), ["t delete 1,a", "t delete 2,b", "t insert 1,b"])
    assert.deepEqual(run("insert into t values (3, 'b')"), ["t delete 1,b", "t insert 3,b"])
  })

  it.each(
    [
      ["after update on t begin update t set n = n + 1 where id = new.id; end", false],
      ["after insert on t begin insert into log values (new.id); end", false],
      ["after update on t begin replace into log values (1); end", false],
      ["after delete on t begin insert into log values (old.id + 10); end", true],
      ["after insert on t when new.id < 5 begin insert into t values (new.id + 1, 0); end", true]
    ] as const
  )("leaves the effect of a trigger %s as it is", (trigger, hasGap) => {
    const schema = `create table t (id integer primary key, n); create table log (id unique);
      insert into t values (1, 0); create trigger mine ${trigger}`
    const { copy, run } = open(schema)
    using plain = new DatabaseSync(":memory:")
    plain.exec(schema)
    const statements = ["update t set n = 7", "replace into t values (1, 3)", "update t set n = 8", "delete from t"]
    for (const sql of statements) {
      const changes = run(sql)
      plain.exec(sql)
      for (const all of ["select * from t", "select * from log"]) {
        assert.deepEqual(copy.read(all), plain.prepare(all).all().map(Object.values))
      }
      assert.equal(changes.includes("t gap"), hasGap && sql.startsWith("replace"))
      if (sql.startsWith("replace") && !hasGap) assert.match(changes.join(), /t delete 1,\d,t insert 1,3/)
    }
  })

  it("forgets what savepoints and failed statements take back", () => {
    const { run } = open("create table t (a unique)")
    const failing = (sql: string): Given => ({ sql, values: [], seen: { code: 2067 } })
    assert.deepEqual(
      run(
        "insert into t values (1)",
        "savepoint s",
        "insert into t values (2)",
        "rollback to s",
        failing("insert into t values (3), (1)"),
        failing("insert or fail into t values (4), (1)"),
        failing("insert into t values (5), (1)")
      ),
      ["t insert 1", "t insert 4"]
    )
  })

  it("forgets failed transactions, also if SQLite has ended them", () => {
    const { changesAfter, copy } = open("create table t (a unique)")
    copy.write("insert into t values (9)", "alter table t add column b", "drop table t", "select nothing")
    copy.write("insert into t values (1)")
    copy.write("insert into t values (2), (1)")
    copy.write("insert or rollback into t values (3), (1)")
    copy.write("insert into t values (4)")
    assert.deepEqual(changesAfter(1), ["t insert 1", "t insert 4"])
  })

  it("follows changes of columns, and marks tables that are replaced", () => {
    const { run } = open("create table t (a, b)")
    assert.deepEqual(
      run(
        "insert into t values (1, 2)",
        "alter table t drop column b",
        "insert into t values (3)",
        "alter table T add column c default 4",
        "alter table t add column v as (json('broken' || a))",
        "delete from t where a = 1"
      ),
      ["t insert 1,2", "t insert 3", "t delete 1,4"]
    )
    assert.deepEqual(run("create table u as select a from t"), ["u gap"])
    assert.sameMembers(run("drop table t", "alter table u rename to t"), ["t gap", "u gap"])
    assert.deepEqual(run("create table n (a)", "insert into n select a from t"), ["n insert 3"])
  })

  it("is out of the reach of programs", () => {
    const { copy } = open("create table t (a)")
    const texts = [
      "select _titan_recorder(0, 0, 1)",
      "update _TITAN_recorder set length = 0",
      "delete from _titan_reset"
    ]
    for (const sql of texts) assert.match(String(copy.write(sql)), /^Refused/)
  })

  it("marks a gap for too many changes, and keeps a history of limited size", { tags: "slow" }, () => {
    const { copy, run } = open("create table t (a); create table other (a)")
    assert.deepEqual(run("insert into other values (1)", `${numbers(40)} insert into t select zeroblob(1e6) from n`), [
      "t gap",
      "other insert 1"
    ])
    const large = "insert into t values (zeroblob(8e6))"
    assert.sameMembers(run(large, "insert into other values (2)"), ["t gap", "other gap"])
    assert.deepEqual(run("savepoint s", large, "rollback to s", "insert into other values (3)"), ["other insert 3"])
    for (let i = 0; i < 4; i++) copy.write("update t set a = a where rowid <= 10")
    const [chunks, bytes] = copy.chunksAfter(0n)
    assert.closeTo(bytes, historyBytesMax, 2e6)
    assert.isTrue((chunks[0]?.previous ?? 0n) > keyOf(3))
    assert.closeTo(copy.bytes, 48e6, 1e6)
  })
})
