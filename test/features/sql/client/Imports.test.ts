/**
 * Imports files into a cluster in memory.
 *
 * @module-tag long/features
 */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import { readFileSync } from "node:fs"
import { join } from "node:path"
import { DatabaseSync } from "node:sqlite"
import * as Imports from "../../../../src/features/sql/client/Imports.ts"
import { directory } from "../../../cli/titan.ts"
import { order, type Shop, shopTest, upTo } from "../shopCluster.ts"

const single = { size: 1 }

const fileOf = (script: string) =>
  Effect.map(directory, (folder) => {
    const path = join(folder, "in.db")
    using database = new DatabaseSync(path, {
      enableDoubleQuotedStringLiterals: true,
      enableForeignKeyConstraints: false
    })
    database.enableDefensive(false)
    database.function("mine", { deterministic: true }, (value) => value)
    database.exec(`pragma synchronous = off; ${script}`)
    return readFileSync(path)
  })

const sourceOf = (file: Uint8Array): Imports.Source<never> => ({
  bytes: file.length,
  read: (at, length) => Effect.succeed(file.subarray(at, at + length))
})

const load = ({ cluster }: Shop, script: string, mayOverwrite = false) =>
  Effect.flatMap(fileOf(script), (file) => Imports.run(cluster.client, "shop", sourceOf(file), mayOverwrite))

const namesOf = ({ shop }: Shop) =>
  Effect.map(shop.all("select name from sqlite_schema"), (rows) => rows.map(({ name }) => name))

const large = "create table big (v); insert into big values (printf('%.2000000c', 'x'))"

const orphans = `create table parent (k primary key); insert into parent values (1);
  create table child (v references parent, note); insert into child (v) values (1), (8), (9)`

describe("an import with violated foreign keys", () => {
  shopTest(
    "names the tables, and later writes end as on the file",
    Effect.fnUntraced(function*(given) {
      const script = `${orphans}; create table late (v references parent deferrable initially deferred);
        insert into late values (7)`
      assert.deepStrictEqual((yield* load(given, script)).warnings, [
        "the table child has 2 references to missing rows of parent; pragma foreign_key_check lists them",
        "the table late has 1 reference to missing rows of parent; pragma foreign_key_check lists them"
      ])
      using plain = new DatabaseSync(":memory:", { enableForeignKeyConstraints: false })
      plain.exec(`${script}; pragma foreign_keys = on`)
      const writes = [
        "update child set note = 'kept'",
        "insert into child (v) values (8)",
        "update child set v = 6 where v = 8",
        "insert into late values (1)",
        "insert into late values (7)",
        "delete from parent",
        "insert into parent values (8)",
        "delete from child where v = 9"
      ]
      for (const sql of writes) {
        const isApplied = yield* Effect.isSuccess(Effect.try(() => plain.exec(sql)))
        assert.strictEqual(yield* Effect.isSuccess(given.shop.run(sql)), isApplied, sql)
      }
      for (const sql of ["select * from child", "pragma foreign_key_check"]) {
        assert.deepEqual(yield* given.shop.all(sql), plain.prepare(sql).all())
      }
    }),
    single
  )

  shopTest(
    "lets migrations and imports keep the violations, but add none",
    Effect.fnUntraced(function*(given) {
      const { shop } = given
      yield* load(given, `${orphans}; create table loose (v references child (note))`)
      yield* shop.migrate("create table other (v references parent)")
      yield* load(given, "create table parent (k primary key); insert into parent values (1)", true)
      yield* shop.migrate(`create table next (v references parent, note); insert into next select * from child;
        drop table child; alter table next rename to child`)
      yield* shop.migrate("alter table child rename to kid; alter table parent rename to elder")
      const cases = [
        ["delete from elder", "a row of kid refers to a missing row of elder"],
        ["delete from kid where v = 9; insert into other values (9)", "a row of other refers"],
        ["delete from kid where v > 1; insert into other values (8), (9)", "a row of other refers"],
        ["create table wrong (v references kid (note))", "foreign key mismatch"]
      ] as const
      for (const [script, message] of cases) assert.include((yield* Effect.flip(shop.migrate(script))).message, message)
    }),
    single
  )

  shopTest(
    "warns of at most 20 tables, and imports all",
    Effect.fnUntraced(function*(given) {
      const children = upTo(21).map((i) => `create table t${i} (v references parent); insert into t${i} values (7)`)
      const { rows, warnings } = yield* load(given, `create table parent (k primary key); ${children.join(";")}`)
      assert.deepStrictEqual([warnings.length, rows], [20, 21])
    }),
    single
  )

  shopTest(
    "doesn't let a dropped table excuse the violations of another foreign key",
    Effect.fnUntraced(function*(given) {
      const { shop } = given
      yield* load(given, orphans)
      yield* shop.migrate(`create table users (id primary key); insert into users values (1), (2);
        create table posts (author references users); insert into posts values (1), (2)`)
      const cases = [
        ["alter table users rename to accounts; delete from accounts", "a row of posts refers"],
        ["alter table posts rename to notes; delete from users", "a row of notes refers"]
      ] as const
      for (const [script, message] of cases) {
        assert.include((yield* Effect.flip(shop.migrate(`drop table child; ${script}`))).message, message)
      }
    }),
    single
  )

  shopTest(
    "lets migrations rename a table with a mismatched key, and repair the key",
    Effect.fnUntraced(function*(given) {
      const { shop } = given
      yield* load(
        given,
        `create table p (code); create table q (k primary key);
          create table mixed (a references p (code), b references q); insert into mixed (b) values (7)`
      )
      yield* shop.migrate("alter table mixed rename to renamed")
      yield* shop.migrate("create unique index byCode on p (code)")
      assert.lengthOf(yield* shop.all("pragma foreign_key_check"), 1)
    }),
    single
  )
})

