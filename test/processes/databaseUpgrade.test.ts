/**
 * Upgrades servers whose log has statements to this version, whose log has pages.
 *
 * @module-tag long/upgrades
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { renameSync, writeFileSync } from "node:fs"
import { join } from "node:path"
import * as Titan from "../cli/titan.ts"
import { describeWith } from "../tools/describeWith.ts"
import { MixedClients } from "./mixedClients.ts"
import * as MixedShop from "./mixedShop.ts"
import { build, current, programOf, type Version, withStatements } from "./releases.ts"
import * as VersionedCluster from "./VersionedCluster.ts"
import { temporaryDirectory } from "./withCluster.ts"

const timeout = 300_000

const all = [0, 1, 2]

/** The size of the database whose conversion is interrupted. */
const largeMegabytes = Number(process.env["MEGABYTES"] ?? 20)

const start = Effect.fnUntraced(function*(megabytes = 0) {
  yield* build(withStatements)
  const migrations = yield* temporaryDirectory
  writeFileSync(join(migrations, "1.sql"), "create table stock (item)")
  const cluster = yield* VersionedCluster.make(
    [withStatements, withStatements, withStatements],
    ["--database", `shop=${migrations}`]
  )
  yield* VersionedCluster.reachLevel(cluster.urls, withStatements.level)
  const shop = yield* MixedShop.make(cluster.urls)
  const revision = yield* shop.create(megabytes)
  yield* shop.order(shop.old)
  return {
    cluster,
    shop,
    migrations,
    from: revision + 1,
    check: shop.check(all.map(cluster.directoryOf)),
    reachPages: VersionedCluster.reachLevel(cluster.urls, current.level),
    endpoints: cluster.urls.flatMap((url) => ["--endpoint", url])
  }
})

/** Returns the answers to a write over HTTP and with `titan sql` of this version. */
const tryWrites = Effect.fnUntraced(function*(url: string, versions: ReadonlyArray<Version>) {
  const sql = "update notes set text = text"
  const request = { method: "POST", headers: { "content-type": "application/json" }, body: JSON.stringify({ sql }) }
  const response = yield* Effect.promise(() => fetch(`${url}/v1/sql/shop`, request))
  const commands = yield* Effect.forEach(
    versions,
    (version) => Titan.run(["sql", "shop", sql, "--endpoint", url], { program: programOf(version) })
  )
  return [`${response.status} ${yield* Effect.promise(() => response.text())}`, ...commands.map(({ stderr }) => stderr)]
})

