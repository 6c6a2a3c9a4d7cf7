/**
 * Helpers for tests with real processes.
 */
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { mkdtempSync, rmSync } from "node:fs"
import { tmpdir } from "node:os"
import { join } from "node:path"
import * as RaftClientHttp from "../../src/layers/client-protocol/RaftClientHttp.ts"
import type { RaftClient } from "../../src/services/RaftClient.ts"
import * as LocalCluster from "./LocalCluster.ts"

export const bytes = (text: string): Uint8Array => new TextEncoder().encode(text)

export const temporaryDirectory = Effect.acquireRelease(
  Effect.sync(() => mkdtempSync(join(tmpdir(), "titan-processes-"))),
  (root) => Effect.sync(() => rmSync(root, { recursive: true, force: true }))
)

/**
 * Waits until every node has applied the same log to its end. The log of a new cluster begins with
 * a snapshot from its first leader.
 */
export const caughtUp = (cluster: LocalCluster.LocalCluster) =>
  Effect.forEach(cluster.urls, LocalCluster.status).pipe(
    Effect.filterOrFail(
      (all) => {
        const end = all[0]?.lastLogIndex
        return all.every((one) => one.snapshotIndex > 0 && one.lastApplied === end && one.lastLogIndex === end)
      },
      (all) => new LocalCluster.NotReady({ message: JSON.stringify(all) })
    ),
    Effect.retry({ schedule: Schedule.spaced(25), times: 800 })
  )

/**
 * Runs a test with a cluster and a client, and logs the output of the nodes if the test fails.
 */
export const withCluster = <A, E>(
  use: (cluster: LocalCluster.LocalCluster) => Effect.Effect<A, E, RaftClient>,
  args: ReadonlyArray<string> = [],
  disks: (root: string) => Pick<Parameters<typeof LocalCluster.make>[0], "nodeOptions" | "envOf"> = () => ({}),
  size = 3
) =>
  Effect.scoped(Effect.gen(function*() {
    const root = yield* temporaryDirectory
    const cluster = yield* LocalCluster.make({ size, root, args, ...disks(root) })
    const client = RaftClientHttp.layer({ endpoints: cluster.urls, deadlineMs: 10_000 })
    return yield* use(cluster).pipe(
      Effect.provide(client),
      Effect.tapCause(() => Effect.logError(cluster.nodes.map((node) => node.output()).join("\n")))
    )
  }))
