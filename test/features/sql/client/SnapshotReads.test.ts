/**
 * @module-tag long/features
 */
import { assert, describe } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { beginDeferred } from "../../../../src/features/sql/client/Transactions.ts"
import * as Database from "../../../../src/features/sql/Database.ts"
import { snapshotLimits } from "../../../../src/features/sql/model/Limits.ts"
import { queries } from "../../../../src/features/sql/model/Messages.ts"
import * as Txn from "../../../../src/layers/kv/client/Txn.ts"
import * as NamedRequests from "../../../../src/services/machine/encoding/NamedRequests.ts"
import * as Reply from "../../../../src/services/machine/encoding/Reply.ts"
import { elsewhere, order, shopTest, timeOf } from "../shopCluster.ts"

const single = { size: 1 }
const sql = "select count(*) from orders"
const count = (tx: Pick<Database.Transaction, "execute">) => Effect.map(tx.execute(sql), ({ rows }) => rows[0]?.[0])

describe("reads without the lock", { tags: "slow" }, () => {
  shopTest(
    "batches and functions don't wait for the lock's owner, and don't see its rows",
    Effect.fn(function*({ shop }) {
      yield* (yield* shop.begin).run(order, ["open"])
      for (const length of [2, 9]) {
        const zeros = Array.from({ length }, () => 0)
        const results = yield* Effect.timeout(shop.batch(zeros.map(() => ({ sql }))), 500)
        assert.deepEqual(results.map(({ rows }) => rows[0]?.[0]), zeros)
        assert.deepEqual(
          yield* Effect.timeout(shop.transaction((tx) => Effect.replicateEffect(count(tx), length)), 500),
          zeros
        )
      }
      assert.propertyVal(yield* Effect.flip(shop.batch([{ sql }, { sql: "select missing" }, { sql }])), "position", 1)
    }),
    single
  )

  shopTest(
    "a function sees one state among writes, and delays none",
    Effect.fn(function*({ shop }) {
      const write = Effect.map(timeOf(elsewhere(shop.run(order, ["other"]))), (ms) => assert.isBelow(ms, 200))
      const counts = yield* shop.transaction((tx) => Effect.replicateEffect(Effect.tap(count(tx), write), 6))
      assert.deepEqual(counts, [1, 1, 1, 1, 1, 1])
    }),
    single
  )

  shopTest(
    "a deferred transaction writes after random results, unless others have written",
    Effect.fn(function*({ items, shop }) {
      const first = yield* beginDeferred(shop)
      const second = yield* beginDeferred(shop)
      for (const tx of [first, second]) yield* tx.get("select random(), count(*) from orders")
      const { rollback } = yield* first.savepoint
      yield* Effect.all([first.run(order, ["undone"]), rollback, first.run(order, ["first"]), first.commit])
      assert.propertyVal(yield* Effect.flip(second.run(order, ["second"])), "reason", "Conflict")
      assert.deepEqual(yield* items, ["first"])
    }),
    single
  )

  shopTest(
    "a transaction outlives its idle snapshot only with the same results",
    Effect.fn(function*({ shop }) {
      const tx = yield* beginDeferred(shop)
      yield* count(tx)
      assert.strictEqual(yield* Effect.delay(count(tx), 400), 0)
      yield* shop.run(order, ["other"])
      assert.strictEqual(yield* count(tx), 0)
      assert.include((yield* Effect.flip(Effect.delay(count(tx), 400))).message, "transactionIdleMs")
    }),
    { ...single, databases: { shop: { transactionIdleMs: 300 } } }
  )

  shopTest(
    "the writer answers if the leader's readers can't use the file",
    Effect.fn(function*({ cluster: { client } }) {
      const read: typeof client.read = (query, ...others) =>
        queries.decode(NamedRequests.decode(query).request)._tag === "Reads"
          ? Effect.succeed(Reply.failure("the disk is full"))
          : client.read(query, ...others)
      const shop = Database.make({ ...client, read }, "shop")
      assert.lengthOf(yield* shop.batch([{ sql }, { sql }]), 2)
      assert.deepEqual(yield* shop.transaction((tx) => Effect.all([count(tx), count(tx)])), [0, 0])
      assert.strictEqual(yield* count(yield* beginDeferred(shop)), 0)
    }),
    single
  )
})

const atOnce = <A, E>(effect: Effect.Effect<A, E>) => Effect.timeout(effect, 500)

