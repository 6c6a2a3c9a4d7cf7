import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { writeFileSync } from "node:fs"
import * as Titan from "../titan.ts"
import { start } from "./shopServer.ts"

describe("titan sql", () => {
  it.live("prints rows as a table, as CSV and as JSON", () =>
    Effect.gen(function*() {
      const { sql } = yield* start
      yield* sql("create table t (id integer primary key, v)")
      const inserted = yield* sql(
        "insert into t values (?, ?), (2, null), (3, ''), (4, x'00ff')",
        "1",
        "007,\"\u001b\n"
      )
      assert.match(inserted.stdout, /^4 rows changed, revision \d+$/)
      assert.deepStrictEqual((yield* sql("select v, id from t")).stdout.split("\n"), [
        "v              id",
        "-------------  --",
        String.raw`007,"\u001b\n  1`,
        "NULL           2",
        "               3",
        "x'00ff'        4"
      ])
      assert.strictEqual((yield* sql("select * from t", "--csv")).stdout, `id,v\n1,"007,""\u001b\n"\n2,\n3,""\n4,00ff`)
      const { stdout } = yield* sql("select :a + 1", "--values", `{"a":{"integer":"9007199254740993"}}`, "--json")
      assert.deepStrictEqual(JSON.parse(stdout).rows, [[{ integer: "9007199254740994" }]])
      const cut = yield* sql("select ? as v", "--values", String.raw`["a\ud83d"]`, "--csv")
      assert.strictEqual(cut.stdout, "v\na\ufffd")
    }), { tags: "slow" })

  it.live(
    "refuses a script or dump in which a comment hides the lines after a carriage return",
    () =>
      Effect.gen(function*() {
        const { path, sql } = yield* start
        writeFileSync(
          path("a.sql"),
          "pragma foreign_keys = off;\rcreate table t (v);\r-- rows\rinsert into t values (1);"
        )
        for (const flag of ["--file", "--import"]) {
          assert.include((yield* sql(flag, path("a.sql"))).stderr, "line 1: a -- comment has a carriage return")
        }
        assert.include((yield* sql("select * from t")).stderr, "no such table")
      }),
    { tags: "slow" }
  )

  it.live("runs all statements of a file or none", () =>
    Effect.gen(function*() {
      const { path, sql } = yield* start
      const run = (text: string) => {
        writeFileSync(path("a.sql"), `\ufeff${text.replaceAll("\n", "\r\n")}`)
        return sql("--file", path("a.sql"), "--csv")
      }
      const schema = "create table t (v unique);\ncreate trigger more after insert on t begin\nselect 1;\nend;\n"
      assert.deepInclude(yield* run(`${schema}insert into t values (1), (1);`), {
        code: 3,
        stderr: "titan: not applied: line 5: UNIQUE constraint failed: t.v"
      })
      assert.deepInclude(yield* run(`begin;\n${schema}`), { code: 2 })
      const done = yield* run(`begin;\n${schema}insert into t values ('é;');\ncommit;\nselect * from t`)
      assert.deepInclude(done, { code: 0, stdout: "v\né;" })
      const dump = "create table c (p references t (v));\ninsert into c values (2); -- first\ninsert into t values (2);"
      assert.deepInclude(yield* run(`PRAGMA foreign_keys=OFF;\nBEGIN TRANSACTION;\n${dump}\nCOMMIT;`), { code: 0 })
      assert.deepInclude(yield* run("pragma main.foreign_keys('off');\ncreate table e (v)"), { code: 0 })
      assert.deepInclude(yield* run("select * from c;\nselect * from d"), {
        code: 3,
        stdout: "p\n2",
        stderr: "titan: line 2: no such table: d"
      })
    }), { tags: "slow" })

  it.live("runs all statements of a file or none, also beyond the size of a request", () =>
    Effect.gen(function*() {
      const { path, sql } = yield* start
      const inserts = Array.from({ length: 12_000 }, (_, i) => `insert into c values (${i}, '${"x".repeat(80)}');\n`)
      const run = (first: string, last: string) => {
        writeFileSync(path("a.sql"), `${first}\n${inserts.join("")}${last}`)
        return sql("--file", path("a.sql"))
      }
      yield* sql("create table p (id integer primary key); create table c (id unique references p, text)")
      const parents = "with n(i) as (select 0 union select i + 1 from n limit 12000) insert into p select i from n;"
      assert.deepInclude(yield* run(parents, "insert into c values (7, '');"), {
        code: 3,
        stderr: "titan: not applied: line 12002: UNIQUE constraint failed: c.id"
      })
      assert.include((yield* run(parents, "select ?")).stderr, "line 12002: the statement needs 1 value")
      assert.include((yield* run("pragma foreign_keys = off;", "")).stderr, "refers to a missing row of p")
      assert.deepInclude(yield* run("pragma foreign_keys = off;", parents), { stdout: "ran 12,002 statements" })
      assert.match((yield* run("delete from c;", "")).stdout, /^24,000 rows changed, revision [1-9]/)
    }), { tags: "long/faults" })

  it.live.each(
    [
      [["Shop", "select 1"], "no name of a database"],
      [["select 1"], "the name of the database comes first"],
      [["shop.db"], "--import shop.db"],
      [["shop", "changes.sql"], "--file changes.sql"],
      [["shop", "select", "v", "from", "t"], "put the statement in quotes"],
      [["shop", "--export", "dump.sql"], "writes a SQLite file, not a text"],
      [["shop", " -- nothing"], "has no statement"],
      [["shop", "delete from t; rollback"], "rollback works only at the prompt"],
      [["shop", "select 1", "--export", "a.db"], "SQL and --export"],
      [["shop", "select 1", "--overwrite"], "only with --import or --export"],
      [["shop", "select ?", "--values", "[{}]"], "--values.0: must be"],
      [["shop", "--import", import.meta.filename], "use --file"],
      [["shop", "--export", "-"], "regular file"]
    ] as const
  )("refuses %j before it connects", ([args, message]) =>
    Effect.gen(function*() {
      const { code, stderr } = yield* Titan.runHere(["sql", ...args, "--endpoint", "not a URL"])
      assert.include(stderr, message)
      assert.strictEqual(code, 2)
    }))
})
