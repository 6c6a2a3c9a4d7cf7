/**
 * The write lock, as the clients of a cluster see it.
 *
 * @module-tag long/features
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import * as Database from "../../../../../src/features/sql/Database.ts"
import { lockHoldMs } from "../../../../../src/features/sql/model/Limits.ts"
import { deadlineOf, type Held } from "../../../../../src/features/sql/server/leader/WriteLock.ts"
import * as Txn from "../../../../../src/layers/kv/client/Txn.ts"
import * as RaftClient from "../../../../../src/services/RaftClient.ts"
import { elsewhere, order, type Shop, shopTest, timeOf } from "../../shopCluster.ts"

const single = { size: 1 }

it.each<[Partial<Held>, number]>([
  [{ holdMs: 1 }, 500],
  [{}, 1000],
  [{ holdMs: 60_000 }, 5000],
  [{ idleSinceMs: 599_900 }, 600_000],
  [{ idleSinceMs: Infinity }, Infinity],
  [{ holdMs: lockHoldMs, idleSinceMs: 599_900 }, 629_900],
  [{ connections: 1 }, 30_000],
  [{ holdMs: lockHoldMs, connections: 0 }, 1000]
])("a lock with %j ends at %d", (given, deadlineMs) => {
  const turn = { term: 1, serial: 1 }
  const lock: Held = { _tag: "Held", owner: turn, turn, holdMs: 1000, sinceMs: 0, idleSinceMs: 0, ...given }
  assert.strictEqual(deadlineOf(lock, 30_000), deadlineMs)
})

/** A replay of this insert has another result. */
const unrepeatable = `${order} returning id`

const save = Effect.fnUntraced(function*(shop: Database.Database, item: string, pauseMs: number) {
  const tx = yield* shop.begin
  yield* tx.get(unrepeatable, [item])
  yield* Effect.delay(tx.commit, pauseMs)
})

type Sent = Effect.Effect<Uint8Array, RaftClient.ProposeError>

/** Returns a client whose commands pass through `change`. */
const through = ({ cluster: { client } }: Shop, change: (send: Sent, lane: string, command: Uint8Array) => Sent) =>
  Database.make({
    ...client,
    lane: (name, isEager) => (command) =>
      change(Effect.suspend(() => client.lane?.(name, isEager)(command) ?? assert.fail()), name, command)
  }, "shop")

describe("begin", () => {
  shopTest(
    "keeps the lock before its first statement and during a long pause",
    Effect.fn(function*({ items, shop }) {
      const tx = yield* shop.begin
      const other = yield* Effect.forkChild(shop.run(order, ["other"]))
      yield* Effect.delay(tx.get(unrepeatable, ["owner"]), 2000)
      yield* Effect.delay(tx.commit, 6000)
      yield* Fiber.join(other)
      assert.deepEqual(yield* items, ["owner", "other"])
    }),
    single
  )

  shopTest(
    "keeps the lock after a refused statement",
    Effect.fn(function*({ items, shop }) {
      const tx = yield* shop.begin
      yield* tx.get(unrepeatable, ["owner"])
      const other = yield* Effect.forkChild(shop.run(order, ["other"]))
      assert.propertyVal(yield* Effect.flip(tx.run("select total_changes()")), "reason", "Refused")
      const { rollback } = yield* Effect.delay(tx.savepoint, 100)
      yield* Effect.all([tx.run(order, ["undone"]), rollback, tx.commit, Fiber.join(other)])
      assert.deepEqual(yield* items, ["owner", "other"])
    }),
    single
  )

  shopTest(
    "names the setting after the idle timeout",
    Effect.fn(function*({ items, shop }) {
      yield* Effect.forkChild(Effect.delay(shop.run(order, ["other"]), 100))
      assert.include((yield* Effect.flip(save(shop, "idle", 500))).message, "transactionIdleMs")
      assert.deepEqual(yield* items, ["other"])
    }),
    { ...single, databases: { shop: { transactionIdleMs: 300 } } }
  )

  shopTest(
    "frees the lock when its connection ends",
    Effect.fn(function*({ cluster: { client }, items, shop }) {
      const subscribe: typeof client.subscribe = (...given) =>
        Stream.interruptWhen(RaftClient.subscribe(client, ...given), Effect.sleep(1500))
      const tx = yield* elsewhere(Database.make({ ...client, subscribe }, "shop").begin)
      yield* tx.run(order, ["vanished"])
      assert.closeTo(yield* timeOf(shop.run(order, ["other"])), 1500, 100)
      assert.deepEqual(yield* items, ["other"])
    }),
    single
  )

  shopTest(
    "keeps the lock if the reply to a statement is lost",
    Effect.fn(function*(given) {
      let losses = 1
      const shop = through(
        given,
        (send, lane) => lane === "holder shop" && losses-- > 0 ? Effect.andThen(send, send) : send
      )
      assert.isBelow(yield* timeOf(save(shop, "once", 0)), 300)
      assert.deepEqual(yield* given.items, ["once"])
    }),
    single
  )
})

