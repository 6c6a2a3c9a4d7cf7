/** Tests schemas with functions of a program whose names SQLite has too. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { rmSync } from "node:fs"
import type * as Database from "../../../../src/layers/sql/Database.ts"
import { Checkpointer } from "../../../../src/layers/sql/engine/Checkpointer.ts"
import { Exporter } from "../../../../src/layers/sql/engine/Exporter.ts"
import * as UserFunctions from "../../../../src/layers/sql/server/UserFunctions.ts"
import { fileIn, startShop } from "../../../fixtures/databases.ts"
import { memoryDirectory, quietly } from "../../storageDirectory.ts"

const call = () => 12

const uses = [
  ["total", "create table lines (a, b as (total(a, a)) stored)"],
  ["sum", "create table lines (a, b as (sum(a)))"],
  ["rank", "create table lines (a); create index ranked on lines (a) where rank() > 0"],
  ["sqlite_version", "create table lines (a); create index mixed on lines (a + sqlite_version())"],
  ["lower", "create table lines (a, b as (\"LOWER\"(a, 'tr')))"],
  ["slug", "create table lines (a, token default (random()), b as (slug(a)))"]
] as const

describe.each(uses)("a schema with the program's function %s", (name, schema) => {
  const additionsWith = (deterministic: boolean) =>
    UserFunctions.make({ functions: { [name]: { deterministic, call } } })
  const count = (shop: Database.Database) => Effect.map(shop.all("select 1 from customers"), ({ length }) => length)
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
    }).pipe(quietly))

  it.live.each(["gone", "not deterministic"])(
    "opens, and can be dropped, if that is %s",
    (change) =>
      Effect.gen(function*() {
        const { shop } = yield* startShop(yield* prepared, change === "gone" ? undefined : additionsWith(false))
        yield* shop.run("insert into customers values ('second')")
        assert.strictEqual(yield* count(shop), 2)
        const { message } = yield* Effect.flip(shop.run("insert into lines (a) values (3)"))
        assert.include(message.toLowerCase(), `${name}()`)
        yield* shop.run("drop table lines")
      }).pipe(quietly)
  )
})
