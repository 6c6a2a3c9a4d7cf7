/**
 * @module-tag long/features
 */
import { assert, describe, it } from "@effect/vitest"
import { codeOf, endingsOf, execute, insert, manyRows, resultOf, sequence, sharedServer, transaction } from "./hrana.ts"

const family = (reference: string): Array<string> => [
  "create table parent (id integer primary key)",
  `create table child (parent references parent ${reference})`,
  "insert into parent values (1)",
  "insert into child values (1)"
]

const rebuild = [
  "create table next (id integer primary key, name)",
  "insert into next (id) select id from parent",
  "drop table parent",
  "alter table next rename to parent"
]

const inserts = (count: number): Array<string> => Array.from({ length: count }, (_, i) => insert(i))

describe("the transactions of a stream", { tags: "slow" }, () => {
  const { open, stored } = sharedServer()

  it("others see a transaction after its commit, and never after rollback or close", async () => {
    const stream = open()
    await stream.run("/* a */ BEGIN IMMEDIATE;", insert(1))
    assert.deepStrictEqual([await stream.rows("select v from t"), await stored()], ["1", ""])
    assert.isFalse(await stream.isAutocommit())
    await stream.run("end transaction", "begin", insert(2), "rollback")
    assert.isTrue(await stream.isAutocommit())
    await stream.pipeline([execute("begin"), execute(insert(3)), { type: "close" }])
    await open().run(insert(4))
    assert.strictEqual(await stored(), "1 4")
  })

  it("a misplaced begin, commit, rollback or release fails, and leaves the stream as it was", async () => {
    const stream = open()
    const codes = await stream.codes("commit", "rollback", "release a", "begin", insert(1), "begin", "release a", "end")
    assert.strictEqual(codes.map((code) => code === "SQLITE_ERROR" ? "no" : code).join(), "no,no,no,ok,ok,no,no,ok")
    assert.strictEqual(await stored(), "1")
  })

  it.each(["on", "off"])("a transaction may have a name, with foreign keys %s", async (setting) => {
    const stream = open()
    await stream.run(`pragma foreign_keys = ${setting}`, "begin transaction a", insert(1), "rollback transaction a")
    await stream.run("begin", insert(2), "savepoint s", insert(3), "rollback transaction a to s", "end transaction a")
    assert.deepStrictEqual(await stream.codes("begin transaction 'a b'"), ["SQLITE_AUTH"])
    assert.strictEqual(await stored(), "2")
  })

  it("a transaction goes on after a statement has failed or was refused", async () => {
    const codes = await open().codes("begin", insert(1), insert(1), "attach 'x' as x", "selec", insert(2), "commit")
    assert.deepStrictEqual(codes, ["ok", "ok", "SQLITE_CONSTRAINT", "SQLITE_AUTH", "SQLITE_ERROR", "ok", "ok"])
    assert.strictEqual(await stored(), "1 2")
  })

  it("after `or rollback`, the later statements of the transaction don't commit one by one", async () => {
    const stream = open()
    const statements = ["begin", insert(1), "insert or rollback into t (v) values (1)", insert(2), "commit"]
    assert.deepStrictEqual((await stream.codes(...statements)).slice(2), [
      "SQLITE_CONSTRAINT",
      "SQLITE_ABORT",
      "SQLITE_ABORT"
    ])
    const together = await stream.send(transaction(statements.slice(1, -1)))
    assert.deepStrictEqual(endingsOf(together), ["ok", "ok", "SQLITE_CONSTRAINT", "skipped", "skipped", "ok"])
    assert.deepStrictEqual([await stored(), await stream.isAutocommit()], ["", true])
  })

  it("a read-only transaction refuses a write", async () => {
    const codes = await open().codes("BEGIN TRANSACTION READONLY", "select 1", insert(1), "commit")
    assert.deepStrictEqual([codes, await stored()], [["ok", "ok", "SQLITE_READONLY", "ok"], ""])
  })

  it("a rollback to a savepoint takes back only the later statements", async () => {
    await open().run("begin", insert(1), "savepoint a", insert(2), "rollback to a", insert(3), "release a", "commit")
    assert.strictEqual(await stored(), "1 3")
  })

  it("a savepoint begins a transaction, which only its own release commits", async () => {
    const stream = open()
    await stream.run(`savepoint "A"`, insert(1), "savepoint a", insert(2), "release a")
    await stream.run("savepoint b", "savepoint a", insert(3), "rollback to savepoint b")
    assert.strictEqual(await stored(), "")
    await stream.run("release savepoint [a]")
    assert.deepStrictEqual([await stored(), await stream.isAutocommit()], ["1 2", true])
  })

  it("a savepoint that SQLite refuses begins no transaction", async () => {
    assert.deepStrictEqual(await open().codes("savepoint a b", insert(1)), ["SQLITE_ERROR", "ok"])
    assert.strictEqual(await stored(), "1")
  })

  it.each([3, 1500])("a failure at statement %i of a large batch is reported there, and nothing stays", async (at) => {
    for (const [sql, code] of [[insert(0), "SQLITE_CONSTRAINT"], ["attach 'x' as x", "SQLITE_AUTH"]] as const) {
      const endings = endingsOf(await open().send(transaction(inserts(2100).with(at, sql))))
      assert.deepStrictEqual(endings.slice(at, at + 3), ["ok", code, "skipped"])
      assert.deepStrictEqual([endings.lastIndexOf("ok", -2), endings.at(-1), await stored()], [at, "ok", ""])
    }
  })

  it("each statement of a large batch gets its own result", async () => {
    const { step_results } = resultOf(await open().send(transaction(inserts(2100))))
    const rowids = step_results.slice(1, -2).map((result) => Number(result?.last_insert_rowid))
    assert.deepStrictEqual(rowids, inserts(2100).map((_, i) => i + 1))
    assert.strictEqual(await open().rows("select count(*) from t"), "2100")
  })

  it("a transaction with an outdated snapshot may write only if its results are the same", async () => {
    const same = open()
    const other = open()
    await other.run("begin", "select count(*) from t")
    await same.send(sequence("begin; select 2.0, 1 << 60, x'00' union select 1, 2, 3; select v from t where v = 9"))
    await open().run(insert(1))
    await same.run(insert(2), "commit")
    const { error } = await other.send(execute(insert(3)))
    assert.match(`${error?.code} ${error?.message}`, /^SQLITE_BUSY .*SQLITE_BUSY_SNAPSHOT/)
    assert.strictEqual(await other.rows("select count(*) from t"), "0")
    await other.run("commit")
    assert.strictEqual(await stored(), "1 2")
  })

  it("a transaction that has read random values may write if nobody else has", async () => {
    await open().run("begin", "select random() from (select count(*) from t)", insert(1), "commit")
    assert.strictEqual(await stored(), "1")
  })

  it.each([["on delete cascade", 0], ["", 1]])(
    "a rebuild on many streams ends or changes nothing: %s",
    async (action, at) => {
      const steps = ["PRAGMA foreign_keys=OFF;", ...rebuild.map((sql) => sql.replace("next", "`__new_parent`"))]
      const firstFailure = async (): Promise<number> => {
        for (const [i, sql] of steps.entries()) {
          const { results } = await open().pipeline([execute(sql), { type: "close" }])
          if (results?.[0]?.error !== undefined) return i
        }
        return -1
      }
      await open().run(...family(action))
      assert.strictEqual(await firstFailure(), at)
      await open().run("delete from child")
      assert.strictEqual(await firstFailure(), -1)
    }
  )
})

