import { assert, describe, expectTypeOf, it } from "@effect/vitest"
import * as Arr from "effect/Array"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import * as SqlClient from "effect/sql/SqlClient"
import type { SqlError } from "effect/sql/SqlError"
import * as Stream from "effect/Stream"
import * as String from "effect/String"
import * as JobQueue from "../../../../src/features/queue/JobQueue.ts"
import * as Database from "../../../../src/features/sql/Database.ts"
import * as SqlDriver from "../../../../src/features/sql/drivers/SqlDriver.ts"
import * as Txn from "../../../../src/layers/kv/client/Txn.ts"
import * as KeyValueClient from "../../../../src/layers/kv/KeyValueClient.ts"
import { RaftClient } from "../../../../src/services/RaftClient.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { elsewhere } from "../shopCluster.ts"
import { test } from "./withSqlClient.ts"

const add = (sql: SqlClient.SqlClient, name: string) => sql`insert into users (name) values (${name})`
const names = (sql: SqlClient.SqlClient) =>
  Effect.map(sql`select name from users order by id`.values, (all) => all.flat())

const deferred = Effect.provideService(SqlClient.BeginTransaction, "BEGIN DEFERRED")

describe("the statements of SqlClient", () => {
  test(
    "return rows, values, raw results and streams",
    Effect.fn(function*(sql) {
      assert.deepEqual(yield* add(sql, "it's"), [])
      assert.deepEqual(yield* add(sql, "bob").raw, { changes: 1, lastInsertRowid: 2 })
      assert.deepEqual(yield* sql.withTransaction(add(sql, "eve").raw), { changes: 1, lastInsertRowid: 3 })
      const query = sql`select * from users where id < ${3}`
      const rows = [{ id: 1, name: "it's" }, { id: 2, name: "bob" }]
      for (const read of [query, query.raw, query.unprepared, Stream.runCollect(query.stream)]) {
        assert.deepEqual(yield* read, rows)
      }
      for (const read of [query.values, query.valuesUnprepared]) {
        assert.deepEqual(yield* read, [[1, "it's"], [2, "bob"]])
      }
    })
  )

  test(
    "transform names, in transactions too",
    Effect.fn(function*(sql) {
      yield* sql`create table people (first_name text)`
      yield* sql`insert into people ${sql.insert({ firstName: "ada" })}`
      assert.deepEqual(yield* sql.withTransaction(sql`select * from people`), [{ firstName: "ada" }])
      assert.deepEqual(yield* Stream.runCollect(sql`select * from people`.stream), [{ firstName: "ada" }])
      const plain = sql.withoutTransforms()
      assert.deepEqual(yield* plain.withTransaction(plain`select * from people`), [{ first_name: "ada" }])
    }),
    { transformQueryNames: String.camelToSnake, transformResultNames: String.snakeToCamel }
  )

  test(
    "return integers as bigint with SafeIntegers, and leave real numbers",
    Effect.fn(function*(sql) {
      const query = sql`values (1, 2.0, 2.5), (3.0, ${2n ** 60n}, 4)`.values
      assert.deepEqual(yield* query, [[1, 2, 2.5], [3, 2n ** 60n, 4]])
      const safely = Effect.provideService(SqlClient.SafeIntegers, true)
      for (const read of [query, sql.withTransaction(query)]) {
        assert.deepEqual(yield* safely(read), [[1n, 2, 2.5], [3, 2n ** 60n, 4n]])
      }
      assert.deepEqual(yield* safely(add(sql, "a").raw), { changes: 1n, lastInsertRowid: 1n })
      assert.deepEqual(yield* safely(sql`delete from users returning id, 1.0 as real`), [{ id: 1n, real: 1 }])
    })
  )

  test(
    "run as one transaction in a batch",
    Effect.fn(function*(sql) {
      assert.deepEqual(yield* sql.batch([add(sql, "a"), sql`select name from users`]), [[], [{ name: "a" }]])
      yield* Effect.flip(sql.batch([add(sql, "b"), add(sql, "a")]))
      yield* Effect.flip(sql.withTransaction(Effect.andThen(sql.batch([add(sql, "c")]), Effect.fail("no"))))
      assert.deepEqual(yield* names(sql), ["a"])
    })
  )

  test(
    "fail with classified reasons",
    Effect.fn(function*(sql) {
      yield* add(sql, "a")
      assert.deepInclude((yield* Effect.flip(add(sql, "a"))).reason, {
        _tag: "UniqueViolation",
        constraint: "users.name"
      })
      const texts = ["insert into users values (1, 'b')", "selec", "select * from later", "select json('{')", "begin"]
      assert.deepEqual(
        yield* Effect.forEach(texts, (text) => Effect.map(Effect.flip(sql.unsafe(text)), ({ reason }) => reason._tag)),
        ["ConstraintError", "SqlSyntaxError", "SqlSyntaxError", "UnknownError", "AuthorizationError"]
      )
      yield* sql`create table later (x)`
      assert.deepEqual(yield* sql`select * from later`, [])
    })
  )

  test(
    "need valid options",
    Effect.fn(function*() {
      const refusal = (options: unknown) => Effect.flip(Layer.build(SqlDriver.layer(options as SqlDriver.Options)))
      assert.match((yield* refusal("shop")).message, /such as \{ database/)
      assert.match((yield* refusal({ database: "Shop" })).message, /no name of a database/)
      assert.match((yield* refusal({ database: "shop", filename: "a.db" })).message, /filename/)
    })
  )
})

describe("withTransaction", () => {
  test(
    "hides its rows from others, and takes them back after a failure",
    Effect.fn(function*(sql, shop) {
      const error = new Database.DatabaseError({ reason: "Limit", message: "of the program" })
      const failed = yield* Effect.flip(sql.withTransaction(Effect.gen(function*() {
        yield* add(sql, "inside")
        assert.deepEqual(yield* shop.all("select * from users"), [])
        return yield* error
      })))
      assert.strictEqual(failed, error)
      yield* Effect.timeout(add(sql, "outside"), "10 seconds")
      assert.deepEqual(yield* names(sql), ["outside"])
    })
  )

  test(
    "runs each of several effects once, with its job and its afterCommit",
    Effect.fn(function*(sql) {
      const emails = yield* JobQueue.make({ name: "emails", payload: Schema.Int })
      const ids = [] as Array<string>
      const closed = [] as Array<number>
      const signUp = sql.withTransaction(Effect.gen(function*() {
        const count = (yield* sql`select * from users where name like 'user%'`).length
        yield* Effect.addFinalizer(() => Effect.sync(() => closed.push(count)))
        ids.push((yield* (yield* SqlDriver.transaction).add(emails, count)).id)
        yield* add(sql, `user ${count}`)
        yield* sql.afterCommit(Effect.orDie(Effect.asVoid(sql.withTransaction(add(sql, `after ${count}`)))))
      }))
      yield* Effect.all([signUp, signUp], { concurrency: "unbounded" })
      assert.sameMembers(yield* names(sql), ["user 0", "user 1", "after 0", "after 1"])
      const jobs = yield* Effect.forEach(ids, (id) => emails.get(id))
      assert.deepEqual([jobs.map((job) => Option.getOrUndefined(job)?.payload), closed], [[0, 1], []])
    })
  )

  test(
    "fails after a conflict, even if a nested one catches it",
    Effect.fn(function*(sql, shop) {
      const error = yield* sql.withTransaction(Effect.gen(function*() {
        yield* names(sql)
        yield* Effect.timeout(shop.run("insert into users (name) values ('other')"), "10 seconds").pipe(Effect.orDie)
        assert.deepEqual(yield* names(sql), [])
        yield* Effect.flip(sql.withTransaction(add(sql, "nested"))).pipe(Effect.orDie)
      })).pipe(deferred, Effect.flip)
      assert.deepEqual([error.reason._tag, error.isRetryable], ["SerializationError", true])
      assert.deepEqual(yield* names(sql), ["other"])
    })
  )

  test(
    "frees the lock if it is interrupted while it holds it or waits for it",
    Effect.fn(function*(sql) {
      const locked = yield* Deferred.make<void>()
      const holding = Effect.all([add(sql, "holder"), Deferred.succeed(locked, undefined), Effect.never])
      const holder = yield* Effect.forkChild(sql.withTransaction(holding))
      yield* Deferred.await(locked)
      yield* Effect.flip(Effect.timeout(sql.withTransaction(add(sql, "waiter")), "1 second"))
      yield* Fiber.interrupt(holder)
      yield* Effect.timeout(sql.withTransaction(add(sql, "next")), "10 seconds")
      assert.deepEqual(yield* names(sql), ["next"])
    })
  )

  test(
    "depends on the rowid only if the program reads it",
    Effect.fn(function*(sql, shop) {
      let runs = 0
      const insert = () => elsewhere(shop.run("insert into users (name) values (?)", [++runs]))
      yield* sql.withTransaction(Effect.andThen(add(sql, "a").raw, insert))
      assert.deepEqual(yield* names(sql), ["1", "a"])
    })
  )

  test(
    "takes back the rows, keys and callbacks of a nested one",
    Effect.fn(function*(sql) {
      const after: Array<string> = []
      const step = Effect.fn(function*(name: string) {
        yield* add(sql, name)
        yield* (yield* SqlDriver.transaction).store(Txn.put(name, ""))
        yield* sql.afterCommit(Effect.sync(() => void after.push(name)))
      })
      yield* sql.withTransaction(Effect.gen(function*() {
        yield* sql.withTransaction(step("a"))
        yield* Effect.flip(sql.withTransaction(Effect.all([step("b"), sql.withTransaction(step("c")), step("a")])))
        yield* step("d")
      }))
      const store = yield* KeyValueClient.KeyValueClient
      const keys = yield* Effect.filter(
        ["a", "b", "c", "d"],
        (key) => Effect.map(store.get(key), Option.isSome)
      )
      assert.deepEqual([yield* names(sql), keys, after], [["a", "d"], ["a", "d"], ["a", "d"]])
    })
  )

  test(
    "keeps a constraint's error typed, and commits nothing after or rollback",
    Effect.fn(function*(sql) {
      yield* add(sql, "a")
      const again = sql`insert or rollback into users (name) values ('a')`
      for (const body of [again, sql.withTransaction(again), Effect.andThen(add(sql, "b"), Effect.ignore(again))]) {
        assert.strictEqual(
          (yield* Effect.flip(sql.withTransaction<never, SqlError, unknown>(body))).reason._tag,
          "UniqueViolation"
        )
      }
      assert.deepEqual(yield* names(sql), ["a"])
    })
  )

  test(
    "refuses a fiber that outlives it, and jobs outside of it",
    Effect.fn(function*(sql) {
      const ended = yield* Deferred.make<void>()
      const late = yield* sql.withTransaction(Effect.forkChild(Effect.andThen(Deferred.await(ended), add(sql, "late"))))
      yield* Deferred.succeed(ended, undefined)
      assert.match((yield* Effect.flip(Fiber.join(late))).message, /ended/)
      assert.match((yield* Effect.flip(SqlDriver.transaction)).message, /within sql.withTransaction/)
      assert.deepEqual(yield* names(sql), [])
    })
  )

  test(
    "is reached by the methods of a service without a SqlClient, and not after its commit",
    Effect.fn(function*(sql) {
      const mark = Effect.flatMap(SqlDriver.transaction, (tx) => tx.store(Txn.put("marked", "")))
      const late: Array<string> = []
      const after = Effect.map(Effect.exit(SqlDriver.transaction), ({ _tag }) => void late.push(_tag))
      const method = sql.withTransaction(Effect.andThen(mark, sql.afterCommit(after)))
      expectTypeOf<Effect.Services<typeof method>>().toEqualTypeOf<never>()
      yield* Effect.updateContext(
        method,
        (context: Context.Context<never>) => Context.omit(SqlClient.SqlClient)(context)
      )
      assert.isTrue(Option.isSome(yield* (yield* KeyValueClient.KeyValueClient).get("marked")))
      assert.deepEqual(late, ["Failure"])
    })
  )

  test(
    "belongs to the SqlClient in the context, or else to the innermost client",
    Effect.fn(function*(sql) {
      const other = Context.get(yield* Layer.build(SqlDriver.layer({ database: "shop" })), SqlClient.SqlClient)
      const withoutClient = Effect.updateContext(
        SqlDriver.transaction,
        (context: Context.Context<never>) => Context.omit(SqlClient.SqlClient)(context)
      )
      const [outer, [chosen, innermost]] = yield* sql.withTransaction(
        Effect.all([SqlDriver.transaction, other.withTransaction(Effect.all([SqlDriver.transaction, withoutClient]))])
      ).pipe(deferred)
      assert.deepEqual([chosen === outer, innermost === outer], [true, false])
    })
  )

  test(
    "commits all of ten that need their ids at once",
    Effect.fn(function*(sql) {
      const signUp = (name: string) =>
        sql.withTransaction(Effect.gen(function*() {
          const [{ id } = { id: 0 }] = yield* sql<
            { id: number }
          >`insert into users (name) values (${name}) returning id`
          yield* Effect.delay(sql`update users set name = id where id = ${id}`, 5)
        }))
      yield* Effect.forEach("abcdefghij", signUp, { concurrency: "unbounded" })
      assert.deepEqual(yield* names(sql), Arr.makeBy(10, (i) => `${i + 1}`))
    })
  )

  it.effect("fails without being retryable if the outcome of its commit is unknown", () =>
    Effect.gen(function*() {
      const cluster = yield* TestCluster.make({ size: 1, seed: 1, databases: { shop: {} } })
      const lost = { _tag: "OutcomeUnknown", outcome: "unknown", message: "unknown" } as never
      let requests = 0
      const lane = () => (command: Uint8Array) => ++requests > 2 ? Effect.fail(lost) : cluster.client.propose(command)
      const error = yield* Effect.flatMap(SqlClient.SqlClient, (sql) => sql.withTransaction(sql`create table a (b)`))
        .pipe(
          Effect.provide(SqlDriver.layer({ database: "shop" })),
          Effect.provideService(RaftClient, { ...cluster.client, lane }),
          Effect.flip,
          TestCluster.whileTimePasses
        )
      assert.deepEqual(error._tag === "SqlError" ? [error.isRetryable, error.reason.cause] : [], [false, lost])
    }))
})
