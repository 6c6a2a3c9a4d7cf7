/**
 * Upgrades a database from feature level 4, whose log has recorded rows unpacked.
 *
 * @module-tag long/upgrades
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { connect } from "../../src/promise.ts"
import { describeWith } from "../tools/describeWith.ts"
import { build, current, releases } from "./releases.ts"
import * as VersionedCluster from "./VersionedCluster.ts"

const release = releases.find(({ level }) => level === 4) ?? assert.fail()

describeWith(["the git history", "Node 24"], "a database of level 4", () => {
  it.live("has the same changes on every server during and after an upgrade", () =>
    Effect.gen(function*() {
      yield* build(release)
      const cluster = yield* VersionedCluster.make([release, release, release], ["--database", "shop"])
      const titan = connect({ endpoints: cluster.urls, deadlineMs: 60_000 })
      yield* Effect.addFinalizer(() => Effect.promise(() => titan.close()))
      const shop = titan.database("shop")
      const count = Effect.promise(() => shop.run("update t set n = n + 1"))
      yield* VersionedCluster.reachLevel(cluster.urls, release.level)
      yield* Effect.promise(() => shop.migrate("create table t (n, body); insert into t values (0, randomblob(900))"))
      const steps = [
        cluster.restart(0, current),
        cluster.lead(0),
        cluster.restart(1, current),
        cluster.restart(2, current),
        VersionedCluster.reachLevel(cluster.urls, current.level),
        cluster.stop(2),
        cluster.takeSnapshots(0, 1),
        cluster.start(2, current),
        cluster.restart(1, current, "SIGKILL")
      ]
      for (const step of steps) yield* Effect.andThen(step, count)
      // Each server cuts its history into other blocks, so the snapshots can't be compared.
      for (const [i, url] of cluster.urls.entries()) {
        yield* cluster.lead(i)
        yield* Effect.promise(async () => {
          const client = connect({ endpoints: [url] })
          const counts = []
          for await (const { after } of client.database("shop").watch("t", { from: 1 })) {
            if (counts.push(after?.["n"]) > steps.length) break
          }
          await client.close()
          assert.deepStrictEqual(counts, [...steps.keys(), steps.length])
        })
      }
    }), 300_000)
})
