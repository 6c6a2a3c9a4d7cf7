/**
 * Upgrades servers whose log has statements to this version, whose log has pages.
 *
 * @module-tag long/upgrades
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { writeFileSync } from "node:fs"
import { join } from "node:path"
import { describeWith } from "../tools/describeWith.ts"
import { build, current, withStatements } from "./releases.ts"
import * as StatementShop from "./statementShop.ts"
import * as VersionedCluster from "./VersionedCluster.ts"
import { temporaryDirectory } from "./withCluster.ts"

const timeout = 300_000

const all = [0, 1, 2]

/** The size of the database whose conversion is interrupted. */
const largeMegabytes = Number(process.env["MEGABYTES"] ?? 20)

/** Fills a database with the release, and stops all its servers. */
const start = Effect.fnUntraced(function*(megabytes: number) {
  yield* build(withStatements)
  const migrations = yield* temporaryDirectory
  writeFileSync(join(migrations, "1.sql"), "create table stock (item)")
  const cluster = yield* VersionedCluster.make(
    [withStatements, withStatements, withStatements],
    { flags: ["--database", `shop=${migrations}`] }
  )
  yield* VersionedCluster.reachLevel(cluster.urls, withStatements.level)
  const from = yield* StatementShop.create(cluster.urls, megabytes)
  const leader = yield* cluster.leader
  yield* cluster.killAll
  return { cluster, leader, migrations, shop: yield* StatementShop.open(cluster.urls, from) }
})

describeWith(["the git history", "Node 24"], "a database of the release of level 3", () => {
  it.live("is converted although servers are killed in the middle and at the end", () =>
    Effect.gen(function*() {
      const { cluster, migrations, shop } = yield* start(largeMegabytes)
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
      // A write waits for the end of the conversion.
      const ordered = Effect.promise(() => shop.database.run("update notes set text = text"))
      yield* cluster.startAll(all, current)
      yield* shop.during(Effect.all([progress, kill(0), progress, kill(1), ordered, kill(0), kill(1)]))
      yield* Effect.all([shop.order, shop.check(all.map(cluster.directoryOf)), shop.checkWatch])
      const stock = Effect.promise(() => shop.database.all("select * from stock"))
      assert.lengthOf(yield* VersionedCluster.eventually(stock, ({ length }) => length > 0), 1)
    }).pipe(Effect.scoped), timeout)

  it.live("is converted after a recovery from one server", () =>
    Effect.gen(function*() {
      const { cluster, leader, shop } = yield* start(0)
      const directory = cluster.directoryOf(leader)
      yield* VersionedCluster.titan("recover", "--data-dir", directory, "--as-single-node", "--yes")
      yield* Effect.all([cluster.start(leader, current), shop.order, shop.check([directory])])
    }).pipe(Effect.scoped), timeout)
})
