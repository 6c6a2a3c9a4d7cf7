/** Databases for limited tokens. */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as JobQueue from "../../../../src/features/queue/JobQueue.ts"
import { beginDeferred } from "../../../../src/features/sql/client/Transactions.ts"
import * as Database from "../../../../src/features/sql/Database.ts"
import { machinePrefix } from "../../../../src/features/sql/model/Limits.ts"
import { encodeCommand } from "../../../../src/features/sql/model/Messages.ts"
import { emptyPart, parts } from "../../../../src/features/sql/pages/ChangedPages.ts"
import * as Txn from "../../../../src/layers/kv/client/Txn.ts"
import * as NamedRequests from "../../../../src/services/machine/encoding/NamedRequests.ts"
import { whileTimePasses } from "../../../../src/testing/TestCluster.ts"
import { clientOf, holderOf, start } from "../../../layers/kv/rights/limited.ts"
import { as, outcomeOf } from "../../coordination/programs.ts"

const migrations = { "001": "create table orders (item text)" }
const order = "insert into orders values ('tea')"

const started = Effect.tap(
  start({ databases: { shop: { migrations }, bank: { migrations } } }),
  ({ cluster }) =>
    whileTimePasses(Effect.forEach(["shop", "bank"], (name) => Database.make(cluster.client, name).all("select 1")))
)

it.effect("a transaction changes only the keys, jobs and leases of its token", () =>
  Effect.flatMap(started, ({ program, store: all }) =>
    whileTimePasses(Effect.gen(function*() {
      const { client, store } = yield* program("shop", "database:shop", "shop/", "queue:emails")
      const shop = Database.make(client, "shop")
      const own = yield* store.leases.grant({ ttl: "1 hour" })
      const foreign = yield* all.leases.grant({ ttl: "1 hour" })
      const [emails, debts] = yield* as(store)(
        Effect.all([JobQueue.make({ name: "emails" }), JobQueue.make({ name: "debts" })])
      )
      const place = (last: (tx: Database.Transaction) => Effect.Effect<unknown, { readonly _tag: string }>) =>
        outcomeOf(shop.transaction((tx) => Effect.andThen(tx.run(order), last(tx))))
      assert.strictEqual(yield* place((tx) => tx.store(Txn.put("shop/a", "", { lease: own }))), "applied")
      assert.strictEqual(yield* place((tx) => tx.add(emails, 1)), "applied")
      assert.strictEqual(yield* place((tx) => tx.store(Txn.put("shop/b", "", { lease: foreign }))), "Unauthorized")
      assert.strictEqual(yield* place((tx) => tx.store(Txn.put("bank/a", ""))), "Unauthorized")
      assert.strictEqual(yield* place((tx) => tx.require(Txn.isMissing("bank/a"))), "Unauthorized")
      assert.strictEqual(yield* place((tx) => tx.add(debts, 1)), "Unauthorized")
      assert.lengthOf(yield* shop.all("select * from orders"), 2)
      assert.deepStrictEqual((yield* store.range("shop/")).items.map(({ key, lease }) => [key, lease]), [[
        "shop/a",
        own.id
      ]])
    }))))

it.effect("a right covers one database, and the role read changes nothing", () =>
  Effect.flatMap(started, ({ cluster, program }) =>
    whileTimePasses(Effect.gen(function*() {
      const writer = yield* program("a", "database:shop", "machine:*")
      const reader = yield* program("b", "read:database:shop", "b/")
      const shop = Database.make(writer.client, "shop")
      const bank = Database.make(writer.client, "bank")
      const shown = Database.make(reader.client, "shop")
      const { revision } = yield* shop.run(order)
      const refused = [
        bank.run(order),
        bank.all("select * from orders"),
        bank.all("select * from orders", [], { consistency: "stale" }),
        shown.run(order),
        shown.all(`${order} returning item`),
        shown.migrate("drop table orders")
      ]
      for (const request of refused) assert.strictEqual(yield* outcomeOf(request), "Unauthorized")
      assert.strictEqual(yield* outcomeOf(Stream.runHead(bank.watch("orders"))), "Unauthorized")
      const attached = shop.all("attach ? as bank", [cluster.databaseFile("n1", "bank")])
      assert.propertyVal(yield* Effect.flip(attached), "reason", "Refused")
      assert.deepEqual(yield* shown.all("select * from orders"), [{ item: "tea" }])
      assert.lengthOf(yield* Stream.runCollect(Stream.take(shown.watch("orders", { from: revision }), 1)), 1)
    }))))

it.effect("no program can put pages into the log", () =>
  Effect.flatMap(started, ({ cluster, program }) =>
    whileTimePasses(Effect.gen(function*() {
      const { client } = yield* program("a", "database:shop")
      const part = parts.encode({ ...emptyPart, end: { reply: Uint8Array.of(0), size: 1 } })
      const { term } = yield* cluster.node((yield* cluster.leader) ?? assert.fail()).status
      for (let serial = 0; serial < 9; serial++) {
        const command = encodeCommand({ _tag: "Pages", base: { term, serial }, serial: 99, part })
        yield* Effect.ignore(client.propose(NamedRequests.encode(`${machinePrefix}shop`, command)))
      }
      assert.deepEqual(yield* Database.make(client, "shop").all("select * from orders"), [])
    }))))

it.effect.each(["deferred", "plain"])(
  "a %s transaction reads without the lock if its token forbids writes",
  (kind) =>
    Effect.flatMap(started, ({ cluster }) =>
      whileTimePasses(Effect.gen(function*() {
        const { client } = yield* clientOf(cluster, () => ({ ...holderOf("reports", "database:shop"), role: "read" }))
        const shop = Database.make(client, "shop")
        const tx = yield* kind === "deferred" ? beginDeferred(shop) : shop.begin
        const rows = tx.all("select * from orders")
        assert.isEmpty(yield* rows)
        assert.strictEqual(yield* outcomeOf(tx.run(order)), "Unauthorized")
        assert.isEmpty(yield* rows)
        yield* Database.make(cluster.client, "shop").run(order)
        assert.isEmpty(yield* rows)
      })))
)
