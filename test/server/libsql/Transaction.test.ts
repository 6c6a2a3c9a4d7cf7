/**
 * @module-tag long/features
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { definitionBytesMax, snapshotLimits, statementBytes } from "../../../src/features/sql/model/Limits.ts"
import { LibsqlError } from "../../../src/server/libsql/Errors.ts"
import type { Step } from "../../../src/server/libsql/Requests.ts"
import type { Stream } from "../../../src/server/libsql/Stream.ts"
import * as TestCluster from "../../../src/testing/TestCluster.ts"
import { insert, transaction } from "./hrana.ts"
import { execute, start } from "./simulated.ts"

const test = (title: string, body: (server: Effect.Success<typeof start>) => Effect.Effect<void, unknown>): void =>
  it.effect(title, () =>
    Effect.flatMap(start, (server) => {
      const created = server.shop.migrate("create table t (id integer primary key, v unique)")
      return TestCluster.whileTimePasses(Effect.andThen(created, body(server)))
    }))

/** Returns the rows or the error code of the last statement. */
const last = (stream: Stream, ...all: ReadonlyArray<string>): Effect.Effect<string | undefined> =>
  Effect.match(Effect.forEach(all, (sql) => execute(stream, sql)), {
    onSuccess: (results) => results.at(-1)?.rows.join(" "),
    onFailure: ({ code }) => code
  })

const count = "select count(*) from t"

