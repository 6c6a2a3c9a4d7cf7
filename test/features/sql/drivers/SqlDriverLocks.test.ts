import { assert, describe } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as SqlClient from "effect/sql/SqlClient"
import * as SqlDriver from "../../../../src/features/sql/drivers/SqlDriver.ts"
import * as Txn from "../../../../src/layers/kv/client/Txn.ts"
import { RaftClient } from "../../../../src/services/RaftClient.ts"
import { upTo } from "../shopCluster.ts"
import { test } from "./withSqlClient.ts"

const insert = "insert into users (name) values (null)"
const count = (sql: SqlClient.SqlClient) => Effect.map(sql`select * from users`, (rows) => rows.length)

const deferred = Effect.provideService(SqlClient.BeginTransaction, "BEGIN DEFERRED")
const readOnly = Effect.provideService(SqlClient.BeginTransaction, "BEGIN READ ONLY")

/** Fails before an idle transaction loses its lock, on the clock of the test. */
const withoutStall = Effect.timeout("10 seconds")

const anotherClient = Effect.suspend(() =>
  Effect.map(Layer.build(SqlDriver.layer({ database: "shop" })), Context.get(SqlClient.SqlClient))
)

describe("a separate transaction inside withTransaction", () => {
  test(
    "reads the committed rows, at any depth",
    Effect.fn(function*(sql, shop) {
      const other = yield* anotherClient
      const innermost = Effect.flatMap(shop.begin, (tx) => Effect.tap(tx.all("select * from users"), tx.commit))
      const inner = other.withTransaction(Effect.all([count(other), innermost]))
      assert.deepEqual(yield* withoutStall(sql.withTransaction(Effect.andThen(sql.unsafe(insert), inner))), [0, []])
      assert.strictEqual(yield* count(sql), 1)
    })
  )

  test(
    "can write neither rows nor keys until the outer one has committed",
    Effect.fn(function*(sql, shop) {
      const write = shop.transaction((tx) => tx.run(insert))
      yield* withoutStall(sql.withTransaction(Effect.gen(function*() {
        const errors = [
          yield* Effect.flip(write),
          yield* Effect.flip(shop.transaction((tx) => tx.store(Txn.put("a", ""))))
        ]
        for (const error of errors) assert.deepInclude<object>(error, { reason: "Refused", outcome: "not-applied" })
        yield* sql.afterCommit(Effect.orDie(Effect.asVoid(write)))
      })))
      assert.strictEqual(yield* count(sql), 1)
    })
  )
})

describe("a deferred transaction", () => {
  test(
    "commits each of ten updates from separate clients, and runs each once",
    Effect.fn(function*() {
      const seen: Array<number> = []
      const update = Effect.flatMap(anotherClient, (sql) =>
        sql.withTransaction(Effect.gen(function*() {
          seen.push((yield* count(sql)) + 1)
          yield* sql.unsafe(insert)
        }))).pipe(deferred, Effect.updateService(RaftClient, (client) => ({ ...client })))
      yield* Effect.replicateEffect(update, 10, { concurrency: "unbounded" })
      assert.deepEqual(seen, upTo(10))
    })
  )

  test(
    "commits each of several updates whose reads differ in every run",
    Effect.fn(function*(sql) {
      const update = sql.withTransaction(Effect.andThen(sql`select count(*), random() from users`, sql.unsafe(insert)))
      yield* Effect.replicateEffect(deferred(update), 3, { concurrency: "unbounded" })
      assert.strictEqual(yield* count(sql), 3)
    })
  )

  test(
    "frees the lock when it ends without a write",
    Effect.fn(function*(sql, shop) {
      yield* deferred(sql.withTransaction(count(sql)))
      yield* Effect.timeout(shop.run(insert), 500)
    })
  )

  test(
    "can write after it has lost the lock, if its reads are unchanged",
    Effect.fn(function*(sql, shop) {
      const other = shop.transaction((tx) => tx.run("create table visits (page)"))
      yield* withoutStall(deferred(sql.withTransaction(Effect.all([count(sql), other, sql.unsafe(insert)]))))
      assert.strictEqual(yield* count(sql), 1)
    })
  )
})

describe("a report", () => {
  test(
    "needs no lock if it says that it only reads",
    Effect.fn(function*(sql, shop) {
      const writer = yield* Effect.tap(shop.begin, (tx) => tx.run(insert))
      const report = sql.withTransaction(Effect.all([count(sql), Effect.andThen(writer.commit, count(sql))]))
      assert.deepEqual(yield* withoutStall(readOnly(report)), [0, 0])
    })
  )

  for (const begin of ["BEGIN IMMEDIATE", "BEGIN DEFERRED"]) {
    test(`causes one warning if it is long, and has taken the lock with ${begin}`, (sql) => {
      const lines: Array<string> = []
      const long = <A, E>(body: Effect.Effect<A, E>) => sql.withTransaction(Effect.andThen(body, Effect.sleep(1500)))
      return Effect.gen(function*() {
        yield* sql.withTransaction(count(sql))
        yield* readOnly(long(count(sql)))
        yield* long(sql.unsafe(insert))
        yield* long(Effect.flatMap(SqlDriver.transaction, (tx) => tx.store(Txn.put("a", ""))))
        assert.isEmpty(lines)
        yield* Effect.replicateEffect(long(count(sql)), 2)
        assert.lengthOf(lines, 1)
        assert.match(String(lines[0]), /database shop .* without writing.*BEGIN READ ONLY/)
      }).pipe(
        Effect.provideService(SqlClient.BeginTransaction, begin),
        Effect.provide(Logger.layer([Logger.make(({ message }) => lines.push(String(message)))]))
      )
    })
  }
})
