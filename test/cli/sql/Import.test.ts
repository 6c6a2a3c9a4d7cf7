/**
 * Tests imports, and the exports that return their files.
 *
 * @module-tag long/cli
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { readdirSync, readFileSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import { DatabaseSync } from "node:sqlite"
import * as SqlServer from "../../server/api/routes/sqlServer.ts"
import * as Titan from "../titan.ts"
import { start } from "./shopServer.ts"

const created = (path: string, script: string): string => {
  using database = new DatabaseSync(path, { enableForeignKeyConstraints: false })
  database.enableDefensive(false)
  database.exec(`begin; ${script}; commit`)
  return path
}

/** Returns everything that a program can see of `shop.sql`. */
const contentOf = (path: string) => {
  using database = new DatabaseSync(path, { readOnly: true, readBigInts: true, returnArrays: true })
  return [
    "select type, name, sql from sqlite_schema order by name",
    ...["child", "parent", `"odd ""name"""`, "backwards", "log", "notes"].map((name) =>
      `select _rowid_, * from ${name}`
    ),
    ...["pairs", "words", "boxes", "sqlite_sequence", "notes_config"].map((name) => `select * from ${name}`),
    "select rowid, v, hex(v) from anything",
    "select rowid from codes('c77')",
    "pragma user_version",
    "pragma integrity_check",
    "pragma journal_mode"
  ].map((sql) => database.prepare(sql).all())
}

/** The times in `log` are fixed, because the script runs twice, perhaps in different seconds. */
const shopSql = `${readFileSync(join(import.meta.dirname, "shop.sql"), "utf8")}
update log set at = '2020-01-01 00:00:00';`

/** The definition of a table whose module is part of an extension. */
const vectors = "'table', 'b', 'b', 0, 'create virtual table b using vec0(v float[2])'"

