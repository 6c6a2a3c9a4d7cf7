/**
 * Upgrades a cluster that has stopped, because its leader has an entry that no message carries.
 *
 * @module-tag long/upgrades
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Titan from "../cli/titan.ts"
import { describeWith } from "../tools/describeWith.ts"
import { build, current, releases } from "./releases.ts"
import * as VersionedCluster from "./VersionedCluster.ts"

/** This release puts all rows of an update that changes no page into one entry. */
const faulty = releases.find(({ level }) => level === 4) ?? assert.fail()

const fill = `create table users as with recursive n (i) as (select 1 union all select i + 1 from n where i < 10000)
  select 1 as active, hex(randomblob(512)) as profile from n`

describeWith(["the git history"], "a cluster with an oversized entry", () => {
  for (const protocol of ["frames", "rpc"]) {
    it.live(`replicates it over ${protocol} after an upgrade`, () =>
      Effect.gen(function*() {
        yield* build(faulty)
        const flags = ["--database", "shop", "--peer-protocol", protocol, "--election-timeout-ms", "1000-2000"]
        const cluster = yield* VersionedCluster.make([faulty, faulty, faulty], flags)
        const endpoints = cluster.urls.flatMap((url) => ["--endpoint", url])
        const run = (timeoutMs: number, ...args: ReadonlyArray<string>): Effect.Effect<unknown> =>
          Effect.map(Titan.runHere([...args, "--timeout-ms", `${timeoutMs}`, ...endpoints]), ({ code }) => code)
        yield* VersionedCluster.reachLevel(cluster.urls, faulty.level)
        const leader = yield* cluster.restart(0, faulty)
        yield* cluster.lead(0)
        assert.strictEqual(yield* run(30_000, "sql", "shop", fill), 0)
        yield* Effect.raceFirst(
          Effect.andThen(run(30_000, "sql", "shop", "update users set active = 1"), Effect.never),
          leader.printed(/dropped a message that is too large/)
        )
        // This put needs no session, so it follows the entry into the log.
        const put = yield* Effect.promise(() => fetch(`${cluster.urls[0]}/v1/kv/behind`, { method: "PUT", body: "it" }))
        assert.include(yield* Effect.promise(() => put.text()), "OutcomeUnknown")
        yield* Effect.forEach([1, 2, 0], (i) => cluster.stop(i, "SIGKILL"))

        // Only the server with the entry can win an election among these two.
        yield* Effect.all([cluster.start(0, current), cluster.start(1, current)], { concurrency: 2 })
        assert.strictEqual(yield* run(30_000, "sql", "shop", "delete from users where rowid = 1"), 0)
        assert.strictEqual(yield* run(30_000, "get", "behind"), 0)

        // The majority now needs a server that joins no fragments.
        yield* Effect.all([cluster.start(2, faulty), cluster.stop(1)])
        assert.strictEqual(yield* run(30_000, "put", "greeting", "hello"), 0)
      }).pipe(Effect.scoped), 300_000)
  }
})
