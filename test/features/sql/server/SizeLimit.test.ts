/**
 * @module-tag long/features
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { vi } from "vitest"
import * as StatusTable from "../../../../src/cli/cluster/StatusTable.ts"
import * as Database from "../../../../src/features/sql/Database.ts"
import { Wal } from "../../../../src/features/sql/pages/Wal.ts"
import * as Txn from "../../../../src/layers/kv/client/Txn.ts"
import * as Metrics from "../../../../src/server/metrics/Metrics.ts"
import { RaftNode } from "../../../../src/services/RaftNode.ts"
import { databasesIn, nextSnapshotBytes } from "../../../../src/services/status/MachineStatus.ts"
import { report } from "../../../../src/services/status/ServerStatus.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { surveyOf, up, view } from "../../../ui/overview/views.ts"

const run = TestCluster.whileTimePasses
const bytesMax = 256 << 10
const insert = "insert into files (content) values (?)"

const start = Effect.gen(function*() {
  const cluster = yield* TestCluster.make({ size: 1, seed: 1, databases: { shop: { bytesMax } } })
  const shop = Database.make(cluster.client, "shop")
  yield* run(shop.migrate("create table files (id integer primary key, content blob); create table old (x)"))
  const node = () => cluster.node("n1")
  const bytes = Effect.map(Effect.suspend(() => node().status), (status) => databasesIn(status)[0]?.bytes ?? NaN)
  const add = run(shop.run(insert, [new Uint8Array(20_000)]))
  /** Returns the first refusal. */
  const fill = Effect.flip(Effect.replicateEffect(add, 30))
  return { add, bytes, cluster, fill, node, shop }
})

const assertFull = (error: Error): void => {
  assert.include<object>(error, { _tag: "DatabaseError", reason: "Full", outcome: "not-applied" })
  assert.include(error.message, "the database shop has no room")
}

describe("the size limit of a database", () => {
  it.effect("refuses inserts, until rows are deleted", () =>
    Effect.gen(function*() {
      const { add, bytes, fill, shop } = yield* start
      assertFull(yield* fill)
      assert.closeTo(yield* bytes, bytesMax + 12_000, 12_000)
      assertFull(yield* Effect.flip(add))
      assertFull(yield* Effect.flip(run(shop.run("update files set content = zeroblob(20001)"))))
      yield* run(shop.run("delete from files where id < 5 and replace('insert', 'a', 'b') != '' -- update"))
      yield* add
    }))

  it.effect("lets transactions and migrations make room, and keeps the store out of a refused one", () =>
    Effect.gen(function*() {
      const { add, fill, shop } = yield* start
      yield* fill
      const both = shop.transaction((tx) => Effect.andThen(tx.store(Txn.put("k", "v")), tx.run(insert, ["x"])))
      assertFull(yield* Effect.flip(run(both)))
      yield* run(shop.transaction((tx) => tx.require(Txn.isMissing("k"))))
      yield* run(shop.migrate("drop table old; create table done (name); insert into done values ('drop')"))
      yield* run(shop.transaction((tx) => Effect.andThen(tx.get("select 1 from files"), tx.run("delete from files"))))
      yield* add
    }))

  it.effect("refuses one statement that would exceed it, also a short one that has fitted before", () =>
    Effect.gen(function*() {
      const { add, bytes, shop } = yield* start
      const large = run(shop.run("insert into files (content) values (zeroblob(150000))"))
      yield* large
      assertFull(yield* Effect.flip(large))
      assertFull(yield* Effect.flip(run(shop.run("insert into files (content) select content from files"))))
      yield* add
      assertFull(yield* Effect.flip(run(shop.run(insert, [new Uint8Array(150_000)]))))
      assert.isBelow(yield* bytes, bytesMax)
    }))

  it.effect("doesn't count the results that the server keeps, also after a restart", () =>
    Effect.gen(function*() {
      const { add, bytes, cluster, shop } = yield* start
      yield* add
      yield* Effect.replicateEffect(run(shop.all("update files set id = id returning content")), 20)
      const before = yield* bytes
      assert.isBelow(before, bytesMax / 2)
      yield* Effect.andThen(cluster.crash("n1"), cluster.restart("n1"))
      yield* run(shop.get("select 1"))
      assert.strictEqual(yield* bytes, before)
    }))
})

describe("a server with a database", () => {
  it.effect("shows it in titan status, and says what to do when it is full", () =>
    Effect.gen(function*() {
      const { bytes, fill, node, shop } = yield* start
      yield* fill
      const { revision } = yield* run(shop.run("delete from old"))
      const { limits = [], machines = [] } = report(yield* node().status, () => undefined)
      const text = StatusTable.text(surveyOf(view([up("n1", { limits, machines })])))
      assert.match(text, new RegExp(`^shop +n1 +2[\\d.]+ KiB +256 KiB +${revision}$`, "m"))
      assert.match(text, /^the database shop is full \(.* of 256 KiB\) on n1: .*delete rows.*--database-bytes-max/m)
      assert.strictEqual(nextSnapshotBytes(1000, machines), yield* bytes)
    }))

  it.effect("reports that it cannot write the file, until it can", () =>
    Effect.gen(function*() {
      const { node, shop } = yield* start
      const database = Effect.map(node().status, (status) => databasesIn(status)[0])
      const append = vi.spyOn(Wal.prototype, "append").mockImplementation(() => {
        throw new Error("no space left on device")
      })
      yield* Effect.addFinalizer(() => Effect.sync(() => append.mockRestore()))
      yield* run(shop.run(insert, ["x"]))
      assert.include((yield* database)?.writeProblem, "no space left")
      append.mockRestore()
      assert.deepEqual(yield* run(shop.all("select content from files")), [{ content: "x" }])
      assert.notProperty(yield* database, "writeProblem")
    }))

  it.effect("counts reads, writes, conflicts and failures", () =>
    Effect.gen(function*() {
      const { add, node, shop } = yield* start
      yield* Effect.replicateEffect(run(shop.get("select * from files where id = 1")), 3)
      const tx = yield* shop.begin
      yield* run(Effect.andThen(tx.all("select id from files"), tx.run("delete from old")))
      yield* add
      yield* Effect.flip(run(tx.commit))
      yield* Effect.flip(run(shop.run("insert into files (id) values (1)")))
      yield* Effect.flip(run(shop.get("select * from missing")))
      yield* Effect.flip(run(shop.run(insert, [new Uint8Array(bytesMax)])))
      const lines = (yield* Effect.provideService(Metrics.text(), RaftNode, node())).split("\n")
      assert.includeMembers(lines, [
        `titan_sql_reads_total{database="shop"} 3`,
        `titan_sql_writes_total{database="shop"} 2`,
        `titan_sql_conflicts_total{database="shop"} 1`,
        `titan_sql_write_stuck{database="shop"} 0`,
        `titan_limit_max{limit="sql.shop-bytes"} ${bytesMax}`,
        ...Object.entries({ Constraint: 1, Statement: 1, Full: 1, TimeLimit: 0 }).map(([reason, count]) =>
          `titan_sql_failures_total{database="shop",reason="${reason}"} ${count}`
        )
      ])
    }))
})
