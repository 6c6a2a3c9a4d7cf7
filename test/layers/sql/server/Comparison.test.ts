import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Logger from "effect/Logger"
import * as TestClock from "effect/testing/TestClock"
import { mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import { DatabaseSync } from "node:sqlite"
import { onTestFinished } from "vitest"
import * as Database from "../../../../src/layers/sql/Database.ts"
import { Hasher } from "../../../../src/layers/sql/engine/Hasher.ts"
import { judge } from "../../../../src/services/health/Judge.ts"
import * as TestCluster from "../../../../src/testing/TestCluster.ts"
import { surveyOf, up, view } from "../../../ui/overview/views.ts"

const passing = TestCluster.whileTimePasses

/** Few heartbeats let minutes pass quickly. */
const settings = { electionTimeoutMsMin: 20_000, electionTimeoutMsMax: 40_000, heartbeatIntervalMs: 5000 }

const start = Effect.gen(function*() {
  const cluster = yield* TestCluster.make({ size: 3, seed: 1, databases: { shop: {} }, settings })
  const wait = (ms: number) => Effect.replicateEffect(TestClock.adjust(1000), ms / 1000)
  while ((yield* cluster.leader) === undefined) yield* wait(1000)
  const shop = Database.make(cluster.client, "shop")
  yield* passing(shop.migrate("create table orders (item); create table other (a); insert into orders values ('tea')"))
  yield* wait(settings.heartbeatIntervalMs + 1000)
  const findings = Effect.map(
    cluster.statuses,
    (all) =>
      judge(surveyOf(view(all.map(({ id, machines = [] }) => up(id, { machines })))))
        .filter(({ name }) => name === "databaseDiffers")
  )
  const compared = Effect.map(cluster.statuses, (all) => all.map(({ machines }) => machines?.[0]?.comparison))
  const damage = (id: string, item: string): void => {
    using file = new DatabaseSync(cluster.databaseFile(id, "shop"))
    file.prepare("update orders set item = ?").run(item)
  }
  const leader = String(yield* cluster.leader)
  return { compared, damage, findings, followers: cluster.ids.filter((id) => id !== leader), leader, shop, wait }
})

describe("the comparison of a database", { tags: "slow" }, () => {
  it.effect("finds equal copies while writes go on, and runs again only after a change", () =>
    Effect.gen(function*() {
      const { compared, findings, shop, wait } = yield* start
      const write = shop.run("insert into other values (random())")
      yield* wait(45_000)
      while ((yield* compared).includes(undefined)) yield* Effect.andThen(passing(write), wait(1000))
      yield* Effect.andThen(passing(write), wait(620_000))
      const second = yield* compared
      assert.deepEqual(second, [second[0], second[0], second[0]])
      assert.deepEqual(second[0]?.differing, [])
      assert.isAbove(second[0]?.revision ?? 0, 0)
      assert.isEmpty(yield* findings)
      yield* wait(620_000)
      assert.deepEqual(yield* compared, second)
      yield* Effect.andThen(passing(write), wait(620_000))
      assert.notEqual((yield* compared)[0]?.revision, second[0]?.revision)
    }))

  it.effect.each(["follower", "leader"])("names a %s whose file was changed, and logs an error", (role) => {
    const lines: Array<string> = []
    return Effect.gen(function*() {
      const { damage, findings, followers, leader, wait } = yield* start
      const odd = role === "leader" ? leader : String(followers[0])
      damage(odd, "coffee")
      yield* wait(80_000)
      const [found] = yield* findings
      assert.deepEqual(found?.ids, [odd])
      assert.match(
        found?.text ?? "",
        /^the database shop differs between servers: n\d and the majority .* about orders$/
      )
      assert.include(found?.advice, `stop ${odd},`)
      assert.lengthOf(lines.filter((line) => line.includes("a database differs")), role === "leader" ? 2 : 1)
    }).pipe(Effect.provide(Logger.layer([Logger.make(({ message }) => void lines.push(String(message)))])))
  })

  it.effect("blames no server if no majority agrees", () =>
    Effect.gen(function*() {
      const { damage, findings, followers, wait } = yield* start
      for (const id of followers) damage(id, id)
      yield* wait(80_000)
      const [found] = yield* findings
      assert.lengthOf(found?.ids ?? [], 3)
      assert.include(found?.advice, "no majority agrees")
    }).pipe(Effect.provide(Logger.layer([]))))
})

describe("the hash of a database", () => {
  const schema = `
    create table t (a); create table w (k collate nocase, v, primary key (k desc)) without rowid;
    create index by_v on w (v); create view v as select 1; create virtual table f using fts5(a);
    insert into t values (1); insert into w values ('a', 2), ('B', 1); insert into f values ('tea')`

  /** Returns the tables whose hashes `sql` changes. */
  const changedBy = (sql: string): Array<string> => {
    const directory = mkdtempSync(join(tmpdir(), "titan-hash-"))
    onTestFinished(() => rmSync(directory, { recursive: true }))
    const path = join(directory, "shop.db")
    using file = new DatabaseSync(path)
    file.exec(`pragma journal_mode = wal; pragma synchronous = off; ${schema}`)
    const [before, after] = [sql, ""].map((meanwhile) => {
      const hasher = new Hasher({ path })
      hasher.begin()
      file.exec(meanwhile)
      const hashes = hasher.hash()
      hasher.close()
      return hashes
    })
    return (after ?? []).filter(({ hash }, i) => hash !== before?.[i]?.hash).map(({ table }) => table)
  }

  it.each([
    ["update t set a = 1.0", ["t"]],
    ["update t set a = '1'", ["t"]],
    ["update t set rowid = 2", ["t"]],
    ["delete from w where v = 1", ["w"]],
    ["drop index by_v", ["w"]],
    ["drop view v; create view v as select 2", ["v"]],
    ["update f set a = 'coffee'", ["f_content"]],
    ["analyze; insert into f (f) values ('rebuild'); create table _titan_own (a); vacuum", []]
  ])(
    "describes the state before %s, which changes the hashes of %j",
    (sql, tables) => assert.deepEqual(changedBy(sql), tables)
  )
})
