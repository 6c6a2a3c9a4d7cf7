/** Tests schemas with functions of a program whose names SQLite has too. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { rmSync } from "node:fs"
import { DatabaseSync } from "node:sqlite"
import type * as Database from "../../../../src/features/sql/Database.ts"
import { Checkpointer } from "../../../../src/features/sql/engine/Checkpointer.ts"
import { Exporter } from "../../../../src/features/sql/engine/Exporter.ts"
import * as UserFunctions from "../../../../src/features/sql/server/UserFunctions.ts"
import { fileIn, startShop } from "../../../fixtures/databases.ts"
import { memoryDirectory, quietly } from "../../../layers/storageDirectory.ts"

const call = () => 12

const uses = [
  ["total", "create table lines (a, b as (total(a, a)) stored)"],
  ["sum", "create table lines (a, b as (sum(a)))"],
  ["rank", "create table lines (a); create index ranked on lines (a) where rank() > 0"],
  ["sqlite_version", "create table lines (a); create index mixed on lines (a + sqlite_version())"],
  ["lower", "create table lines (a, b as (\"LOWER\"(a, 'tr')))"],
  ["like", "create table lines (a); create index liked on lines (a) where a like 'x%'"],
  ["regexp", "create table lines (a); create index matched on lines (a) where a regexp 'x'"],
  ["count", "create table lines (a, b as (count /* own */ (a, a)))"],
  ["slug", "create table lines (a, token default (random()), b as (slug(a)))"]
] as const

/** CI runs an aggregate, an operator, and a name that SQLite doesn't have. */
const sample: ReadonlySet<string> = new Set(["sum", "regexp", "slug"])

describe.each(uses)("a schema with the program's function %s", (name, schema) => {
  const tags = sample.has(name) ? [] : ["long/faults"]
  const additionsWith = (deterministic: boolean) =>
    UserFunctions.make({ functions: { [name]: { deterministic, call } } })
  const count = (shop: Database.Database) =>
    Effect.map(shop.get("select count(*) as n from customers"), (row) => row?.["n"])
  const prepared = Effect.tap(memoryDirectory, (directory) =>
    Effect.scoped(Effect.gen(function*() {
      const { server, shop } = yield* startShop(directory, additionsWith(true))
      yield* shop.migrate(`create table customers (name); insert into customers values ('first'); ${schema}`)
      yield* server.node.takeSnapshot
    })))

  it.live("survives a checkpoint, an export and a rebuild", () =>
    Effect.gen(function*() {
      const directory = yield* prepared
      const path = fileIn(directory)
      const checkpointer = new Checkpointer({ path, isInThread: true })
      checkpointer.run("truncate")
      checkpointer.close()
      const exporter = new Exporter({ path, additions: additionsWith(true) })
      // SQLite's vacuum prefers its own function if that takes the same number of arguments.
      if (!["sum", "rank", "sqlite_version"].includes(name)) exporter.copyTo(`${path}.export`)
      exporter.close()
      rmSync(path)
      const { shop } = yield* startShop(directory, additionsWith(true))
      assert.strictEqual((yield* shop.run("insert into lines (a) values (3)")).changes, 1)
      assert.strictEqual(yield* count(shop), 1)
    }).pipe(quietly), { tags })

  it.live.each(name === "like" ? ["not deterministic"] : ["gone", "not deterministic"])(
    "opens, and can be dropped, if that is %s",
    (change) =>
      Effect.gen(function*() {
        const { shop } = yield* startShop(yield* prepared, change === "gone" ? undefined : additionsWith(false))
        yield* shop.run("insert into customers values ('second')")
        assert.strictEqual(yield* count(shop), 2)
        const { message } = yield* Effect.flip(shop.run("insert into lines (a) values (3)"))
        assert.include(message.toLowerCase(), `${name}()`)
        yield* shop.run("drop table lines")
      }).pipe(quietly),
    { tags }
  )
})

it.live("Titan's own statements call no function of the program, whatever its name", () =>
  Effect.gen(function*() {
    const builtIn = new DatabaseSync(":memory:").prepare("select name from pragma_function_list where name >= 'a'")
    const failing = builtIn.all().map(({ name }) => [name, () => assert.fail(`${name} was called`)])
    const additions = UserFunctions.make({ functions: Object.fromEntries(failing) })
    const { shop } = yield* startShop(yield* memoryDirectory, additions)
    yield* shop.migrate("create table t (id integer primary key autoincrement, a); create temp table u (a)")
    yield* shop.batch([{ sql: "insert into t (a) values (1)" }, { sql: "replace into t values (1, 2) returning a" }])
    assert.deepEqual(yield* shop.all("select * from t"), [{ id: 1, a: 2 }])
  }).pipe(quietly))
