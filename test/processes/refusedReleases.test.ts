/**
 * Servers and clients from before 0.7.0 meet this version, which names the step to take.
 *
 * @module-tag long/upgrades
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { levelMin } from "../../src/support/Features.ts"
import * as Titan from "../cli/titan.ts"
import { describeWith } from "../tools/describeWith.ts"
import type { Application } from "./old-data/Application.ts"
import { application as journal } from "./old-data/journal.ts"
import { processOf } from "./old-data/processOf.ts"
import { application as till } from "./old-data/till.ts"
import { build, current, releaseOf, type Version } from "./releases.ts"
import * as VersionedCluster from "./VersionedCluster.ts"

const timeout = 300_000

const all = [0, 1, 2]

/** 0.6.0, the last release that is refused. */
const release = releaseOf(8)

const stopAllServers = /take a backup, stop all servers, and start the new release/

/** Waits until `/readyz` fails with this text. A server may log a refusal before it listens. */
const untilUnready = (url: string, text: string) => {
  const answer = Effect.tryPromise(async () => {
    const response = await fetch(`${url}/readyz`)
    return `${response.status} ${await response.text()}`
  })
  return VersionedCluster.eventually(
    Effect.orElseSucceed(answer, () => "no answer"),
    (found) => found.startsWith("503 ") && found.includes(text)
  )
}

/** Starts a client that stores the batch "first". */
const startClient = (application: Application<string>, version: Version, urls: ReadonlyArray<string>) =>
  Titan.start(["store", ...urls], processOf(application)(version))

const start = Effect.fnUntraced(function*(application: Application<string>, version: Version) {
  yield* build(release)
  const cluster = yield* VersionedCluster.make([version, version, version], { processOf: processOf(application) })
  yield* VersionedCluster.reachLevel(cluster.urls, version.level)
  return {
    cluster,
    store: Effect.scoped(
      Effect.flatMap(startClient(application, release, cluster.urls), ({ printed }) => printed(/stored first/))
    ),
    check: Effect.promise(() =>
      application.check(current, {
        endpoints: cluster.urls,
        release,
        receipts: ["first"],
        hasTail: false,
        isRestored: false
      })
    )
  }
})

for (const [kind, application] of Object.entries({ "beside the store": till, "that runs alone": journal })) {
  describeWith(["the git history", "Node 24"], `with a machine ${kind}`, () => {
    it.live(
      "servers of 0.6.0 and of this version refuse each other, whichever are the majority",
      () =>
        Effect.gen(function*() {
          const { check, cluster, store } = yield* start(application, release)
          // A named machine opens only while all members run. The till counts an order once.
          if (application === till) yield* store
          yield* cluster.stop(0)
          yield* (yield* cluster.launch(0, current)).printed(stopAllServers)
          yield* untilUnready(cluster.urls[0] ?? "", "feature level 9")
          // The old majority goes on.
          yield* store

          yield* cluster.restart(1, current, "SIGKILL")
          yield* cluster.printed(1, stopAllServers)
          yield* VersionedCluster.reachLevel(cluster.urls.slice(0, 2), levelMin)
          assert.deepStrictEqual(yield* VersionedCluster.levels(cluster.urls), [levelMin, levelMin, release.level])

          yield* cluster.restart(2, current, "SIGKILL")
          yield* VersionedCluster.reachLevel(cluster.urls, current.level)
          yield* check
        }).pipe(Effect.scoped),
      timeout
    )

    it.live("servers that hold data of 0.6.0 are not ready, and name --hold-upgrades", () =>
      Effect.gen(function*() {
        const { check, cluster, store } = yield* start(application, release)
        yield* store
        yield* cluster.killAll
        yield* cluster.startAll(all, current, "--hold-upgrades")
        yield* cluster.printed(yield* cluster.leader, /without --hold-upgrades/)
        for (const url of cluster.urls) yield* untilUnready(url, "--hold-upgrades")

        // The hold has kept the way back open.
        yield* cluster.killAll
        yield* cluster.startAll(all, release)
        yield* VersionedCluster.reachLevel(cluster.urls, release.level)
        yield* cluster.killAll
        yield* cluster.startAll(all, current)
        yield* check
      }).pipe(Effect.scoped), timeout)

    it.live("a client of this version sends no request to servers of 0.6.0", () =>
      Effect.gen(function*() {
        const { cluster } = yield* start(application, release)
        const { code, stderr } = yield* (yield* startClient(application, current, cluster.urls)).ended
        assert.strictEqual(code, 1)
        assert.match(stderr, /runs Titan 0\.6\.0.*upgrade the servers/i)
      }).pipe(Effect.scoped), timeout)

    it.live(
      "servers refuse a command of 0.5.0, and apply one of 0.6.0, which has the bytes of 0.7.0",
      () =>
        Effect.gen(function*() {
          const { check, cluster, store } = yield* start(application, current)
          yield* build(releaseOf(7))
          const { code, stderr } = yield* (yield* startClient(application, releaseOf(7), cluster.urls)).ended
          assert.strictEqual(code, 1)
          assert.include(stderr, "upgrade the client to Titan 0.7.0 or later")
          yield* Effect.andThen(store, check)
        }).pipe(Effect.scoped),
      timeout
    )
  })
}
