/**
 * Upgrades a cluster that has stopped, because its leader has an entry that no message carries.
 *
 * @module-tag long/upgrades
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Titan from "../cli/titan.ts"
import { describeWith } from "../tools/describeWith.ts"
import { build, current, type Version, withPages } from "./releases.ts"
import * as VersionedCluster from "./VersionedCluster.ts"

/** This release puts all rows of an update that changes no page into one entry. */
const faulty = withPages

const fill = `create table users as with recursive n (i) as (select 1 union all select i + 1 from n where i < 10000)
  select 1 as active, hex(randomblob(512)) as profile from n`

/**
 * Repeats the update until a server fails to send its entry, and returns that server. On a busy
 * machine, the leader may change, or the update may reach the time limit of statements.
 */
const untilDropped = <E>(
  printed: (i: number, pattern: RegExp) => Effect.Effect<string>,
  update: Effect.Effect<Titan.Ended, E>
) =>
  Effect.raceFirst(
    Effect.raceAll([0, 1, 2].map((i) => Effect.as(printed(i, /dropped a message that is too large/), i))),
    Effect.map(
      Effect.replicateEffect(update, 4),
      (ends) => assert.fail(`no message was dropped: ${JSON.stringify(ends)}`)
    )
  )

describeWith(["the git history", "Node 24"], "a cluster with an oversized entry", () => {
  for (const protocol of ["frames", "rpc"]) {
    it.live(`replicates it over ${protocol} after an upgrade`, () =>
      Effect.gen(function*() {
        yield* build(faulty)
        const flags = ["--database", "shop", "--peer-protocol", protocol, ...Titan.patient]
        const cluster = yield* VersionedCluster.make([faulty, faulty, faulty], { flags })
        const endpoints = VersionedCluster.flagsOf(cluster.urls)
        const succeed = (version: Version, ...args: ReadonlyArray<string>) =>
          VersionedCluster.runAs(version, ...args, ...endpoints)
        yield* VersionedCluster.reachLevel(cluster.urls, faulty.level)
        yield* succeed(faulty, "sql", "shop", fill)
        const update = ["sql", "shop", "update users set active = 1", ...endpoints]
        const leader = yield* untilDropped(cluster.printed, Titan.run(update, VersionedCluster.processOf(faulty)))
        const second = (leader + 1) % 3
        const third = (leader + 2) % 3
        // This put needs no session, so it follows the entry into the log.
        const put = yield* Effect.promise(() =>
          fetch(`${cluster.urls[leader]}/v1/kv/behind`, { method: "PUT", body: "it" })
        )
        assert.include(yield* Effect.promise(() => put.text()), "OutcomeUnknown")
        yield* Effect.forEach([second, third, leader], (i) => cluster.stop(i, "SIGKILL"))

        // Only the server with the entry can win an election among these two.
        yield* cluster.startAll([leader, second], current)
        yield* succeed(current, "sql", "shop", "delete from users where rowid = 1")
        yield* succeed(current, "get", "behind")

        // The majority now needs the third server.
        yield* Effect.all([cluster.start(third, current), cluster.stop(second)])
        yield* succeed(current, "put", "greeting", "hello")
      }).pipe(Effect.scoped), 300_000)
  }
})
