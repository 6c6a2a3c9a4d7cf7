/**
 * The state machine of a leader blocks the event loop for two seconds. The leader must lose its
 * leadership, but no acknowledged write.
 *
 * @module-tag long/faults
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { resolve } from "node:path"
import * as LocalCluster from "./LocalCluster.ts"
import { caughtUp, temporaryDirectory } from "./withCluster.ts"
import * as Writers from "./writers.ts"

const program = resolve(import.meta.dirname, "slowServer.ts")

/** Waits until the status of the server at `url` meets a condition. */
const when = (url: string, isSo: (status: LocalCluster.Status) => boolean) =>
  LocalCluster.status(url).pipe(
    Effect.filterOrFail(isSo, (status) => new LocalCluster.NotReady({ message: JSON.stringify(status) })),
    Effect.retry({ schedule: Schedule.spaced(25), times: 800 })
  )

describe("a leader whose event loop is blocked for two seconds", () => {
  it.live(
    "is replaced, follows afterwards and logs the cause, and every acknowledged write is applied exactly once",
    () =>
      Effect.gen(function*() {
        const cluster = yield* LocalCluster.make({ size: 3, root: yield* temporaryDirectory, program })
        // The programs are not built, so Node first compiles them, which takes a while.
        yield* Effect.retry(cluster.leader, { times: 4 })
        const load = yield* Writers.start(() => cluster.urls, 8, 20)
        yield* load.progress(50)
        const blocked = yield* cluster.leader
        const { term } = yield* LocalCluster.status(blocked.url)
        yield* Effect.forkChild(
          Effect.ignore(
            Effect.tryPromise((signal) =>
              fetch(`${blocked.url}/v1/kv/block-${blocked.id}`, { method: "PUT", body: "x", signal })
            )
          )
        )
        const other = cluster.nodes.find(({ id }) => id !== blocked.id)
        const next = yield* when(
          other?.url ?? "",
          (status) => status.term > term && status.leader !== null && status.leader.id !== blocked.id
        )
        yield* load.progress(50)
        yield* when(
          blocked.url,
          ({ leader, role }) => role === "Follower" && leader !== null && leader.id !== blocked.id
        )
        yield* load.progress(50)
        const { counts, fatal } = yield* load.stop
        assert.deepStrictEqual(fatal, [])
        const all = yield* caughtUp(cluster)
        assert.isAtLeast(all[0]?.term ?? 0, next.term)
        for (const [key, count] of counts) {
          const answer = yield* Effect.promise(() => fetch(`${other?.url}/v1/kv/${key}?consistency=follower`))
          const value = yield* Effect.promise(() => answer.text())
          assert.deepStrictEqual([value, answer.headers.get("titan-version")], [`${count}`, `${count}`], key)
        }
        yield* Effect.suspend(() =>
          blocked.output().includes("the event loop was blocked for ")
            ? Effect.void
            : Effect.fail(new LocalCluster.NotReady({ message: blocked.output() }))
        ).pipe(Effect.retry({ schedule: Schedule.spaced(25), times: 400 }))
      }),
    240_000
  )
})
