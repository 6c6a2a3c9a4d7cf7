/**
 * Transactions that hold the turn, wait for it, or lose it.
 *
 * @module-tag long/features
 */
import { assert, describe, vi } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Database from "../../../../src/features/sql/Database.ts"
import { Execution } from "../../../../src/features/sql/engine/Execution.ts"
import { OutcomeUnknown } from "../../../../src/services/errors/RaftErrors.ts"
import * as RaftClient from "../../../../src/services/RaftClient.ts"
import { connect } from "../../../../src/testing/cluster/Connection.ts"
import { elsewhere, order, type Shop, shopTest, timeOf, upTo } from "../shopCluster.ts"

const together = { concurrency: "unbounded" } as const
const single = { size: 1 }

/** Returns a function that counts the statements that SQLite has got since. */
const counting = Effect.map(
  Effect.acquireRelease(
    Effect.sync(() => vi.spyOn(Execution.prototype, "run")),
    (spy) => Effect.sync(() => spy.mockRestore())
  ),
  (spy) => () => spy.mock.calls.reduce((sum, [statements]) => sum + statements.length, 0)
)

/** Depends on the rowid, and so conflicts with every other insert. */
const signUp = Effect.fnUntraced(function*(shop: Database.Database, item: number) {
  const tx = yield* shop.begin
  const { lastInsertRowid } = yield* tx.run(order, [item])
  yield* Effect.sleep(20)
  yield* tx.run("update orders set item = item * 10 where id = ?", [lastInsertRowid])
  yield* tx.commit
})

const clientOf = ({ cluster }: Shop, options: Partial<RaftClient.Options>) =>
  RaftClient.make({ endpoints: cluster.ids, ...options }, connect(cluster))

/** Keeps the turn for about so long. */
const holding = Effect.fnUntraced(function*(shop: Database.Database, seconds: number) {
  const tx = yield* shop.begin
  yield* tx.run(order, ["holder"])
  const busy = Effect.replicateEffect(Effect.delay(tx.get("select 1"), 500), 2 * seconds)
  return yield* Effect.forkChild(Effect.andThen(busy, tx.commit))
})

describe("transactions with a turn", { concurrent: false }, () => {
  shopTest(
    "wait in the order of their arrival, and run each statement once",
    Effect.fn(function*({ items, shop }) {
      const count = yield* counting
      yield* Effect.forEach(upTo(10), (i) => signUp(shop, i), together)
      assert.strictEqual(count(), 20)
      assert.deepEqual(yield* items, upTo(10).map((i) => 10 * i))
    })
  )

  shopTest(
    "wait in order across programs, also without sessions",
    Effect.fn(function*(given) {
      const clients = yield* Effect.forEach(upTo(4), (i) => clientOf(given, { sessions: i % 2 === 0 }))
      const shops = clients.map((client) => Database.make(client, "shop"))
      yield* Effect.forEach(shops, (shop, i) => Effect.delay(signUp(shop, i + 1), 5 * i), together)
      assert.deepEqual(yield* given.items, [10, 20, 30, 40])
    }),
    single
  )

  shopTest(
    "let a function commit in its second attempt, however many compete",
    Effect.fn(function*({ items, shop }) {
      let attempts = 0
      const next = shop.transaction(Effect.fnUntraced(function*(tx) {
        attempts++
        const row = yield* tx.get<{ n: number }>("select count(*) n from orders")
        yield* Effect.delay(tx.run(order, [(row?.n ?? NaN) + 1]), 5)
      }))
      yield* Effect.replicateEffect(next, 30, together)
      assert.deepEqual(yield* items, upTo(30))
      assert.isAtMost(attempts, 60)
    }),
    single
  )

  shopTest(
    "block others until the idle timeout, and commit afterwards if their results are the same",
    Effect.fn(function*({ items, shop }) {
      const tx = yield* elsewhere(shop.begin)
      yield* tx.run(order, ["paused"])
      assert.closeTo(yield* timeOf(shop.run(order, ["other"])), 2000, 100)
      assert.isBelow(yield* timeOf(shop.run(order, ["next"])), 100)
      yield* tx.commit
      assert.deepEqual(yield* items, ["other", "next", "paused"])
    }),
    { ...single, databases: { shop: { transactionIdleMs: 2000 } } }
  )

  shopTest(
    "leave nothing after a rollback or a failure, and free the turn",
    Effect.fn(function*({ items, shop }) {
      const tx = yield* shop.begin
      yield* Effect.andThen(tx.run(order, ["rolled back"]), tx.rollback)
      const long = (own: Database.Transaction) => Effect.replicateEffect(own.run(order, ["failed"]), 6)
      const failing = Effect.flip(shop.transaction((own) => Effect.andThen(long(own), Effect.fail("no"))))
      assert.isBelow(yield* timeOf(Effect.andThen(failing, shop.run(order, ["other"]))), 300)
      assert.deepEqual(yield* items, ["other"])
    }),
    single
  )

  shopTest(
    "cost others nothing if their callers give up while they wait",
    Effect.fn(function*({ items, shop }) {
      const holder = yield* holding(shop, 1)
      yield* Effect.forEach(upTo(5), (i) => Effect.timeoutOption(signUp(shop, i), 100))
      yield* Fiber.join(holder)
      assert.isBelow(yield* timeOf(shop.run(order, ["other"])), 300)
      assert.deepEqual(yield* items, ["holder", "other"])
    }),
    single
  )

  shopTest(
    "get no turn after their client has gone",
    Effect.fn(function*(given) {
      const holder = yield* holding(given.shop, 6)
      yield* Effect.scoped(Effect.flatMap(
        clientOf(given, {}),
        (client) => Effect.timeoutOption(signUp(Database.make(client, "shop"), 1), 100)
      ))
      yield* Fiber.join(holder)
      assert.isBelow(yield* timeOf(given.shop.run(order, ["other"])), 300)
    }),
    single
  )

  shopTest(
    "survive a change of the leader",
    Effect.fn(function*({ cluster, items, leader, shop }) {
      const tx = yield* shop.begin
      const { lastInsertRowid } = yield* tx.run(order, ["before"])
      yield* cluster.crash(leader)
      yield* tx.run(order, [lastInsertRowid])
      yield* cluster.restart(leader)
      yield* cluster.crash(String(yield* cluster.leader))
      yield* tx.commit
      assert.deepEqual(yield* items, ["before", 1])
    })
  )

  shopTest(
    "have 5,000 statements and 5 MB, and repeat them for a new leader",
    Effect.fn(function*(given) {
      const { cluster, leader, shop } = given
      const count = yield* counting
      const tx = yield* shop.begin
      yield* Effect.forEach(upTo(5000), (i) => tx.run(order, [`${i}`.padEnd(1000)]), { discard: true })
      assert.strictEqual(count(), 5000)
      yield* Effect.andThen(cluster.crash(leader), tx.commit)
      assert.strictEqual(count(), 10_000)
      const sums = "select count(*) n, sum(length(item)) bytes, sum(id = trim(item) + 0) own from orders"
      assert.deepEqual(yield* shop.get(sums), { n: 5000, bytes: 5_000_000, own: 5000 })
    }),
    { isSlow: true }
  )
})

