import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as JobQueue from "../../../../src/features/queue/JobQueue.ts"
import * as Database from "../../../../src/features/sql/Database.ts"
import * as Txn from "../../../../src/layers/kv/client/Txn.ts"
import * as Client from "../../../../src/layers/kv/KeyValueClient.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { elsewhere } from "../shopCluster.ts"

interface Parts {
  readonly shop: Database.Database
  readonly store: Client.Service
  readonly orders: Effect.Effect<Array<unknown>, unknown>
}

const withShop = (test: (parts: Parts) => Effect.Effect<void, unknown, Client.KeyValueClient>) => () =>
  Effect.gen(function*() {
    const { client } = yield* TestCluster.make({ size: 3, seed: 1, databases: { shop: { transactionIdleMs: 500 } } })
    const shop = Database.make(client, "shop")
    const store = Client.make(client)
    const orders = Effect.map(shop.all("select item from orders order by id"), (rows) => rows.map(({ item }) => item))
    const schema = `create table orders (id integer primary key, item text unique);
      create table stock (item text primary key, left integer); insert into stock values ('tea', 5), ('jam', 5)`
    yield* TestCluster.whileTimePasses(Effect.andThen(shop.migrate(schema), test({ shop, store, orders }))).pipe(
      Effect.provideService(Client.KeyValueClient, store)
    )
  })

const reasonOf = <A, E>(effect: Effect.Effect<A, E>) =>
  Effect.map(Effect.flip(effect), (error) => Reflect.get(Object(error), "reason") ?? Reflect.get(Object(error), "_tag"))

const order = "insert into orders (item) values (?)"
const leftOf = "select left from stock where item = ?"