describe("an import", () => {
  for (const format of ["page_size = 512", "page_size = 65536", "auto_vacuum = full", "encoding = 'UTF-16be'"]) {
    shopTest(
      `takes any table from a file with ${format}, and keeps the others`,
      Effect.fnUntraced(function*(given) {
        const { items, shop } = given
        const script = `pragma ${format};
        create virtual table search using fts5 (body, content=''); insert into search (rowid, body) values (7, 'grüner tee');
        create table keyed (k text primary key check (k <> ''), v); insert into keyed (rowid, k) values (9, 'a'), (4, 'b');
        create table twice (n unique, d as (2 * n) stored); insert into twice (rowid, n) values (5, 21); analyze`
        yield* shop.run(order, ["tea"])
        assert.deepStrictEqual(yield* load(given, script), { tables: 3, rows: 3, warnings: [] })
        yield* load(given, script, true)
        yield* shop.run("insert into search (rowid, body) values (8, 'tee')")
        assert.deepStrictEqual(yield* shop.all("select rowid from search ('tee')"), [{ rowid: 7 }, { rowid: 8 }])
        assert.deepStrictEqual(yield* shop.all("select rowid from keyed order by k"), [{ rowid: 9 }, { rowid: 4 }])
        assert.deepStrictEqual(yield* shop.all("select rowid, d from twice"), [{ rowid: 5, d: 42 }])
        assert.deepStrictEqual(yield* shop.all("select stat from sqlite_stat1 where tbl = 'keyed'"), [{ stat: "2 1" }])
        assert.deepStrictEqual(yield* shop.all("pragma integrity_check"), [{ integrity_check: "ok" }])
        assert.deepStrictEqual(yield* items, ["tea"])
        assert.include((yield* Effect.flip(shop.run("delete from search_data"))).message, "may not be modified")
      }),
      single
    )
  }

  shopTest(
    "takes a table whose default calls total_changes()",
    Effect.fnUntraced(function*(given) {
      yield* load(given, "create table a (v default (total_changes())); insert into a values (7)")
      assert.deepEqual(yield* given.shop.all("select v from a"), [{ v: 7 }])
    }),
    single
  )

  shopTest(
    "names what would not work, and changes nothing",
    Effect.fnUntraced(function*(given) {
      const trigger = (event: string, value: string): string =>
        `create trigger good after ${event} on a begin select 1; end; create trigger bad after ${event} on a begin select ${value}; end`
      const cases: ReadonlyArray<readonly [string, string]> = [
        [trigger("insert", `"text"`), ": trigger bad: no such column"],
        [trigger("update of v", "mine(1)"), ": trigger bad: no such function"],
        [trigger("delete", "total_changes()"), ": trigger bad: total_changes()"],
        [`create view b as select "text"`, "view b: no such column"],
        ["create view b as select * from generate_series(1, 2)", "view b: no such table"],
        [`create table b (v check (v <> "text"))`, "table b: no such column"],
        ["create table b (v default (mine(1)))", "table b: unknown function"],
        [trigger("insert", "* from generate_series(1, 2)"), ": trigger bad: no such table"],
        ["create index b on a (mine(v))", "mine"],
        ["create table _titanic (v)", "table _titanic: names that begin"],
        ["create virtual table pragma_b using fts5 (v)", "belong to SQLite"],
        [
          "pragma ignore_check_constraints = on; create table b (v unique check (v > 0)); insert into b values (0)",
          "failed in b"
        ],
        [
          `create virtual table b using fts5 (v, tokenize=porter); pragma writable_schema = on;
        update sqlite_schema set sql = replace(sql, 'porter', 'other')`,
          "table b: no such tokenizer"
        ],
        [
          `create virtual table b using fts5 (v); pragma writable_schema = on;
        update sqlite_schema set sql = sql || '; drop table a' where name = 'b'`,
          // From version 3.54, SQLite refuses such a file before Titan can look at it.
          process.versions["sqlite"]?.startsWith("3.53.")
            ? "table b: its definition has several statements"
            : "SQLite finds a fault in it (malformed database schema (b))"
        ],
        ["create table orders (other)", "view items: no such column"]
      ]
      yield* given.shop.run("create view items as select item from orders")
      for (const [script, message] of cases) {
        assert.include((yield* Effect.flip(load(given, `create table a (v); ${script}`, true))).message, message)
        assert.deepStrictEqual(yield* namesOf(given), ["orders", "items"])
      }
    }),
    single
  )

  shopTest(
    "takes an empty database, and warns of definitions that were outdated in the file",
    Effect.fnUntraced(function*(given) {
      assert.deepStrictEqual(yield* load(given, "vacuum"), { tables: 0, rows: 0, warnings: [] })
      const script = `create view old as select * from "long gone"; create table child (v references gone);
      create table a (v); create trigger noted after delete on a begin insert into gone (v) values (1); end;
      create trigger added after update on a begin insert into child (w) values (1); end;
      create virtual table "made using words" using fts5 (v)`
      assert.deepStrictEqual(
        (yield* load(given, script)).warnings.map((text) => /view \w+|(?:table|trigger) \w+/.exec(text)?.[0]),
        [
          "view old",
          "table child",
          "trigger noted",
          "trigger added"
        ]
      )
    }),
    single
  )

  shopTest(
    "takes a foreign key without a unique parent, but breaks none that has worked",
    Effect.fnUntraced(function*(given) {
      const { warnings } = yield* load(given, "create table a (k); create table b (v references a (k))")
      assert.match(warnings.join(), /table b can fail \(foreign key mismatch/)
      assert.isEmpty((yield* load(given, "create table parent (k unique); insert into parent values (1)")).warnings)
      yield* given.shop.run("create table child (v references PARENT (k))")
      yield* given.shop.run("insert into child values (1)")
      const refusalOf = (script: string) => Effect.map(Effect.flip(load(given, script, true)), ({ message }) => message)
      assert.include(yield* refusalOf("create table parent (k)"), "table child: foreign key mismatch")
      assert.include(yield* refusalOf("create table parent (k unique)"), "a row of child refers to a missing row")
    }),
    single
  )

  shopTest(
    "keeps the full-text indexes of a replaced table up to date",
    Effect.fnUntraced(function*(given) {
      const { shop } = given
      const notes = `create table "my notes" (id integer primary key, body)`
      const trigger = (name: string): string => `create trigger ${name} after insert on "my notes" begin
        insert into direct (rowid, body) values (new.id, new.body); end`
      const found = (index: string) => shop.all(`select rowid from ${index} where ${index} match 'tea'`)
      yield* shop.migrate(`${notes}; create view texts as select * from [My Notes];
        create virtual table direct using fts5 (body, content='My notes');
        create virtual table older using fts4 (body, content="my notes");
        create virtual table viewed using fts5 (body, content=texts, content_rowid=id);
        ${trigger("added")}; insert into "my notes" values (1, 'tea')`)
      yield* load(given, `${notes}; insert into "my notes" values (1, 'milk'), (2, 'tea')`, true)
      for (const index of ["direct", "older", "viewed"]) assert.deepStrictEqual(yield* found(index), [{ rowid: 2 }])
      yield* shop.run(`insert into "my notes" values (3, 'tea')`)
      assert.deepStrictEqual(yield* found("direct"), [{ rowid: 2 }, { rowid: 3 }])
      yield* load(given, `${notes}; ${trigger("own")}`, true)
      assert.deepStrictEqual(yield* shop.all("select name from sqlite_schema where type = 'trigger'"), [{
        name: "own"
      }])
    }),
    single
  )

  shopTest(
    "refuses a damaged file, and one beyond the limit of the database",
    Effect.fnUntraced(function*(given) {
      const file = yield* fileOf("create table a (v); insert into a values (1)")
      for (const broken of [file.subarray(0, 4096), Buffer.from(file).fill(7, 4096), Buffer.from(file).fill(7, 16)]) {
        const { message } = yield* Effect.flip(Imports.run(given.cluster.client, "shop", sourceOf(broken), false))
        assert.include(message, "SQLite finds a fault")
      }
      assert.deepInclude(yield* Effect.flip(load(given, large)), { reason: "Full" })
      yield* given.shop.run(order, ["tea"])
      assert.deepStrictEqual(yield* namesOf(given), ["orders"])
    }),
    { ...single, databases: { shop: { bytesMax: 1 << 20 } } }
  )

  shopTest(
    "ends only the watches of the tables that it replaces",
    Effect.fnUntraced(function*(given) {
      const { shop } = given
      const from = (yield* shop.run("create table a (v)")).revision + 1
      const kept = yield* Effect.forkChild(Stream.runHead(shop.watch("orders", { from })))
      yield* load(given, "create table a (v); insert into a values (1)", true)
      yield* shop.run(order, ["tea"])
      const { revision } = yield* shop.run("insert into a values ('later')")
      assert.strictEqual((yield* Effect.flip(Stream.runHead(shop.watch("a", { from }))))._tag, "Compacted")
      assert.include(JSON.stringify(yield* Fiber.join(kept)), "tea")
      assert.include(JSON.stringify(yield* Stream.runHead(shop.watch("a", { from: revision }))), "later")
    }),
    single
  )

  for (const [moment, delayMs] of [["the upload", 0], ["the transaction", 30]] as const) {
    shopTest(
      `takes effect once if the leader crashes during ${moment}`,
      Effect.fnUntraced(function*({ cluster, leader, shop }) {
        const { bytes, read } = sourceOf(yield* fileOf(large))
        const scope = yield* Effect.scope
        let uploads = 0
        for (const disk of cluster.disks.values()) disk.syncDelayMs = 20
        const crashing = Effect.fnUntraced(function*(at: number, length: number) {
          if (at + length === bytes && ++uploads === 1) {
            yield* Effect.forkIn(Effect.delay(cluster.crash(leader), delayMs), scope)
          }
          return yield* read(at, length)
        })
        yield* Imports.run(cluster.client, "shop", { bytes, read: crashing }, false)
        assert.strictEqual(uploads, 2)
        assert.deepStrictEqual(yield* shop.all("select length(v) as n from big"), [{ n: 2_000_000 }])
      })
    )
  }
})