describe("the transaction of a stream", { tags: "slow" }, () => {
  for (const failing of [insert(1), "insert or rollback into t (v) values (1)", "attach 'x' as x"]) {
    test(`runs a failing batch once, and returns the results before the failure: ${failing}`, ({ open, sent }) =>
      Effect.gen(function*() {
        const steps = transaction([insert(1), count, failing, insert(2)]).batch.steps as Array<Step>
        const endings = yield* open().batch(steps)
        const shown = endings.map((one) => one instanceof LibsqlError ? "fails" : one?.rows.join())
        assert.deepStrictEqual(shown, ["", "", "1", "fails", undefined, undefined, ""])
        assert.strictEqual(sent.runs, 1)
        assert.strictEqual(yield* last(open(), count), "0")
      }))
  }

  test("names the setting after the idle timeout", ({ open, shop }) =>
    Effect.gen(function*() {
      const stream = open()
      yield* last(stream, "begin immediate", insert(1))
      yield* shop.run(insert(2))
      const { code, message } = yield* Effect.flip(execute(stream, "commit"))
      assert.strictEqual(code, "SQLITE_BUSY")
      assert.include(message, "transactionIdleMs")
    }))

  test("reports the failure of a batch after large results at its statement", ({ open }) =>
    Effect.gen(function*() {
      const { steps } = transaction([insert(1), "select zeroblob(2e6)", insert(1)]).batch
      const endings = yield* open().batch(steps as Array<Step>)
      const codes = endings.map((one) => one instanceof LibsqlError ? one.code : "")
      assert.deepStrictEqual(codes, ["", "", "", "SQLITE_CONSTRAINT", "", ""])
    }))

  test("keeps the lock after a refused statement and after too large a read", ({ open }) =>
    Effect.gen(function*() {
      const stream = open()
      yield* last(stream, "begin immediate", insert(1))
      const other = yield* Effect.forkChild(last(open(), insert(2)))
      assert.strictEqual(yield* last(stream, "attach 'x' as x"), "SQLITE_AUTH")
      assert.strictEqual(yield* last(stream, "select zeroblob(1e8)"), "SQLITE_TOOBIG")
      yield* Effect.sleep(100)
      assert.strictEqual(yield* last(stream, "commit"), "")
      yield* Fiber.join(other)
      assert.strictEqual(yield* last(stream, "select * from t order by id"), "1,1 2,2")
    }))

  const tooLarge = [
    `${insert(3)} returning zeroblob(1e8)`,
    "insert into t (v) values (zeroblob(1e8))",
    "create table copy as select zeroblob(1e8)"
  ]

  for (const sql of ["commit", ...tooLarge, "pragma foreign_keys = off"]) {
    test(`keeps the lock and its temporary table after ${sql}`, ({ open, shop }) =>
      Effect.gen(function*() {
        yield* shop.migrate("create table note (t references t deferrable initially deferred)")
        const stream = open()
        yield* last(stream, "begin immediate", "create temp table own (v)", insert(1), "insert into note values (7)")
        const other = yield* Effect.forkChild(last(open(), insert(2)))
        yield* Effect.delay(last(stream, sql), 100)
        yield* Effect.sleep(6000)
        assert.strictEqual(yield* last(stream, "select * from own", "delete from note", "commit"), "")
        yield* Fiber.join(other)
        assert.strictEqual(yield* last(stream, "select * from t order by id"), "1,1 2,2")
      }))
  }

  test("ignores pragma foreign_keys = off as SQLite does, if its statements can't run again", ({ open }) =>
    Effect.gen(function*() {
      for (const sql of ["select random()", `insert into t (v) values ('${"x".repeat(5e6)}')`]) {
        const all = ["begin immediate", sql, count, "pragma foreign_keys = off", "commit"]
        assert.strictEqual(yield* last(open(), ...all), "")
      }
      assert.strictEqual(yield* last(open(), count), "1")
    }))

  test("keeps its snapshot after too large a first write", ({ open }) =>
    Effect.gen(function*() {
      const stream = open()
      yield* last(stream, "begin", count)
      for (const v of [1, 2]) {
        assert.strictEqual(yield* last(stream, `delete from t -- ${"x".repeat(statementBytes.max)}`), "SQLITE_TOOBIG")
        yield* last(open(), insert(v))
        assert.strictEqual(yield* last(stream, count), "0")
      }
    }))

  test("keeps the lock after too large a definition", ({ open }) =>
    Effect.gen(function*() {
      const stream = open()
      yield* last(stream, "begin immediate", insert(1))
      const other = yield* Effect.forkChild(last(open(), insert(2)))
      const view = `create view long as select '${"x".repeat(definitionBytesMax)}'`
      assert.strictEqual(yield* last(stream, view), "SQLITE_TOOBIG")
      assert.strictEqual(yield* Effect.delay(last(stream, "commit"), 100), "")
      yield* Fiber.join(other)
      assert.strictEqual(yield* last(stream, "select * from t order by id"), "1,1 2,2")
    }))

  for (const module of ["fts4", "fts5"]) {
    test(`has SQLite's counters after a write to a table of ${module}`, ({ open, shop }) =>
      Effect.gen(function*() {
        const stream = open()
        yield* last(stream, `create virtual table words using ${module} (v)`, "begin immediate")
        const write = "insert into words values ('a'), ('b'), ('c')"
        assert.strictEqual(yield* last(stream, write, "select changes(), last_insert_rowid()"), "3,3")
        const note = "insert into t values (last_insert_rowid(), changes())"
        assert.strictEqual(yield* last(stream, write, note, "select * from t"), "6,3")
        yield* last(stream, "rollback")
        yield* shop.batch([{ sql: write }, { sql: note }])
        assert.strictEqual(yield* last(stream, "select * from t"), "3,3")
      }))
  }

  test("keeps no row of a write that is refused for reading the clock in a check", ({ open }) =>
    Effect.gen(function*() {
      const stream = open()
      yield* last(stream, "create table dated (v check (date(v) > 0))", "begin immediate", insert(1))
      assert.strictEqual(yield* last(stream, "insert into dated values ('now')"), "SQLITE_AUTH")
      assert.strictEqual(yield* last(stream, "commit", `select count(*), (${count}) from dated`), "0,1")
    }))

  test("goes on after too large a statement", ({ open }) =>
    Effect.gen(function*() {
      const stream = open()
      yield* last(stream, "begin immediate", insert(1))
      assert.strictEqual(yield* last(stream, `select '${"x".repeat(statementBytes.max)}'`), "SQLITE_TOOBIG")
      assert.strictEqual(yield* last(stream, "commit", count), "1")
    }))

  test("fails each commit that breaks a foreign key, also with a temporary table", ({ open, shop }) =>
    Effect.gen(function*() {
      yield* shop.migrate("create table note (t references t deferrable initially deferred)")
      const stream = open()
      yield* last(stream, "begin immediate", "create temp table own (v)", "insert into note values (7)")
      for (let i = 0; i < 3; i++) assert.strictEqual(yield* last(stream, "commit"), "SQLITE_CONSTRAINT")
      assert.strictEqual(yield* last(stream, "rollback", "select count(*) from note"), "0")
    }))

  test("reads its counters and its old schema without the writer", ({ open, sent, shop }) =>
    Effect.gen(function*() {
      const stream = open()
      assert.strictEqual(yield* last(stream, "insert into t values (7, 8)", "select last_insert_rowid()"), "7")
      yield* last(stream, "begin", count)
      yield* shop.run("alter table t add w default 9")
      assert.strictEqual(yield* last(stream, "select *, changes() from t"), "7,8,1")
      assert.strictEqual(yield* last(stream, "commit", "begin", "select * from t"), "7,8,9")
      assert.strictEqual(sent.runs, 1)
    }))

  test("outlives its snapshot only if its results are the same", ({ endSnapshots, open }) =>
    Effect.gen(function*() {
      const same = open()
      const other = open()
      yield* last(same, "begin", `${count} where v = 9`)
      yield* last(other, "begin", count)
      yield* last(open(), insert(1))
      yield* endSnapshots
      const answers = yield* Effect.forEach([same, other, other], (stream) => last(stream, count))
      assert.deepStrictEqual(answers, ["1", "SQLITE_BUSY", "SQLITE_BUSY"])
    }))

  test("gets no snapshot beyond the limit, until another one ends", ({ open }) =>
    Effect.gen(function*() {
      const first = open()
      const beyond = open()
      for (let i = 0; i < snapshotLimits.count; i++) yield* last(i === 0 ? first : open(), "begin", count)
      assert.strictEqual(yield* last(beyond, "begin", count), "SQLITE_BUSY")
      yield* last(first, "commit")
      assert.strictEqual(yield* last(beyond, count), "0")
    }))

  test("reads at the leader if its server has no file", ({ open }) =>
    Effect.gen(function*() {
      const stream = open({ snapshot: () => Effect.succeed("NoFile") })
      assert.strictEqual(yield* last(stream, "begin transaction readonly", count), "0")
      assert.strictEqual(yield* last(stream, insert(1)), "SQLITE_READONLY")
      yield* last(stream, "commit")
      assert.strictEqual(yield* last(stream, count), "0")
    }))
})