describe("a transaction", () => {
  it.effect(
    "sells each item once, however many callers compete",
    withShop(Effect.fnUntraced(function*({ shop }) {
      const sell = shop.transaction(Effect.fnUntraced(function*(tx) {
        const { left = 0 } = (yield* tx.get<{ left: number }>(leftOf, ["tea"])) ?? {}
        if (left > 0) yield* tx.run("update stock set left = ? where item = 'tea'", [left - 1])
        return left
      }))
      const seen = yield* Effect.replicateEffect(sell, 8, { concurrency: "unbounded" })
      assert.deepEqual(seen.toSorted(), [0, 0, 0, 1, 2, 3, 4, 5])
    }))
  )

  it.effect(
    "conflicts with a write only if that changes a result",
    withShop(Effect.fnUntraced(function*({ orders, shop }) {
      const after = Effect.fnUntraced(function*(item: string) {
        const tx = yield* elsewhere(shop.begin)
        yield* tx.get(leftOf, ["tea"])
        yield* tx.run(order, [`after ${item}`])
        yield* shop.run("update stock set left = 0 where item = ?", [item])
        yield* tx.commit
      })
      yield* after("jam")
      assert.strictEqual(yield* reasonOf(after("tea")), "Conflict")
      assert.deepEqual(yield* orders, ["after jam"])
    }))
  )

  it.effect(
    "conflicts with a new row that it would have found",
    withShop(Effect.fnUntraced(function*({ shop }) {
      const tx = yield* elsewhere(shop.begin)
      assert.deepEqual(yield* tx.all("select * from orders"), [])
      yield* shop.run(order, ["tea"])
      assert.strictEqual(yield* reasonOf(tx.run("delete from stock")), "Conflict")
      assert.strictEqual(yield* reasonOf(tx.commit), "Conflict")
    }))
  )

  it.effect(
    "depends on a rowid only if the program has read it",
    withShop(Effect.fnUntraced(function*({ shop }) {
      const blind = yield* elsewhere(shop.begin)
      const looking = yield* elsewhere(shop.begin)
      const inserted = yield* blind.run(order, ["a"])
      assert.strictEqual((yield* looking.run(order, ["b"])).lastInsertRowid, 1)
      yield* shop.run(order, ["c"])
      yield* blind.commit
      assert.strictEqual(inserted.lastInsertRowid, 2)
      assert.strictEqual(yield* reasonOf(looking.commit), "Conflict")
    }))
  )

  it.effect(
    "depends on an error that the program has caught",
    withShop(Effect.fnUntraced(function*({ orders, shop }) {
      yield* shop.run(order, ["tea"])
      const instead = Effect.fnUntraced(function*(item: string) {
        const tx = yield* elsewhere(shop.begin)
        assert.strictEqual(yield* reasonOf(tx.run(order, ["tea"])), "Constraint")
        yield* tx.run(order, [item])
        return tx
      })
      const first = yield* instead("jam")
      const second = yield* instead("milk")
      yield* first.commit
      yield* shop.run("delete from orders where item = 'tea'")
      assert.strictEqual(yield* reasonOf(second.commit), "Conflict")
      assert.deepEqual(yield* orders, ["jam"])
    }))
  )

  it.effect(
    "runs again even if its function hides the conflict",
    withShop(Effect.fnUntraced(function*({ shop }) {
      let attempts = 0
      const left = yield* shop.transaction(Effect.fnUntraced(function*(tx) {
        const row = yield* tx.get(leftOf, ["tea"])
        if (attempts++ === 0) yield* elsewhere(shop.run("update stock set left = 1"))
        yield* Effect.ignore(tx.get(leftOf, ["jam"]))
        return row?.["left"]
      }))
      assert.deepEqual([left, attempts], [1, 2])
    }))
  )

  it.effect(
    "stores the time and the random numbers that it has seen",
    withShop(Effect.fnUntraced(function*({ shop }) {
      const seen = yield* shop.transaction((tx) =>
        tx.get("insert into orders (item) values (hex(randomblob(8)) || datetime('now', 'subsec')) returning item")
      )
      assert.deepEqual(yield* shop.all("select item from orders"), [seen])
    }))
  )

  it.effect(
    "changes rows, jobs and keys together or not at all",
    withShop(Effect.fnUntraced(function*({ orders, shop, store }) {
      const emails = yield* JobQueue.make({ name: "emails" })
      const place = (item: string, last: (tx: Database.Transaction) => Effect.Effect<unknown, unknown>) =>
        shop.transaction((tx) =>
          Effect.all([tx.run(order, [item]), tx.add(emails, item), tx.store(Txn.put("latest", item)), last(tx)])
        )
      yield* place("tea", () => Effect.void)
      assert.strictEqual(yield* reasonOf(place("jam", () => Effect.fail({ _tag: "Own" }))), "Own")
      assert.strictEqual(yield* reasonOf(place("jam", (tx) => tx.require(Txn.exists("open")))), "Condition")
      assert.strictEqual(
        yield* reasonOf(place("jam", (tx) => tx.store(Txn.put("a", "", { lease: 7 })))),
        "LeaseNotFound"
      )
      const tx = yield* elsewhere(shop.begin)
      yield* Effect.all([tx.run(order, ["milk"]), tx.add(emails, "milk"), shop.run(order, ["milk"])])
      assert.strictEqual(yield* reasonOf(tx.commit), "Conflict")
      assert.deepEqual(yield* orders, ["tea", "milk"])
      assert.strictEqual((yield* emails.counts).waiting, 1)
      assert.deepEqual((yield* store.range("latest")).items.map((one) => one.text()), ["tea"])
    }, Effect.scoped))
  )

  it.effect(
    "takes back rows and keys after a savepoint",
    withShop(Effect.fnUntraced(function*({ orders, shop, store }) {
      yield* shop.transaction(Effect.fnUntraced(function*(tx) {
        yield* Effect.all([tx.run(order, ["kept"]), tx.store(Txn.put("k/kept", ""))])
        const { rollback } = yield* tx.savepoint
        yield* Effect.all([tx.run(order, ["dropped"]), tx.store(Txn.put("k/dropped", "")), rollback])
      }))
      assert.deepEqual(yield* orders, ["kept"])
      assert.deepEqual((yield* store.range("k/")).items.map(({ key }) => key), ["k/kept"])
    }))
  )

  it.effect(
    "refuses statements after its end",
    withShop(Effect.fnUntraced(function*({ orders, shop }) {
      const tx = yield* shop.transaction(Effect.succeed)
      assert.include((yield* Effect.flip(tx.run(order, ["late"]))).message, "has ended")
      assert.deepEqual(yield* orders, [])
    }))
  )
})
