/**
 * Upgrades a cluster of the latest release to this version, while clients of both use it.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { describeWith } from "../tools/describeWith.ts"
import { MixedClients } from "./mixedClients.ts"
import { build, current, latest, type Version } from "./releases.ts"
import * as VersionedCluster from "./VersionedCluster.ts"

const all = [0, 1, 2]

const start = Effect.gen(function*() {
  yield* build(latest)
  const cluster = yield* VersionedCluster.make([latest, latest, latest])
  yield* VersionedCluster.reachLevel(cluster.urls, latest.level)
  /** Takes the steps under load, and then checks the clients and the servers. */
  const underLoad = Effect.fnUntraced(function*<R>(
    name: string,
    steps: ReadonlyArray<Effect.Effect<unknown, never, R>>
  ) {
    yield* Effect.acquireUseRelease(
      Effect.promise(() => MixedClients.start(cluster.urls, name)),
      (clients) => {
        const progress = Effect.promise(() => clients.progress())
        const taken = Effect.forEach([Effect.void, ...steps], (step) => Effect.andThen(step, progress))
        return Effect.andThen(taken, Effect.promise(() => clients.verify()))
      },
      (clients) => Effect.promise(() => clients.close())
    )
    yield* cluster.assertSameState
  })
  const assertLevelKept = Effect.map(
    VersionedCluster.levels(cluster.urls),
    (levels) => assert.deepStrictEqual(levels, all.map(() => latest.level))
  )
  return { assertLevelKept, cluster, underLoad }
})

describeWith(["the git history"], `a rolling upgrade from ${latest.name}`, () => {
  it.live("can be undone halfway, after both versions have sent snapshots to each other", () =>
    Effect.gen(function*() {
      const { assertLevelKept, cluster, underLoad } = yield* start
      const startBehind = (i: number, version: Version) =>
        Effect.flatMap(cluster.start(i, version), ({ printed }) => printed(/received a snapshot/))

      yield* underLoad("mixed", [
        // A leader of the release sends its snapshot to this version.
        cluster.stop(0),
        cluster.takeSnapshots(1, 2),
        startBehind(0, current),
        cluster.restart(1, current, "SIGKILL"),
        // A leader of this version sends its snapshot to the release.
        cluster.stop(2),
        cluster.takeSnapshots(0, 1),
        startBehind(2, latest),
        cluster.lead(2),
        cluster.lead(0)
      ])
      yield* assertLevelKept

      yield* underLoad("back", [cluster.restart(0, latest, "SIGKILL"), cluster.restart(1, latest)])
    }).pipe(Effect.scoped), { tags: "long/upgrades", timeout: 300_000 })

  it.live("fails no request, loses no write, and leaves equal servers", () =>
    Effect.gen(function*() {
      const { cluster, underLoad } = yield* start
      yield* underLoad("upgraded", [
        cluster.lead(2),
        ...all.map((i) => cluster.restart(i, current)),
        VersionedCluster.reachLevel(cluster.urls, current.level),
        Effect.flatMap(cluster.leader, (leader) => cluster.restart(leader, current, "SIGKILL"))
      ])

      if (latest.level === current.level) return
      yield* cluster.stop(0)
      const { code, stderr, stdout } = yield* (yield* cluster.launch(0, latest)).ended
      assert.strictEqual(code, 1)
      assert.match(stdout + stderr, /has format version \d|supports only level \d/)
    }).pipe(Effect.scoped), { tags: "slow", timeout: 300_000 })

  it.live("can be taken back under load after all servers have held it", () =>
    Effect.gen(function*() {
      const { assertLevelKept, cluster, underLoad } = yield* start
      yield* underLoad("held", [
        ...all.map((i) => Effect.andThen(cluster.stop(i), cluster.start(i, current, "--hold-upgrades"))),
        // The release must read snapshots of this version, and the entries after them.
        cluster.takeSnapshots(...all),
        assertLevelKept,
        ...all.map((i) => cluster.restart(i, latest, "SIGKILL"))
      ])
      yield* assertLevelKept
    }).pipe(Effect.scoped), { tags: "long/upgrades", timeout: 300_000 })
})
