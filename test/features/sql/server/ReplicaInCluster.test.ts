/**
 * Tests nodes whose file is ahead of their snapshot, or damaged.
 *
 * @module-tag long/features
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as References from "effect/References"
import * as Stream from "effect/Stream"
import * as TestClock from "effect/testing/TestClock"
import { copyFileSync, mkdirSync, rmSync, statSync } from "node:fs"
import { DatabaseSync } from "node:sqlite"
import type { Settings } from "../../../../src/domain/Settings.ts"
import * as Database from "../../../../src/features/sql/Database.ts"
import { bound } from "../../../../src/services/composition/BoundService.ts"
import { Storage, StorageError } from "../../../../src/services/Storage.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { contentOfFile } from "../engine/plain.ts"
import { spoil } from "./rig.ts"

const { whileTimePasses } = TestCluster

const start = Effect.fnUntraced(function*(size: number, settings: Partial<Settings> = {}) {
  /** The nodes without room for a snapshot. */
  const full = new Set<string>()
  const storage: TestCluster.Options["storage"] = (id, memory) => {
    const failed = Effect.fail(new StorageError({ reason: "DiskFull", path: id, message: "no room" }))
    const failing = Storage.useSync((inner): Storage["Service"] => ({
      ...bound(inner),
      saveSnapshot: (of, content) => full.has(id) ? failed : inner.saveSnapshot(of, content)
    }))
    return Layer.provide(Layer.effect(Storage, failing), memory)
  }
  const cluster = yield* TestCluster.make({
    size,
    seed: 1,
    databases: { shop: {}, bank: { recordsChanges: false } },
    settings,
    storage
  })
  const shop = Database.make(cluster.client, "shop")
  yield* whileTimePasses(shop.migrate("create table t (n)"))
  const insert = (count: number) =>
    whileTimePasses(Effect.forEach(Array.from({ length: count }), () => shop.run("insert into t values (1)")))
  const leader = (yield* cluster.leader) ?? assert.fail()
  return { cluster, shop, full, insert, leader, followers: cluster.ids.filter((id) => id !== leader) }
})

describe("a node with a database", () => {
  it.effect("takes no snapshot until it has applied all entries that its file contains", () =>
    Effect.gen(function*() {
      const { cluster, followers: [follower = ""], insert, leader } = yield* start(3)
      const { lastApplied } = yield* cluster.node(leader).status
      yield* whileTimePasses(cluster.node(leader).takeSnapshot)
      const [last = assert.fail()] = (yield* insert(5)).toReversed()
      yield* TestClock.adjust(200)
      yield* cluster.crash(follower)
      yield* insert(1)
      yield* Effect.forEach(cluster.ids, (id) => cluster.crash(id))
      // With the longer log, the leader wins. It knows only that its snapshot is committed.
      yield* Effect.forEach([leader, follower], cluster.restart)
      Object.assign(cluster.disks.get(follower) ?? {}, { syncDelayMs: 50 })
      const node = cluster.node(follower)
      while ((yield* node.status).lastApplied === 0) yield* TestClock.adjust(5)
      assert.strictEqual((yield* node.status).lastApplied, lastApplied)
      assert.strictEqual((yield* whileTimePasses(node.takeSnapshot)).last.index, 0)
      yield* TestClock.adjust(1000)
      assert.isAtLeast((yield* whileTimePasses(node.takeSnapshot)).last.index, last.revision)
    }))

  it.effect("accepts entries despite a full log while its file is ahead of the commit index", () =>
    Effect.gen(function*() {
      const settings = { logEntriesMax: 20, snapshotEntries: 10, appendEntriesMax: 1, inflightMessagesMax: 1 }
      const { cluster, followers: [follower = "", other = ""], full, insert, leader, shop } = yield* start(3, {
        ...settings,
        logTailEntriesMax: 0
      })
      const status = (id: string) => cluster.node(id).status
      yield* cluster.crash(other)
      full.add(follower)
      while ((yield* status(leader)).snapshot.last.index === 0) yield* insert(1)
      full.add(leader)
      while ((yield* status(follower)).lastLogIndex < 20) yield* insert(1)
      yield* Effect.forkChild(Effect.ignore(shop.run("insert into t values (2)")))
      yield* TestClock.adjust(100)
      for (const id of [leader, follower]) yield* cluster.crash(id)
      full.clear()
      // The leader knows only that its snapshot is committed, which is before the follower's file.
      yield* Effect.forEach([leader, follower], cluster.restart)
      assert.lengthOf(yield* whileTimePasses(shop.all("select n from t where n = 2")), 1)
    }))

  it.effect("resumes checkpoints after a failed snapshot", () =>
    Effect.gen(function*() {
      const { cluster, full, shop } = yield* start(1)
      full.add("n1")
      const size = () => statSync(cluster.databaseFile("n1", "shop")).size
      yield* whileTimePasses(Effect.flip(cluster.node("n1").takeSnapshot))
      yield* whileTimePasses(shop.run(`insert into t values ${Array(9).fill("(zeroblob(1e6))").join()}`))
      assert.isAbove(size(), 9e6)
    }), { tags: "slow" })
})