describe("a planned change of the leader", () => {
  for (const size of [1, 3]) {
    shopTest(
      `waits for the owner of the lock, and for no later one, with ${size} servers`,
      Effect.fn(function*({ cluster, items, leader, shop }) {
        const all = yield* Effect.forEach(["a", "b"], (item) => Effect.forkChild(save(shop, item, 1000)))
        assert.closeTo(yield* Effect.delay(timeOf(cluster.node(leader).handOver), 200), 900, 200)
        assert.deepEqual(yield* items, ["a"])
        yield* Fiber.joinAll(all)
        assert.deepEqual(yield* items, ["a", "b"])
      }),
      { size }
    )
  }

  shopTest(
    "waits at most three seconds, and the transaction goes on at the next leader",
    Effect.fn(function*({ cluster, items, leader, shop }) {
      const saved = yield* Effect.forkChild(save(shop, "slow", 4000))
      assert.closeTo(yield* Effect.delay(timeOf(cluster.node(leader).transferLeadership()), 200), 3000, 200)
      yield* Fiber.join(saved)
      assert.deepEqual(yield* items, ["slow"])
    })
  )
})

shopTest(
  "a function without the lock writes before the previous commit ends",
  Effect.fn(function*({ cluster, shop }) {
    for (const disk of cluster.disks.values()) disk.syncDelayMs = 100
    yield* Effect.forkChild(shop.run(order, ["previous"]))
    assert.isBelow(yield* Effect.delay(shop.transaction((tx) => timeOf(tx.run(order, ["next"]))), 10), 50)
  }),
  single
)

shopTest(
  "a function's condition sees the keys that were committed with the rows it has seen",
  Effect.fn(function*({ cluster, items, shop }) {
    for (const disk of cluster.disks.values()) disk.syncDelayMs = 100
    yield* Effect.forkChild(
      shop.transaction((tx) => Effect.all([tx.run(order, ["new"]), tx.store(Txn.put("paid", ""))]))
    )
    yield* Effect.sleep(30)
    yield* shop.transaction(Effect.fnUntraced(function*(tx) {
      assert.propertyVal(yield* tx.run("update orders set item = 'sent'"), "changes", 1)
      yield* tx.require(Txn.exists("paid"))
    }))
    assert.deepEqual(yield* items, ["sent"])
  }),
  single
)

shopTest(
  "a function with random results reports its false condition",
  Effect.fn(function*({ shop }) {
    const refused = (sql: string) =>
      Effect.flip(shop.transaction((tx) => Effect.andThen(tx.get(sql), tx.require(Txn.exists("missing")))))
    assert.strictEqual((yield* refused("select random()")).message, (yield* refused("select 1")).message)
  }),
  single
)

describe("a function that holds the lock", () => {
  const count = (tx: Database.Transaction) => Effect.map(tx.all("select id from orders"), ({ length }) => length)

  for (const end of ["returns", "fails", "rolls back", "fails a condition"]) {
    shopTest(
      `runs again if it ${end} after reading rows that the log loses`,
      Effect.fn(function*({ cluster, leader, shop }) {
        const seen: Array<number> = []
        const lostWrite = Database.make(
          { ...cluster.client, lane: () => cluster.node(leader).propose as never },
          "shop"
        )
        // This opens the sessions, which needs a quorum.
        yield* save(shop, "first", 0)
        const result = yield* Effect.result(shop.attempts(Effect.fnUntraced(function*(tx) {
          if (seen.length === 1) {
            yield* cluster.isolate(leader)
            yield* Effect.forkDetach(Effect.ignore(elsewhere(lostWrite.run(order, ["lost"]))))
            yield* Effect.sleep(10)
          }
          const rows = yield* count(tx)
          if (seen.push(rows) === 1) {
            yield* Effect.andThen(elsewhere(shop.run(order, ["conflict"])), tx.run(order, ["stale"]))
          }
          if (end === "fails") return yield* Effect.fail(rows)
          if (end === "fails a condition" && rows === 3) yield* tx.require(Txn.exists("missing"))
          return yield* Effect.as(end === "rolls back" ? tx.rollback : tx.commit, rows)
        })))
        assert.deepEqual(seen, [1, 3, 2])
        assert.propertyVal(result, end === "fails" ? "failure" : "success", 2)
      })
    )
  }

  shopTest(
    "doesn't wait for the previous commit",
    Effect.fn(function*(given) {
      const compete = (shop: Database.Database) => {
        const next = shop.transaction((tx) => Effect.flatMap(count(tx), (rows) => tx.run(order, [rows])))
        return timeOf(Effect.replicateEffect(next, 16, { concurrency: "unbounded" }))
      }
      yield* save(given.shop, "first", 0)
      for (const disk of given.cluster.disks.values()) disk.syncDelayMs = 100
      assert.isBelow(yield* compete(given.shop), 700)
      assert.strictEqual(new Set(yield* given.items).size, 17)
    }),
    single
  )
})
