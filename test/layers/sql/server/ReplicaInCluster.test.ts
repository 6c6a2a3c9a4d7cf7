/** Tests nodes that start with a file which is ahead of their snapshot. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as TestClock from "effect/testing/TestClock"
import { statSync } from "node:fs"
import { StatementSync } from "node:sqlite"
import { vi } from "vitest"
import type { Settings } from "../../../../src/domain/Settings.ts"
import * as Database from "../../../../src/layers/sql/Database.ts"
import { bound } from "../../../../src/services/BoundService.ts"
import { Storage, StorageError } from "../../../../src/services/Storage.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"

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
  const cluster = yield* TestCluster.make({ size, seed: 1, databases: { shop: {} }, settings, storage })
  const shop = Database.make(cluster.client, "shop")
  yield* whileTimePasses(shop.migrate("create table t (n)"))
  const insert = (count: number) =>
    whileTimePasses(Effect.forEach(Array.from({ length: count }), () => shop.run("insert into t values (1)")))
  const leader = (yield* cluster.leader) ?? assert.fail()
  return { cluster, shop, full, insert, leader, followers: cluster.ids.filter((id) => id !== leader) }
})

describe("a node with a database", () => {
  it.effect("stops if a sync fails while it only rehearses a statement", () =>
    Effect.gen(function*() {
      const { cluster, shop } = yield* start(1)
      const { halted } = cluster.node("n1")
      const spy = vi.spyOn(StatementSync.prototype, "run").mockImplementationOnce(() => {
        throw Object.assign(new Error("disk I/O error"), { errcode: 1034 })
      })
      yield* Effect.addFinalizer(() => Effect.sync(() => spy.mockRestore()))
      yield* Effect.forkChild(Effect.ignore(shop.run("update t set n = 2")))
      assert.include((yield* whileTimePasses(Effect.flip(halted))).message, "shop.db: a sync has failed")
      yield* cluster.takeViolation
    }))

  it.effect("takes no snapshot while its file is ahead, and takes one afterwards", () =>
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

  it.effect("takes entries into a full log if it needs them to catch up with its file", () =>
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

  it.effect("copies its write-ahead log into the file again after a snapshot has failed", () =>
    Effect.gen(function*() {
      const { cluster, full, shop } = yield* start(1)
      full.add("n1")
      const size = () => statSync(cluster.databaseFile("n1", "shop")).size
      yield* whileTimePasses(Effect.flip(cluster.node("n1").takeSnapshot))
      yield* whileTimePasses(shop.run(`insert into t values ${Array(17).fill("(zeroblob(1e6))").join()}`))
      assert.isAbove(size(), 17e6)
    }), { tags: "slow" })
})