const silently = Effect.provideService(References.MinimumLogLevel, "None")

describe("a damaged file", () => {
  /** Returns a cluster whose nodes have their rows in their main files, and not in memory. */
  const settled = Effect.fnUntraced(function*(size: number) {
    const started = yield* start(size)
    const { cluster, insert } = started
    yield* Effect.andThen(insert(2), TestClock.adjust(200))
    for (const id of cluster.ids) {
      yield* cluster.crash(id)
      using database = new DatabaseSync(cluster.databaseFile(id, "shop"))
      database.exec("pragma wal_checkpoint(truncate)")
    }
    yield* Effect.forEach(cluster.ids, cluster.restart)
    yield* whileTimePasses(started.shop.all("select 1"))
    const leader = (yield* cluster.leader) ?? assert.fail()
    return { ...started, leader, path: cluster.databaseFile(leader, "shop") }
  })

  it.effect("is rebuilt when a read finds the damage, even without other servers", () =>
    Effect.gen(function*() {
      const { path, shop } = yield* settled(1)
      spoil(path, 2, 0)
      assert.deepEqual(yield* whileTimePasses(shop.all("select n from t")), [{ n: 1 }, { n: 1 }])
    }).pipe(silently))

  it.effect.each(
    [
      [1, "the head of a page", 0],
      [1, "a row", undefined],
      [3, "the head of a page", 0],
      [3, "a row", undefined]
    ] as const
  )("on the leader spoils no write (servers: $0, damage in $1)", ([size, , at]) =>
    Effect.gen(function*() {
      const { cluster, insert, path, shop } = yield* settled(size)
      spoil(path, 2, at)
      yield* Effect.andThen(insert(1), TestClock.adjust(1000))
      assert.deepEqual(yield* whileTimePasses(shop.all("select n from t")), [{ n: 1 }, { n: 1 }, { n: 1 }])
      for (const id of cluster.ids) {
        assert.deepEqual(contentOfFile(cluster.databaseFile(id, "shop")), contentOfFile(path))
      }
    }).pipe(silently))

  it.effect("makes the leader hand over if the rebuild fails", () =>
    Effect.gen(function*() {
      const { cluster, insert, leader, path } = yield* settled(3)
      mkdirSync(`${path}.new`)
      spoil(path, 2, 0)
      yield* insert(1)
      assert.notStrictEqual(yield* cluster.leader, leader)
      rmSync(`${path}.new`, { recursive: true })
      yield* TestClock.adjust(2000)
      assert.deepEqual(contentOfFile(path), contentOfFile(cluster.databaseFile((yield* cluster.leader) ?? "", "shop")))
    }).pipe(silently))

  it.effect("is rebuilt if it belongs to another database of the same cluster", () =>
    Effect.gen(function*() {
      const { cluster, insert, shop } = yield* start(1)
      yield* insert(1)
      yield* whileTimePasses(Database.make(cluster.client, "bank").migrate("create table t (n)"))
      yield* cluster.crash("n1")
      for (const end of ["", "-wal"]) {
        copyFileSync(cluster.databaseFile("n1", "bank") + end, cluster.databaseFile("n1", "shop") + end)
      }
      yield* cluster.restart("n1")
      assert.deepEqual(yield* whileTimePasses(shop.all("select n from t")), [{ n: 1 }])
    }).pipe(silently))
})

describe("a watch", () => {
  it.effect("gets the changes in the snapshot and in the log after a restart", () =>
    Effect.gen(function*() {
      const { cluster, insert, shop } = yield* start(1)
      const before = yield* insert(2)
      yield* whileTimePasses(cluster.node("n1").takeSnapshot)
      const revisions = [...before, ...yield* insert(2)].map(({ revision }) => revision)
      yield* Effect.andThen(cluster.crash("n1"), cluster.restart("n1"))
      const changes = yield* whileTimePasses(Stream.runCollect(Stream.take(shop.watch("t", { from: revisions[0] }), 4)))
      assert.deepEqual(changes.map(({ revision }) => revision), revisions)
    }))

  it.effect("fails for a database that records no changes", () =>
    Effect.gen(function*() {
      const bank = Database.make((yield* start(1)).cluster.client, "bank")
      yield* whileTimePasses(bank.migrate("create table t (n); insert into t values (1)"))
      const { message } = yield* whileTimePasses(Effect.flip(Stream.runHead(bank.watch("t"))))
      assert.include(message, "set recordsChanges to true")
    }))
})