describe("a write that waits for the turn", () => {
  shopTest(
    "outlasts the client's deadline, and holds up none of its puts",
    Effect.fn(function*(given) {
      const { items, shop, store } = given
      const holder = yield* holding(shop, 7)
      const waiting = yield* Effect.forkChild(Effect.all([shop.run(order, ["waiting"]), signUp(shop, 1)], together))
      for (const i of upTo(3)) assert.isBelow(yield* Effect.delay(timeOf(store.put("a", `${i}`)), 70), 30)
      assert.deepEqual(yield* items, [])
      yield* Effect.all([Fiber.join(holder), Fiber.join(waiting)])
      assert.sameMembers(yield* items, ["holder", "waiting", 10])
    }),
    single
  )
})

describe("a transaction without an answer", () => {
  shopTest(
    "fails as not applied if only a statement is lost",
    Effect.fn(function*({ cluster }) {
      let requests = 0
      const lost = Effect.suspend(() => {
        requests++
        return Effect.fail(new OutcomeUnknown())
      })
      const shop = Database.make({ ...cluster.client, lane: () => () => lost }, "shop")
      const error = yield* Effect.flip(shop.transaction((tx) => tx.run(order, ["tea"])))
      assert.include<object>(error, { reason: "TimeLimit", outcome: "not-applied" })
      assert.strictEqual(requests, 3)
    }),
    single
  )

  shopTest(
    "lets the waiting ones go on asking one at a time",
    Effect.fn(function*({ cluster, items }) {
      let losses = 2
      let asking = 0
      let askingMax = 0
      const lane: NonNullable<typeof cluster.client.lane> = (name, isEager) => (command) => {
        const sent = cluster.client.lane?.(name, isEager)(command) ?? assert.fail()
        if (!name.startsWith("waiter")) return sent
        askingMax = Math.max(askingMax, ++asking)
        const answer = losses-- > 0 ? Effect.delay(Effect.fail(new OutcomeUnknown()), 100) : sent
        return Effect.ensuring(answer, Effect.sync(() => asking--))
      }
      const shop = Database.make({ ...cluster.client, lane }, "shop")
      yield* Effect.forEach(upTo(10), (i) => signUp(shop, i), together)
      assert.strictEqual(askingMax, 1)
      assert.sameMembers(yield* items, upTo(10).map((i) => 10 * i))
    }),
    single
  )

  shopTest(
    "fails within two deadlines if no server answers, however many wait",
    Effect.fn(function*(given) {
      const shop = Database.make(yield* clientOf(given, { deadlineMs: 300 }), "shop")
      yield* given.cluster.crash(given.leader)
      const failed = Effect.map(Effect.flip(signUp(shop, 1)), ({ _tag }) => assert.strictEqual(_tag, "NoLeader"))
      assert.isBelow(yield* timeOf(Effect.replicateEffect(failed, 10, together)), 700)
    }),
    single
  )

  shopTest(
    "has an unknown outcome after an interrupted commit",
    Effect.fn(function*({ cluster, items, shop }) {
      const tx = yield* shop.begin
      yield* Effect.andThen(tx.get("select 1"), tx.run(order, ["tea"]))
      for (const disk of cluster.disks.values()) disk.syncDelayMs = 100
      yield* Effect.timeoutOption(tx.commit, 50)
      assert.strictEqual((yield* Effect.flip(tx.commit))._tag, "OutcomeUnknown")
      assert.deepEqual(yield* Effect.delay(items, 500), ["tea"])
    }),
    single
  )

  shopTest(
    "gives up after ten conflicts",
    Effect.fn(function*({ items, shop }) {
      const error = yield* Effect.flip(
        shop.transaction((tx) =>
          Effect.all([
            tx.all("select * from orders"),
            elsewhere(shop.run(order, ["outside"])),
            tx.run(order, ["inside"])
          ])
        )
      )
      assert.include(error.message, "in each of 10 attempts")
      assert.deepEqual(yield* items, upTo(10).map(() => "outside"))
    }),
    { ...single, isSlow: true }
  )
})