describe("the state of a stream", { tags: "slow" }, () => {
  const { open } = sharedServer()

  it("last_insert_rowid() and changes() belong to the stream, across its transactions", async () => {
    const stream = open()
    const counters = "select last_insert_rowid(), changes()"
    assert.strictEqual(await stream.rows(counters), "0,0")
    await stream.run("insert into t values (1, 1), (2, 2), (9007199254740993, 3)")
    await open().run("insert into t values (4, 4)")
    assert.strictEqual(await stream.rows(counters), "9007199254740993,3")
    await stream.run("begin")
    assert.strictEqual(await stream.rows(counters), "9007199254740993,3")
    await stream.run("update t set v = -v where v < 3", "commit")
    assert.strictEqual(await stream.rows(counters), "9007199254740993,2")
    await stream.run("insert into t values (-5, last_insert_rowid() + changes())", "delete from t where 0")
    assert.strictEqual(await stream.rows(`${counters}, v from t where id < 0`), "-5,0,9007199254740995")
  })

  it("a deferred foreign key fails the commit, and the transaction can repair it", async () => {
    const stream = open()
    await stream.run(...family("deferrable initially deferred"), "begin", "insert into child values (2)")
    assert.deepStrictEqual([await stream.codes("commit"), await stream.isAutocommit()], [["SQLITE_CONSTRAINT"], false])
    await stream.run("insert into parent values (2)", "commit")
    const whole = await stream.send(transaction(["insert into child values (3)"]))
    assert.deepStrictEqual(endingsOf(whole), ["ok", "ok", "SQLITE_CONSTRAINT", "ok"])
    assert.strictEqual(await open().rows("select * from child"), "1 2")
  })

  it("pragma foreign_keys = off counts for its own stream, until it is on again", async () => {
    const stream = open()
    const orphan = "insert into child values (2)"
    await stream.run(...family("on delete cascade"), "PRAGMA foreign_keys=OFF", "begin", ...rebuild, "commit", orphan)
    assert.deepStrictEqual(await open().codes(orphan), ["SQLITE_CONSTRAINT"])
    assert.strictEqual(await stream.rows("pragma foreign_keys"), "0")
    assert.deepStrictEqual(await stream.codes("pragma main.foreign_keys(1)", orphan), ["ok", "SQLITE_CONSTRAINT"])
    assert.strictEqual(await stream.rows("select * from child"), "1 2")
  })

  it("the pragma at the start of a transaction allows a rebuild, but no missing parent", async () => {
    const stream = open()
    await stream.run(...family("on delete cascade"), "begin", "pragma foreign_keys = off", ...rebuild, "commit")
    await stream.run("begin", "pragma foreign_keys = off", "delete from parent")
    assert.deepStrictEqual(await stream.codes("commit", "rollback"), ["SQLITE_CONSTRAINT", "ok"])
    assert.strictEqual(await stream.rows("select * from child, parent"), "1,1,")
  })

  it("a later pragma allows a rebuild too, unless a foreign key may have acted before it", async () => {
    const stream = open()
    const off = "pragma foreign_keys = off"
    await stream.run(...family("on delete cascade"), "begin", "select * from child", "savepoint a", insert(1))
    await stream.run(off, ...rebuild, "pragma foreign_keys = on", off, "release a", "commit")
    assert.strictEqual(await stream.rows("select parent, v from child, t"), "1,1")
    await stream.run("begin", "replace into parent (id) values (1)", off, "commit")
    assert.strictEqual(await stream.rows("select * from child"), "")
  })

  it("the pragma leaves a random value that the transaction has stored and read", async () => {
    const stream = open()
    await stream.run("begin", "insert into t (v) values (hex(randomblob(8)))")
    const stored = await stream.rows("select v from t")
    await stream.run("pragma foreign_keys = off", "commit")
    assert.strictEqual(await stream.rows("select v from t"), stored)
  })

  it.each(["cascade", "set null"])("a drop that would reach other rows by %s is refused", async (action) => {
    const stream = open()
    await stream.run(...family(`on delete ${action}`))
    const { error } = await stream.send(execute("drop table PARENT"))
    assert.match(`${error?.code} ${error?.message}`, /^SQLITE_AUTH .*rows of child.*pragma foreign_keys = off/)
    assert.strictEqual(await stream.rows("select * from child"), "1")
    await stream.run("delete from child", "drop table parent")
  })

  it("errors have SQLite's codes and words", async () => {
    const stream = open()
    await stream.run(...family(""))
    const errors = {
      "insert into parent values (1)": "SQLITE_CONSTRAINT UNIQUE constraint failed: parent.id",
      "insert into child values (2)": "SQLITE_CONSTRAINT FOREIGN KEY constraint failed",
      "insert into parent values ('a')": "SQLITE_MISMATCH datatype mismatch",
      "select * from missing": "SQLITE_ERROR no such table: missing",
      "select zeroblob(1e8)": "SQLITE_TOOBIG string or blob too big; a text, blob or row has at most 32 MiB"
    }
    for (const [sql, expected] of Object.entries(errors)) {
      const { error } = await stream.send(execute(sql))
      assert.strictEqual(`${error?.code} ${error?.message}`, expected)
    }
    assert.deepStrictEqual(await stream.codes(manyRows(100_001)), ["SQLITE_TOOBIG"])
  })

  it("a request runs no further statement once its response is large, not even a whole transaction", async () => {
    const stream = open()
    const { results = [] } = await stream.pipeline([
      ...Array.from({ length: 5 }, () => execute("select zeroblob(7e6)")),
      transaction([insert(1)])
    ])
    assert.deepStrictEqual(endingsOf(results.at(-1) ?? {}), ["ok", "SQLITE_TOOBIG", "skipped", "ok"])
    await stream.run(insert(1))
  })

  it("a batch fails at its own statement after more results than an entry of the log holds", async () => {
    const answer = await open().send(transaction([`${insert(1)} returning zeroblob(17e6)`, insert(1)]))
    assert.deepStrictEqual(endingsOf(answer), ["ok", "ok", "SQLITE_CONSTRAINT", "skipped", "ok"])
  })

  it("the names of columns and parameters count for the size of a response", async () => {
    const blobs = inserts(4).map(() => execute("select zeroblob(8.3e6)"))
    for (
      const request of [execute(`select 1 as ${"a".repeat(400_000)} where 0`), {
        type: "describe",
        sql: "select ?32766"
      }]
    ) {
      const { results = [] } = await open().pipeline([...blobs, request, request])
      assert.deepStrictEqual(results.slice(4).map(codeOf), ["ok", "SQLITE_TOOBIG"])
    }
  })
})

describe("a transaction that has lost the lock", { tags: "slow" }, () => {
  const { open, stored } = sharedServer({ databases: { shop: { transactionIdleMs: 3000 } } })

  it("fails if another write has taken its rowid", async () => {
    const stream = open()
    await stream.run(...family("deferrable initially deferred"), "begin", insert(1), "insert into child values (2)")
    await stream.codes("commit")
    await open().run(insert(2), "insert into parent values (2)")
    assert.deepStrictEqual([await stream.codes("commit"), await stored()], [["SQLITE_BUSY"], "2"])
  })
})