describe("a function", { tags: "slow" }, () => {
  shopTest(
    "needs no lock for times, random numbers, pragmas and savepoints",
    Effect.fn(function*({ shop }) {
      yield* shop.begin
      const times = ["select date(item) from orders", "select current_timestamp", "select random()"]
      for (const text of [...times, "pragma table_info(orders)", "explain select 1", "savepoint a"]) {
        for (const texts of [[text, sql, sql], [sql, text, sql]]) {
          const results = yield* atOnce(shop.transaction((tx) => Effect.forEach(texts, (one) => tx.execute(one))))
          assert.deepEqual(results[2]?.rows, [[0]])
        }
      }
    }),
    single
  )

  shopTest(
    "gets the clock of a test, and its own random numbers",
    Effect.fn(function*({ shop }) {
      const text = "select date('now') as day, hex(randomblob(8)) as id, count(*) from orders"
      const draw = shop.transaction((tx) => Effect.tap(tx.get(text), Effect.sleep(100)))
      const rows = [yield* draw, yield* draw, ...yield* Effect.all([draw, draw], { concurrency: 2 })]
      assert.deepEqual(rows.map((row) => row?.["day"]), Array(4).fill("1970-01-01"))
      assert.strictEqual(new Set(rows.map((row) => row?.["id"])).size, 4)
    }),
    single
  )

  shopTest(
    "sees one state before and after it reads the time",
    Effect.fn(function*({ shop }) {
      const counts = yield* shop.transaction(Effect.fn(function*(tx) {
        const before = yield* count(tx)
        yield* atOnce(elsewhere(shop.run(order, ["other"])))
        yield* tx.get("select datetime('now')")
        return [before, yield* count(tx)]
      }))
      assert.deepEqual(counts, [1, 1])
    }),
    single
  )

  shopTest(
    "loses no update after random results",
    Effect.fn(function*({ items, shop }) {
      const append = shop.transaction(Effect.fn(function*(tx) {
        const { rows } = yield* tx.execute("select count(*), random() from orders")
        yield* tx.run(order, [Number(rows[0]?.[0])])
      }))
      yield* Effect.replicateEffect(append, 5, { concurrency: "unbounded" })
      assert.deepEqual(yield* items, [0, 1, 2, 3, 4])
    }),
    single
  )

  shopTest(
    "reads without the lock while other functions of its client conflict",
    Effect.fn(function*({ shop }) {
      let runs = 0
      const append = shop.transaction(Effect.fn(function*(tx) {
        runs++
        yield* tx.get("select max(id) from orders")
        yield* tx.run(order, ["next"])
      }))
      yield* Effect.replicateEffect(append, 12, { concurrency: "unbounded" })
      runs = 0
      yield* Effect.replicateEffect(append, 5, { concurrency: "unbounded" })
      assert.strictEqual(runs, 5)
      yield* shop.begin
      assert.strictEqual(yield* atOnce(shop.transaction(count)), 17)
    }),
    single
  )
})

