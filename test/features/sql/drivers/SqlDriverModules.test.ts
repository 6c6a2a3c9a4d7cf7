import { assert, describe } from "@effect/vitest"
import * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as KeyValueStore from "effect/persistence/KeyValueStore"
import * as Schema from "effect/Schema"
import * as Model from "effect/schema/Model"
import * as Migrator from "effect/sql/Migrator"
import * as SqlClient from "effect/sql/SqlClient"
import * as SqlModel from "effect/sql/SqlModel"
import * as SqlResolver from "effect/sql/SqlResolver"
import * as SqlSchema from "effect/sql/SqlSchema"
import * as SqlDriver from "../../../../src/features/sql/drivers/SqlDriver.ts"
import { test } from "./withSqlClient.ts"

describe("Effect's modules for SQL", () => {
  const User = Schema.Struct({ id: Schema.Int, name: Schema.String })

  test(
    "SqlModel inserts, updates, finds and deletes",
    Effect.fn(function*() {
      class Person extends Model.Class<Person>("Person")({
        id: Model.Field({ select: Schema.Int, update: Schema.Int, json: Schema.Int }),
        name: Schema.String
      }) {}
      const people = yield* SqlModel.makeRepository(Person, {
        tableName: "users",
        idColumn: "id",
        spanPrefix: "People"
      })
      const { id } = yield* people.insert({ name: "ada" })
      yield* people.update({ id, name: "bob" })
      assert.deepEqual({ ...yield* people.findById(id) }, { id: 1, name: "bob" })
      yield* people.delete(id)
      assert.strictEqual((yield* Effect.flip(people.findById(id)))._tag, "NoSuchElementError")
    })
  )

  test(
    "SqlResolver batches requests, apart from those of a transaction",
    Effect.fn(function*(sql) {
      const batches: Array<ReadonlyArray<string>> = []
      const insert = SqlResolver.request(SqlResolver.ordered({
        Request: Schema.String,
        Result: User,
        execute: (all) => {
          batches.push(all)
          return sql`insert into users ${sql.insert(Arr.map(all, (name) => ({ name })))} returning *`
        }
      }))
      const failing = Effect.exit(sql.withTransaction(Effect.andThen(insert("lost"), Effect.fail("no"))))
      const [a, b] = yield* Effect.all([insert("a"), insert("b"), failing], { concurrency: "unbounded" })
      assert.sameDeepMembers(batches, [["a", "b"], ["lost"]])
      const all = SqlSchema.findAll({ Request: Schema.Void, Result: User, execute: () => sql`select * from users` })
      assert.deepEqual(yield* all(undefined), [a, b])
    })
  )

  test(
    "Migrator runs each migration once for several programs, and none after a failure",
    Effect.fn(function*(sql) {
      const script = (...texts: ReadonlyArray<string>) =>
        Effect.flatMap(SqlClient.SqlClient, (own) => Effect.forEach(texts, (text) => own.unsafe(text)))
      const files = {
        "1_notes": script("create table notes (text)", "insert into notes values ('a;b')"),
        "2_more": script("insert into notes values ('c')")
      }
      const migrate = (all: Record<string, ReturnType<typeof script>>) =>
        Effect.provide(Migrator.make({})({ loader: Migrator.fromRecord(all) }), SqlDriver.layer({ database: "shop" }), {
          local: true
        })
      const done = yield* Effect.all([migrate(files), migrate(files), migrate(files)], { concurrency: "unbounded" })
      assert.deepEqual(done.flat(), [[1, "notes"], [2, "more"]])
      const error = yield* Effect.flip(
        migrate({ ...files, "3_broken": script("delete from notes", "drop table missing") })
      )
      assert.deepInclude(error, { _tag: "MigrationError", kind: "Failed" })
      assert.deepEqual(yield* sql`select * from notes`.values, [["a;b"], ["c"]])
    })
  )

  test("KeyValueStore keeps text and bytes", () =>
    Effect.gen(function*() {
      const store = yield* KeyValueStore.KeyValueStore
      yield* store.set("text", "it's")
      yield* store.set("bytes", Uint8Array.of(0, 255))
      assert.deepEqual([yield* store.get("text"), yield* store.getUint8Array("bytes")], ["it's", Uint8Array.of(0, 255)])
      assert.strictEqual(yield* store.size, 2)
    }).pipe(Effect.provide(KeyValueStore.layerSql())))
})
