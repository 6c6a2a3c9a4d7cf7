/**
 * @module-tag long/features
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Stream from "effect/Stream"
import type { Client } from "../../../../src/features/sql/client/Access.ts"
import * as Database from "../../../../src/features/sql/Database.ts"
import { failed, replies } from "../../../../src/features/sql/model/Messages.ts"
import { Overloaded, SubscriptionFailed } from "../../../../src/services/errors/RaftErrors.ts"
import { DeadlineExceeded } from "../../../../src/services/RaftClient.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import * as SqlServer from "../../../server/api/routes/sqlServer.ts"

const passing = TestCluster.whileTimePasses

const start = Effect.fnUntraced(function*(options: Partial<TestCluster.Options> = {}) {
  const cluster = yield* TestCluster.make({ size: 3, seed: 1, databases: { shop: {} }, ...options })
  const shop = Database.make(cluster.client, "shop")
  yield* passing(shop.migrate("create table orders (id integer primary key, item); create table other (a)"))
  const order = (item: string) => passing(shop.run("insert into orders (item) values (?)", [item]))
  return { cluster, order, shop }
})

const first = <A, E>(changes: Stream.Stream<A, E>, count: number) => Stream.runCollect(Stream.take(changes, count))

const errorOf = <A, E>(changes: Stream.Stream<A, E>) => passing(Effect.flip(Stream.runDrain(changes)))

const ids = (changes: ReadonlyArray<Database.Change>) => changes.map(({ after }) => after?.["id"])

const upTo = (count: number): Array<number> => Array.from({ length: count }, (_, i) => i + 1)

describe("a watch of a table", () => {
  it.effect("waits for a cluster that starts later, and for the migration that creates the table", () =>
    Effect.gen(function*() {
      const { cluster, order } = yield* start()
      const { revision } = yield* order("tea")
      const early: Array<ReturnType<Client["read"]>> = [
        Effect.fail(new DeadlineExceeded({ deadlineMs: 5000, attempts: [] })),
        Effect.fail(new Overloaded()),
        Effect.succeed(replies.encode({ _tag: "Done", revision: 0, results: [] })),
        Effect.succeed(failed("Migration", "not applied yet")),
        Effect.succeed(failed("Migration", "not applied yet"))
      ]
      const read: Client["read"] = (...given) => early.shift() ?? cluster.client.read(...given)
      const changes = Database.make({ ...cluster.client, read }, "shop").watch("orders", { from: revision })
      assert.deepEqual(ids(yield* passing(first(changes, 1))), [1])
    }))

  it.effect("delivers the writes after its start, with whole rows", () =>
    Effect.gen(function*() {
      const { order, shop } = yield* start()
      yield* order("early")
      const changes = yield* passing(shop.startWatch("ORDERS"))
      const { revision } = yield* order("tea")
      const [last] = yield* passing(shop.batch([
        { sql: "insert into other values (1)" },
        { sql: "update orders set item = x'07' where id = 2" },
        { sql: "delete from orders where id = 1" }
      ]))
      const got = yield* passing(first(changes, 3))
      assert.deepEqual(got.map(({ after, before, revision, type }) => [type, revision, before, after]), [
        ["insert", revision, undefined, { id: 2, item: "tea" }],
        ["update", last?.revision, { id: 2, item: "tea" }, { id: 2, item: Uint8Array.of(7) }],
        ["delete", last?.revision, { id: 1, item: "early" }, undefined]
      ])
      yield* order("late")
      const after = (i: number) => passing(first(shop.watch("orders", { after: got[i]?.position }), 1))
      assert.deepEqual(yield* after(0), [got[1]])
      assert.deepEqual(yield* after(1), [got[1]], "repeats a revision that was left in the middle")
      assert.deepEqual(ids(yield* after(2)), [3])
    }))

  it.effect("holds back a write until an earlier watch has started", () =>
    Effect.gen(function*() {
      const { cluster } = yield* start()
      let delayMs = 0
      const read: Client["read"] = (query) => Effect.delay(cluster.client.read(query), [delayMs, delayMs = 0][0] ?? 0)
      const shop = Database.make({ ...cluster.client, read }, "shop")
      const order = shop.run("insert into orders (item) values ('tea')")
      yield* passing(order)
      delayMs = 5000
      const [changes] = yield* passing(Effect.all([shop.startWatch("orders"), order], { concurrency: 2 }))
      yield* passing(order)
      assert.deepEqual(ids(yield* passing(first(changes, 1))), [2])
    }))

  it.effect("continues a read, and wakes for its own table only after others were written", () =>
    Effect.gen(function*() {
      const { order, shop } = yield* start()
      yield* order("tea")
      const from = (yield* passing(shop.execute("select * from orders"))).revision + 1
      const watching = yield* Effect.forkChild(Effect.all([
        first(shop.watch("orders", { from: from + 1000 }), 1).pipe(Effect.forkDetach, Effect.tap(Effect.sleep(100))),
        first(shop.watch("orders", { from }), 2)
      ]))
      const other = yield* Effect.forkChild(first(shop.watch("other", { from }), 3))
      for (let i = 0; i < 3; i++) {
        yield* passing(shop.run("insert into other values (zeroblob(600000))"))
        if (i > 0) yield* order("more")
      }
      const [future, got] = yield* passing(Fiber.join(watching))
      assert.deepEqual(ids(got), [2, 3])
      assert.lengthOf(yield* passing(Fiber.join(other)), 3)
      assert.isUndefined(future.pollUnsafe())
      yield* Fiber.interrupt(future)
    }))

  it.effect("has each change once while servers crash, restart and get snapshots", () =>
    Effect.gen(function*() {
      const { cluster, order, shop } = yield* start({
        settings: { snapshotEntries: 4, logTailEntriesMax: 1, snapshotGrowthPercent: 0 }
      })
      const watches = yield* Effect.forEach(
        [true, false, false],
        (atLeader) =>
          Effect.flatMap(passing(shop.startWatch("orders", { atLeader })), (it) => Effect.forkChild(first(it, 40)))
      )
      for (const id of cluster.ids) {
        yield* cluster.crash(id)
        for (let i = 0; i < 12; i++) {
          yield* order(id)
        }
        yield* cluster.restart(id)
      }
      yield* Effect.forEach(cluster.ids, (id) => cluster.crash(id))
      yield* Effect.forEach(cluster.ids, cluster.restart)
      for (let i = 0; i < 4; i++) yield* order("last")
      for (const watch of watches) assert.deepEqual(ids(yield* passing(Fiber.join(watch))), upTo(40))
      assert.deepEqual(ids(yield* passing(first(shop.watch("orders", { from: 1 }), 40))), upTo(40))
    }))

  it.effect("has each change once if the connection ends within a large revision", () =>
    Effect.gen(function*() {
      const { cluster, order, shop } = yield* start({ size: 1 })
      yield* order("tea")
      const many = "select zeroblob(50000) from json_each(?)"
      yield* passing(shop.run(`insert into orders (item) ${many}`, [JSON.stringify(upTo(20))]))
      let connections = 0
      const subscribe: Client["subscribe"] = (request) => {
        const messages = cluster.client.subscribe?.(request) ?? Stream.empty
        const lost = Stream.fail(new SubscriptionFailed({ reason: "Interrupted", message: "lost" }))
        return ++connections > 2 ? messages : Stream.concat(Stream.take(messages, 3), lost)
      }
      const changes = Database.make({ ...cluster.client, subscribe }, "shop").watch("orders", { from: 1 })
      yield* order("last")
      assert.deepEqual(ids(yield* passing(first(changes, 22))), upTo(22))
      assert.equal(connections, 3)
    }))

  it.effect("fails with Compacted instead of leaving out changes", () =>
    Effect.gen(function*() {
      const { order, shop } = yield* start({ size: 1 })
      const old = yield* order("old")
      const kept = yield* order("kept")
      const foreign = shop.watch("orders", { after: `${old.revision}@another-cluster` })
      assert.equal((yield* errorOf(foreign))._tag, "Compacted")

      yield* passing(shop.migrate("drop table orders; create table orders (id)"))
      const got: Array<Database.Change> = []
      const changes = Stream.tap(shop.watch("orders", { from: kept.revision }), (one) => Effect.succeed(got.push(one)))
      assert.equal((yield* errorOf(changes))._tag, "Compacted")
      assert.deepEqual(ids(got), [2])
    }))

  it.effect("refuses what it cannot watch", () =>
    Effect.gen(function*() {
      const { cluster, shop } = yield* start({ size: 1 })
      yield* passing(shop.migrate("create view recent as select 1; create virtual table texts using fts5(a)"))
      const refusals: ReadonlyArray<readonly [Stream.Stream<unknown, Database.WatchError>, string]> = [
        [shop.watch("order"), "cannot watch order: no such table"],
        [shop.watch("recent"), "Watch an ordinary table"],
        [shop.watch("texts"), "Watch an ordinary table"],
        [shop.watch("_titan_history"), "cannot watch"],
        [shop.watch(7 as never), "the name of a table"],
        [shop.watch("orders", { revision: 1 } as never), "revision"],
        [shop.watch("orders", { from: -1 }), "from"],
        [shop.watch("orders", { after: "x" }), "after must be the position"],
        [Database.make(cluster.client, "nope").watch("orders"), "has no database"]
      ]
      for (const [changes, message] of refusals) assert.include((yield* errorOf(changes)).message, message)
    }))
})

describe("a watch with promises", () => {
  it.live(
    "delivers the writes after its call, until its signal aborts",
    () =>
      Effect.flatMap(SqlServer.start(), ({ titan }) =>
        Effect.promise(async () => {
          const shop = titan.database("shop")
          await shop.migrate("create table orders (item); insert into orders values ('early')")
          const controller = new AbortController()
          const changes = shop.watch("orders", { signal: controller.signal })
          await shop.run("insert into orders values ('tea')")
          assert.deepInclude((await changes.next()).value, { type: "insert", after: { item: "tea" } })
          const next = changes.next()
          controller.abort("enough")
          assert.equal(await next.catch((reason: unknown) => reason), "enough")
        })),
    { tags: "slow" }
  )
})
