/**
 * Upgrades a cluster of each release to this version, while clients of both use it.
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { describeWith } from "../tools/describeWith.ts"
import { MixedClients } from "./mixedClients.ts"
import { build, current, latest, releases } from "./releases.ts"
import * as VersionedCluster from "./VersionedCluster.ts"

describeWith(["the git history", "Node 24"], "a rolling upgrade", () => {
  for (const release of releases) {
    it.live(
      `from ${release.name} can be undone, fails no request, loses no write, and leaves equal servers`,
      () =>
        Effect.gen(function*() {
          yield* build(release)
          const cluster = yield* VersionedCluster.make([release, release, release])
          const { urls } = cluster
          yield* VersionedCluster.reachLevel(urls, release.level)
          /** Takes the steps under load, and then checks the clients and the servers. */
          const underLoad = Effect.fnUntraced(function*<R>(
            name: string,
            steps: ReadonlyArray<Effect.Effect<unknown, never, R>>
          ) {
            yield* Effect.acquireUseRelease(
              Effect.promise(() => MixedClients.start(release, urls, name)),
              (clients) => {
                const progress = Effect.promise(() => clients.progress())
                const taken = Effect.forEach([Effect.void, ...steps], (step) => Effect.andThen(step, progress))
                return Effect.andThen(taken, Effect.promise(() => clients.verify()))
              },
              (clients) => Effect.promise(() => clients.close())
            )
            yield* cluster.assertSameState
          })
          const startBehind = (i: number, version: typeof current) =>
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
            startBehind(2, release),
            cluster.lead(2),
            cluster.lead(0)
          ])
          assert.deepStrictEqual(yield* VersionedCluster.levels(urls), urls.map(() => release.level))

          yield* underLoad("back", [cluster.restart(0, release, "SIGKILL"), cluster.restart(1, release)])

          yield* underLoad("upgraded", [
            cluster.lead(2),
            ...[0, 1, 2].map((i) => cluster.restart(i, current)),
            VersionedCluster.reachLevel(urls, current.level),
            Effect.flatMap(cluster.leader, (leader) => cluster.restart(leader, current, "SIGKILL"))
          ])

          if (release.level === current.level) return
          yield* cluster.stop(0)
          const { code, stderr, stdout } = yield* (yield* cluster.launch(0, release)).ended
          assert.strictEqual(code, 1)
          assert.match(stdout + stderr, /has format version \d|supports only level \d/)
        }).pipe(Effect.scoped),
      { tags: release === latest ? "slow" : "long/upgrades", timeout: 300_000 }
    )
  }
})