describeWith(["the git history", "Node 24"], "a database of the release of level 3", () => {
  it.live(
    "keeps its rows, jobs and watches through a rolling upgrade, which can be undone",
    () =>
      Effect.gen(function*() {
        const { check, cluster, from, reachPages, shop } = yield* start()
        const [atFirst = "", , atThird = ""] = cluster.urls
        const watches = [shop.watch(shop.old, from), shop.watch(shop.current, from)]
        const first = yield* shop.nextOrder({ from })
        const others = yield* Effect.acquireRelease(
          Effect.promise(() => MixedClients.start(withStatements, cluster.urls, "others")),
          (clients) => Effect.promise(() => clients.close())
        )
        const startBehind = (i: number, version: Version) =>
          Effect.flatMap(cluster.start(i, version), ({ printed }) => printed(/received a snapshot/))
        yield* shop.during(Effect.gen(function*() {
          yield* Effect.all([
            cluster.stop(0),
            shop.order(shop.old),
            cluster.takeSnapshots(1, 2),
            startBehind(0, current)
          ])
          yield* Effect.all([cluster.lead(2), cluster.restart(1, current, "SIGKILL"), cluster.lead(2)])
          const [overHttp, ofOld, ofCurrent] = yield* tryWrites(atThird, [withStatements, current])
          assert.match(`${overHttp} ${ofOld}`, /^200 .*\} $/)
          assert.match(ofCurrent ?? "", /not applied.*upgrade n3\b/)

          // The client rehearses only the statement that it has not run before.
          const runOld = (sql: string) => Effect.promise(() => shop.old.database("shop").run(sql).catch(Object))
          yield* runOld("insert into stock values (1)")
          yield* cluster.lead(0)
          for (const sql of ["insert into stock values (1)", "insert into stock values (2)"]) {
            assert.include(yield* runOld(sql), { reason: "Migration", outcome: "not-applied" })
          }

          yield* Effect.all([cluster.lead(0), cluster.stop(2), Effect.promise(() => others.progress())])
          yield* Effect.all([cluster.takeSnapshots(0, 1), startBehind(2, withStatements)])
          for (const answer of yield* tryWrites(atFirst, [withStatements, current])) {
            assert.match(answer, /not applied.*upgrade n3\b/)
          }

          yield* Effect.all([cluster.restart(1, withStatements), cluster.lead(1), shop.order(shop.old)])
          yield* Effect.all([cluster.restart(1, current), cluster.restart(2, current), reachPages])
          yield* Effect.all([shop.order(shop.old), shop.order(shop.current)])
          yield* cluster.restart(yield* cluster.leader, current, "SIGKILL")
        }))
        yield* Effect.promise(() => others.verify())
        yield* check
        yield* Effect.all([...watches, shop.watch(shop.old, from), shop.watch(shop.current, from)])
        yield* Effect.all([cluster.takeSnapshots(...all), ...all.map((i) => cluster.restart(i, current, "SIGKILL"))])
        yield* Effect.all([check, shop.watch(shop.old, from)])
        const rows = yield* Effect.promise(() => shop.old.database("shop").all("select * from orders limit 2"))
        assert.deepStrictEqual([first.after, (yield* shop.nextOrder({ after: first.position })).after], rows)
      }).pipe(Effect.scoped),
    timeout
  )

  it.live("is converted although servers are killed in the middle and at the end", () =>
    Effect.gen(function*() {
      const { check, cluster, from, migrations, shop } = yield* start(largeMegabytes)
      yield* Effect.forEach(all, (i) => cluster.stop(i))
      writeFileSync(join(migrations, "2.sql"), "insert into stock values ('tea')")
      const commitIndex = Effect.map(
        VersionedCluster.leading(cluster.urls),
        ({ commitIndex, level }) => level === current.level ? commitIndex : 0
      )
      /** Waits until the leader has sent another megabyte, in four parts. */
      const progress = Effect.gen(function*() {
        const before = yield* VersionedCluster.eventually(commitIndex, (index) => index > 0)
        yield* VersionedCluster.eventually(commitIndex, (index) => index > before + 4)
      })
      const kill = (offset: number) =>
        Effect.flatMap(cluster.leader, (leader) => cluster.restart((leader + offset) % 3, current, "SIGKILL"))
      yield* Effect.forEach(all, (i) => cluster.start(i, current), { concurrency: 3 })
      yield* shop.during(Effect.all([progress, kill(0), progress, kill(1), shop.order(shop.current), kill(0), kill(1)]))
      yield* Effect.all([check, shop.watch(shop.current, from)])
      const stock = Effect.promise(() => shop.current.database("shop").all("select * from stock"))
      assert.lengthOf(yield* VersionedCluster.eventually(stock, ({ length }) => length > 0), 1)
    }).pipe(Effect.scoped), timeout)

  it.live("comes back from its backup, from a later backup, and by a recovery", () =>
    Effect.gen(function*() {
      const { check, cluster, endpoints, reachPages, shop } = yield* start()
      const folder = yield* temporaryDirectory
      // The second restore and the recovery are ahead of the clock, so they need an archive.
      const archive = ["--archive", join(folder, "archive")]
      const restore = Effect.fnUntraced(function*(name: string, version: Version) {
        const backup = join(folder, name)
        const saved = yield* Titan.run(["snapshot", "save", backup, ...endpoints], { program: programOf(version) })
        assert.strictEqual(saved.code, 0, saved.stderr)
        yield* Effect.forEach(all, (i) => cluster.stop(i, "SIGKILL"))
        const time = ["--restored-at", new Date().toISOString()]
        for (const i of all) {
          const directory = cluster.directoryOf(i)
          renameSync(directory, `${backup}-${i}`)
          const own = ["--id", `n${i + 1}`, "--data-dir", directory, ...cluster.peers]
          yield* VersionedCluster.titan("snapshot", "restore", backup, ...time, ...own)
        }
        yield* Effect.forEach(all, (i) => cluster.start(i, current, ...archive), { concurrency: 3 })
        yield* Effect.all([reachPages, shop.order(shop.old), shop.order(shop.current), check])
      })
      yield* restore("statements", withStatements)
      yield* restore("pages", withStatements)
      const left = yield* cluster.leader
      yield* Effect.forEach(all, (i) => cluster.stop(i, "SIGKILL"))
      yield* VersionedCluster.titan("recover", "--data-dir", cluster.directoryOf(left), "--as-single-node", "--yes")
      yield* Effect.all([
        cluster.start(left, current, ...archive),
        shop.order(shop.old),
        shop.check([cluster.directoryOf(left)])
      ])
      assert.lengthOf(shop.acknowledged, 6)
    }).pipe(Effect.scoped), timeout)
})
