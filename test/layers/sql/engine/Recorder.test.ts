import { mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { DatabaseSync } from "node:sqlite"
import { assert, describe, it, onTestFinished } from "vitest"
import { Input } from "../../../../src/layers/kv/v2/MessageBytes.ts"
import { Connection } from "../../../../src/layers/sql/engine/Connection.ts"
import { chunksAfter, keyOf } from "../../../../src/layers/sql/engine/History.ts"
import { Writer } from "../../../../src/layers/sql/engine/Writer.ts"
import { historyBytesMax, kinds } from "../../../../src/layers/sql/model/Changes.ts"
import { encodeCommand, replies, type Statement } from "../../../../src/layers/sql/model/Messages.ts"
import { value } from "../../../../src/layers/sql/model/Values.ts"

type Given = string | Omit<Statement, "values">

const open = (schema: string) => {
  const directory = mkdtempSync(join(tmpdir(), "titan-recorder-"))
  const path = join(directory, "shop.db")
  const writer = new Writer({ path, isFrozen: false })
  const reader = new Connection(path, false)
  onTestFinished(() => {
    reader.database.close()
    writer.close()
    rmSync(directory, { recursive: true })
  })
  const workOf = (given: ReadonlyArray<Given>) => ({
    timeMs: 0,
    seed: new Uint8Array(16),
    statements: given.map((one) => ({ values: [], ...typeof one === "string" ? { sql: one } : one }))
  })
  /** Applies commands in one batch, and returns their outcomes. */
  const apply = (...commands: ReadonlyArray<ReadonlyArray<Given>>) => {
    const { revision, schema } = writer.state()
    const committed = commands.map((given, i) => ({
      index: revision + 1 + i,
      term: 1,
      command: encodeCommand({ _tag: "Write", work: workOf(given), proof: { schema, sqlite: 0 } })
    }))
    const progress = writer.apply(committed, revision, 0)
    return progress._tag === "Applied" ? progress.replies.map(replies.decode) : []
  }
  /** Returns the changes after a revision, such as "t update 1,a 1,b". */
  const changesAfter = (revision: number): Array<string> =>
    chunksAfter(reader, keyOf(revision), Infinity)[0].flatMap(({ sections }) => sections).flatMap((section) =>
      section.runs.flatMap(({ rows }) => {
        const input = new Input(rows, 0)
        const row = (): string => section.columns.map(() => String(value.read(input))).join()
        const lines = rows.length === 0 ? [`${section.table} gap`] : []
        while (input.left > 0) {
          const kind = kinds[input.byte()]
          lines.push(`${section.table} ${kind} ${row()}${kind === "update" ? ` ${row()}` : ""}`)
        }
        return lines
      })
    )
  /** Applies a command that must succeed, and returns its changes. */
  const run = (...given: ReadonlyArray<Given>): Array<string> => {
    const { revision } = writer.state()
    const [outcome] = apply(given)
    assert.equal(outcome?._tag, "Done", outcome?._tag === "Failed" ? outcome.message : "")
    return changesAfter(revision)
  }
  run({ sql: schema, isScript: true })
  return { apply, changesAfter, reader, run, workOf, writer }
}

const numbers = (count: number): string =>
  `with recursive n(i) as (select 1 union all select i + 1 from n where i < ${count})`

describe("the recorder", () => {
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
    const { reader, run } = open(schema)
    using plain = new DatabaseSync(":memory:")
    plain.exec(schema)
    const statements = ["update t set n = 7", "replace into t values (1, 3)", "update t set n = 8", "delete from t"]
    for (const sql of statements) {
      const changes = run(sql)
      plain.exec(sql)
      for (const all of ["select * from t", "select * from log"]) {
        assert.deepEqual(reader.database.prepare(all).all(), plain.prepare(all).all())
      }
      assert.equal(changes.includes("t gap"), hasGap && sql.startsWith("replace"))
      if (sql.startsWith("replace") && !hasGap) assert.match(changes.join(), /t delete 1,\d,t insert 1,3/)
    }
  })

  it("forgets what savepoints and failed statements take back", () => {
    const { run } = open("create table t (a unique)")
    const failing = (sql: string): Given => ({ sql, seen: { code: 2067 } })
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

  it("forgets rehearsals and failed commands, also if they roll back the whole batch", () => {
    const { apply, changesAfter, workOf, writer } = open("create table t (a unique)")
    writer.rehearse(workOf(["insert into t values (9)", "alter table t add column b", "drop table t"]))
    apply(
      ["insert into t values (1)"],
      ["insert into t values (2), (1)"],
      ["insert or rollback into t values (3), (1)"],
      ["insert into t values (4)"]
    )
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
    const { apply } = open("create table t (a)")
    const texts = [
      "select _titan_recorder(0, 0, 1)",
      "update _TITAN_recorder set length = 0",
      "delete from _titan_history"
    ]
    for (const sql of texts) assert.deepInclude(apply([sql])[0], { reason: "Refused" })
  })

  it("marks a gap for too many changes, and keeps a history of limited size", { tags: "slow" }, () => {
    const { apply, reader, run, writer } = open("create table t (a); create table other (a)")
    assert.deepEqual(run("insert into other values (1)", `${numbers(40)} insert into t select zeroblob(1e6) from n`), [
      "t gap",
      "other insert 1"
    ])
    const large = "insert into t values (zeroblob(8e6))"
    assert.sameMembers(run(large, "insert into other values (2)"), ["t gap", "other gap"])
    assert.deepEqual(run("savepoint s", large, "rollback to s", "insert into other values (3)"), ["other insert 3"])
    for (let i = 0; i < 4; i++) apply(["update t set a = a where rowid <= 10"])
    const [chunks, bytes] = chunksAfter(reader, 0n, Infinity)
    assert.closeTo(bytes, historyBytesMax, 2e6)
    assert.isTrue((chunks[0]?.previous ?? 0n) > keyOf(3))
    assert.closeTo(writer.state().bytes, 48e6, 1e6)
  })
})