describe("titan sql --import and --export", { tags: "slow" }, () => {
  it.live.each(["UTF-8", "UTF-16le"])(
    "return the same rows and schema for a file in %s",
    (encoding) =>
      Effect.gen(function*() {
        const { directory, path, sql } = yield* start
        const invalidText = encoding === "UTF-8" ? "insert into anything values (cast(x'ff41' as text))" : ""
        const expected = contentOf(created(path("expected.db"), shopSql + invalidText))
        const source = created(path("in.db"), `pragma encoding = '${encoding}'; ${shopSql}${invalidText}`)
        assert.deepInclude(yield* sql("--import", source), { code: 0, stderr: "" })
        assert.deepInclude(yield* sql("--export", path("out.db")), { code: 0, stderr: "" })
        assert.deepStrictEqual(contentOf(path("out.db")), expected)
        assert.sameMembers(readdirSync(directory), ["expected.db", "in.db", "n1", "out.db"])
      })
  )

  it.live("keep the rowids and languages of the other modules", () =>
    Effect.gen(function*() {
      const { path, sql } = yield* start
      const file = created(
        path("in.db"),
        `create virtual table a using fts4(v, languageid=lang); insert into a (rowid, v, lang) values (7, 'tee', 2);
        create table texts (v); insert into texts (rowid, v) values (8, 'tea');
        create virtual table b using fts4(v, content=texts); insert into b (b) values ('rebuild');
        create virtual table terms using fts4aux(b);
        create virtual table shapes using geopoly(); insert into shapes (rowid, _shape) values (9, '[[0,0],[1,0],[0,1],[0,0]]')`
      )
      assert.deepInclude(yield* sql("--import", file), { code: 0, stderr: "" })
      const found = `select rowid as id from a where a match 'tee' and lang = 2
        union all select rowid from b where b match 'tea' union all select rowid from shapes`
      assert.strictEqual((yield* sql(found, "--csv")).stdout, "id\n7\n8\n9")
    }), { tags: "long/cli" })

  it.live("take a file or dump that violates a foreign key, and warn", () =>
    Effect.gen(function*() {
      const { path, sql } = yield* start
      const script =
        "create table a (id integer primary key); create table b (v references a); insert into b values (9)"
      writeFileSync(path("dump.sql"), `pragma foreign_keys = off; begin; ${script}; commit;`)
      for (
        const flags of [
          ["--file", path("dump.sql")],
          ["--import", path("dump.sql"), "--overwrite"],
          ["--import", created(path("in.db"), script), "--overwrite"]
        ]
      ) {
        const { code, stderr } = yield* sql(...flags)
        assert.include(stderr, "the table b has 1 reference to missing rows of a")
        assert.strictEqual(code, 0)
      }
    }), { tags: "long/cli" })

  it.live("name a wrong database instead of blaming the file", () =>
    Effect.gen(function*() {
      const { path, url } = yield* start
      const file = created(path("in.db"), "create virtual table f using fts5(x, content='')")
      const { stderr } = yield* Titan.runHere(["sql", "--endpoint", url, "shopp", "--import", file])
      assert.match(stderr, /has (?:a|no) database "shopp"/)
    }))

  it.live("change nothing if a part of the file would be refused", () =>
    Effect.gen(function*() {
      const { path, sql } = yield* start
      yield* sql("create table Taken (v)")
      for (
        const [i, [script, message]] of [
          ["create table taken (v)", "has the table Taken already"],
          [
            "create table b (k unique, v); insert into b values (1, zeroblob(40000000))",
            "table b: string or blob too big (a row has at most 32 MiB; shorten"
          ],
          [`pragma writable_schema = on; insert into sqlite_schema values (${vectors})`, "needs the module vec0"],
          ["create index taken on a (id)", "index taken: there is already a table"]
        ].entries()
      ) {
        const file = created(path(`${i}.db`), `create table a (id integer primary key); ${script}`)
        const { code, stderr } = yield* sql("--import", file)
        assert.include(stderr, message ?? "")
        assert.strictEqual(code, 3)
      }
      const names = "select name from sqlite_schema where name not glob '_titan*'"
      assert.strictEqual((yield* sql(names, "--csv")).stdout, "name\nTaken")
    }))

  it.live("load a dump with a full-text table, and refuse one that is cut off or would not work", () =>
    Effect.gen(function*() {
      const { path, sql } = yield* start
      const dump = readFileSync(join(import.meta.dirname, "searchDump.sql"), "utf8")
      const load = (flag: string, text: string, ...flags: ReadonlyArray<string>) => {
        writeFileSync(path("dump.sql"), text)
        return sql(flag, path("dump.sql"), ...flags)
      }
      for (const flag of ["--file", "--import"]) {
        assert.include((yield* load(flag, dump.replace("COMMIT;", ""))).stderr, "line 2: begin has no commit")
        assert.include(
          (yield* load(flag, `begin; create view v as select "text"; commit`)).stderr,
          "view v: no such column"
        )
      }
      assert.include(
        (yield* load("--import", `${dump} attach '${path("other.db")}' as other`)).stderr,
        "too many attached"
      )
      assert.deepInclude(yield* load("--file", dump), { code: 0, stderr: "" })
      assert.include((yield* load("--file", dump)).stderr, "has the table search already")
      assert.deepInclude(yield* load("--import", dump, "--overwrite"), {
        stdout: "imported 1 table with 2 rows into database shop"
      })
      assert.strictEqual((yield* sql("select * from search ('tea')", "--csv")).stdout, "body\ngreen tea")
    }))

  it.live("need the role write, and take the commits in the WAL of an open file", () =>
    Effect.gen(function*() {
      const { directory, tokens, url } = yield* SqlServer.start({ hasTokens: true })
      const file = join(directory, "in.db")
      using open = new DatabaseSync(file)
      open.exec(
        "pragma journal_mode = wal; create table a (v); insert into a values (1); begin; insert into a values (2)"
      )
      const load = (token: string) => {
        writeFileSync(join(directory, "token"), token, { mode: 0o600 })
        return Titan.runHere([
          "sql",
          "shop",
          "--import",
          file,
          "--endpoint",
          url,
          "--token-file",
          join(directory, "token")
        ])
      }
      const uploads = () => readdirSync(directory, { recursive: true }).filter((name) => name.includes(".uploads"))
      assert.match((yield* load(tokens.read)).stderr, /role/)
      assert.lengthOf(uploads(), 0)
      assert.deepInclude(yield* load(tokens.write), { stdout: "imported 1 table with 1 row into database shop" })
      assert.lengthOf(uploads(), 1, "only the folder stays")
    }))

  it.live("replace a file only with --overwrite, and only by a complete export", () =>
    Effect.gen(function*() {
      const { directory, path, shop, sql, url } = yield* start
      const file = path("out.db")
      writeFileSync(file, "mine")
      assert.strictEqual((yield* sql("--export", file)).code, 3)
      const other = yield* Titan.runHere(["sql", "other", "--export", file, "--overwrite", "--endpoint", url])
      assert.include(other.stderr, "out.db was not written")
      assert.deepStrictEqual(
        [readFileSync(file, "utf8"), readdirSync(directory).toSorted()],
        ["mine", [
          "n1",
          "out.db"
        ]]
      )
      yield* Effect.promise(() => shop.migrate("create table t (v); insert into t values ('secret'), ('kept')"))
      yield* Effect.promise(() => shop.run("delete from t where v = 'secret' returning v"))
      assert.deepInclude(JSON.parse((yield* sql("--export", file, "--overwrite", "--json")).stdout), { file })
      assert.include(readFileSync(file, "latin1"), "kept")
      assert.notMatch(readFileSync(file, "latin1"), /secret|_titan/)
    }))
})