describe("a deferred transaction", { tags: "slow" }, () => {
  shopTest(
    "needs no lock for a statement that writes nothing",
    Effect.fn(function*({ items, shop }) {
      const owner = yield* shop.begin
      const tx = yield* beginDeferred(shop)
      const first = (text: string) => Effect.map(atOnce(tx.execute(text)), ({ rows }) => rows[0]?.[0])
      assert.strictEqual(yield* first("pragma user_version"), 0)
      assert.strictEqual(yield* first("select 'changes (all)'"), "changes (all)")
      assert.strictEqual(yield* first("explain select changes()"), 0)
      assert.strictEqual(yield* first("explain delete from orders"), 0)
      for (const text of ["pragma defer_foreign_keys = on", "savepoint a"]) assert.isUndefined(yield* first(text))
      for (const text of ["selec", "insert into missing values (1)", "release b"]) {
        assert.propertyVal(yield* Effect.flip(first(text)), "reason", "Statement")
      }
      for (const text of ["select changes()", "pragma foreign_keys = off", "commit"]) {
        assert.propertyVal(yield* Effect.flip(first(text)), "reason", "Refused")
      }
      yield* owner.rollback
      yield* Effect.all([tx.run(order, ["undone"]), tx.run("rollback to a"), tx.run(order, ["kept"])])
      assert.deepEqual([yield* first("pragma defer_foreign_keys"), yield* first("select changes()")], [1, 1])
      yield* tx.commit
      assert.deepEqual(yield* items, ["kept"])
    }),
    single
  )

  shopTest(
    "begins its snapshot with the first statement that reads the database",
    Effect.fn(function*({ items, shop }) {
      const reader = yield* beginDeferred(shop)
      const writer = yield* beginDeferred(shop)
      for (const tx of [reader, writer]) {
        yield* Effect.all([tx.run("savepoint a"), tx.get("select random()"), Effect.flip(tx.get("selec"))])
      }
      yield* atOnce(shop.run(order, ["first"]))
      assert.strictEqual(yield* count(reader), 1)
      yield* Effect.all([writer.run(order, ["second"]), writer.run("release a"), writer.commit])
      yield* reader.run("release a")
      assert.deepEqual([yield* count(reader), yield* items], [1, ["first", "second"]])
    }),
    single
  )

  shopTest(
    "beyond the limit of snapshots delays no write, and sees one state",
    Effect.fn(function*({ shop }) {
      const first = yield* beginDeferred(shop)
      yield* count(first)
      const another = Effect.delay(Effect.flatMap(beginDeferred(shop), count), 1)
      yield* Effect.replicateEffect(another, snapshotLimits.count - 1)
      const last = yield* beginDeferred(shop)
      assert.strictEqual(yield* count(last), 0)
      yield* atOnce(shop.run("create table other (v)"))
      assert.strictEqual(yield* count(last), 0)
      yield* atOnce(shop.run(order, ["other"]))
      assert.propertyVal(yield* Effect.flip(count(last)), "reason", "Conflict")
      assert.strictEqual(yield* count(first), 0)
    }),
    single
  )

  shopTest(
    "has no conflict after a view with random results, if nobody else has written",
    Effect.fn(function*({ items, shop, store }) {
      yield* shop.run("create view lottery as select random(), count(*) from orders")
      const afterView = Effect.tap(beginDeferred(shop), (tx) => tx.get("select * from lottery"))
      const writer = yield* afterView
      yield* Effect.all([writer.run(order, ["won"]), writer.commit])
      const idle = yield* afterView
      assert.strictEqual(yield* Effect.delay(count(idle), 400), 1)
      const withKey = yield* afterView
      yield* Effect.all([withKey.store(Txn.put("winner", "me")), withKey.commit])
      assert.deepEqual(yield* items, ["won"])
      assert.isDefined(yield* store.get("winner"))
    }),
    { ...single, databases: { shop: { transactionIdleMs: 300 } } }
  )

  shopTest(
    "keeps the lock if its first write returns too much",
    Effect.fn(function*({ items, shop }) {
      const tx = yield* beginDeferred(shop)
      yield* count(tx)
      assert.propertyVal(yield* Effect.flip(tx.all(`${order} returning zeroblob(2e6)`, ["large"])), "reason", "Limit")
      const other = yield* Effect.forkChild(shop.run(order, ["other"]))
      yield* Effect.all([Effect.delay(tx.run(order, ["own"]), 3000), tx.commit, Fiber.join(other)])
      assert.deepEqual(yield* items, ["own", "other"])
    }),
    { ...single, databases: { shop: { statementBytesMax: "1MiB" } } }
  )

  shopTest(
    "takes the lock for a change of the schema that finds nothing to do",
    Effect.fn(function*({ shop }) {
      const tx = yield* beginDeferred(shop)
      yield* tx.run("drop table if exists report")
      const other = yield* Effect.forkChild(shop.run("create table report (v)"))
      yield* Effect.all([Effect.delay(tx.run(order, ["own"]), 1000), tx.commit, Fiber.join(other)])
      assert.deepEqual(yield* shop.all("select * from report"), [])
    }),
    single
  )

  shopTest(
    "keeps no row of a statement that fails at too large a value",
    Effect.fn(function*({ shop }) {
      yield* shop.migrate("create table docs (v); insert into docs values ('a'), (hex(zeroblob(9e6)))")
      const tx = yield* beginDeferred(shop)
      assert.propertyVal(yield* Effect.flip(tx.run("update docs set v = v || v")), "reason", "Limit")
      yield* tx.commit
      assert.deepEqual(yield* shop.all("select v from docs limit 1"), [{ v: "a" }])
    }),
    { ...single, databases: { shop: { recordsChanges: false } } }
  )

  shopTest(
    "goes on reading without the lock after too large a statement",
    Effect.fn(function*({ shop }) {
      const tx = yield* beginDeferred(shop)
      yield* count(tx)
      assert.propertyVal(yield* Effect.flip(tx.get(`select '${"x".repeat(2e6)}'`)), "_tag", "TooLarge")
      assert.strictEqual(yield* count(tx), 0)
      yield* atOnce(shop.run(order, ["other"]))
      assert.strictEqual(yield* count(tx), 0)
    }),
    { ...single, databases: { shop: { statementBytesMax: "1MiB" } } }
  )

  shopTest(
    "keeps its snapshot after too large a statement that follows another's write",
    Effect.fn(function*({ shop }) {
      const tx = yield* beginDeferred(shop)
      yield* count(tx)
      yield* shop.run(order, ["other"])
      assert.propertyVal(yield* Effect.flip(tx.run(order, ["x".repeat(2e6)])), "_tag", "TooLarge")
      assert.strictEqual(yield* count(tx), 0)
      assert.propertyVal(yield* Effect.flip(tx.run(order, ["x".repeat(5e5)])), "reason", "Conflict")
      assert.strictEqual(yield* count(shop), 1)
    }),
    { ...single, databases: { shop: { statementBytesMax: "1MiB" } } }
  )

  for (const [what, item] of [["value", "zeroblob(1e8)"], ["statement", `'${"x".repeat(2e6)}'`]]) {
    shopTest(
      `keeps the lock after too large a ${what}`,
      Effect.fn(function*({ items, shop }) {
        const tx = yield* beginDeferred(shop)
        yield* tx.get(`${order} returning id`, ["own"])
        const other = yield* Effect.forkChild(shop.run(order, ["other"]))
        yield* Effect.flip(tx.run(`insert into orders (item) values (${item})`))
        yield* Effect.all([Effect.delay(tx.commit, 3000), Fiber.join(other)])
        assert.deepEqual(yield* items, ["own", "other"])
      }),
      { ...single, databases: { shop: { statementBytesMax: "1MiB" } } }
    )
  }
})
