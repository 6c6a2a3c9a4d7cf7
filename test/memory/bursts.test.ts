/**
 * Sends real servers a sudden burst of short commands that would add three times their heap.
 *
 * @module-tag long/memory
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import { join } from "node:path"
import * as RaftClientHttp from "../../src/layers/client-protocol/RaftClientHttp.ts"
import { RaftClient } from "../../src/services/RaftClient.ts"
import * as LocalCluster from "../processes/LocalCluster.ts"
import { caughtUp, temporaryDirectory } from "../processes/withCluster.ts"
import { halls } from "./machines.ts"

const nodeOptions = ["--max-old-space-size=96", "--max-semi-space-size=4"]
const program = join(import.meta.dirname, "server.ts")

it.live.each([1, 3])("%i servers survive a burst, and restart", (size) =>
  Effect.gen(function*() {
    const cluster = yield* LocalCluster.make({ size, root: yield* temporaryDirectory, nodeOptions, program })
    // On a busy host, the start alone can take up the client's deadline.
    yield* caughtUp(cluster)
    yield* Effect.gen(function*() {
      const client = halls.on(yield* RaftClient, "halls")
      // A burst that adds nothing must not make the leader trust the next one.
      yield* Effect.all(Array.from({ length: 3000 }, () => client.propose(0)), { concurrency: "unbounded" })
      const results = yield* Effect.all(
        Array.from({ length: 1000 }, () => Effect.result(client.propose(40_000))),
        { concurrency: "unbounded" }
      )
      const added = results.filter(Result.isSuccess).length
      assert.isAbove(added, 0)
      const errors = results.filter(Result.isFailure).map(({ failure }) => failure._tag)
      assert.include(errors, "DiskFull")
      for (const node of cluster.nodes) {
        assert.isTrue(node.isRunning(), `${node.id} has crashed`)
        yield* Effect.andThen(node.stop("SIGKILL"), node.start)
      }
      yield* caughtUp(cluster)
      assert.isAtLeast(yield* client.read(), added)
    }).pipe(
      // After an attempt that has timed out, the client would report no `DiskFull`.
      Effect.provide(RaftClientHttp.layer({ endpoints: cluster.urls, deadlineMs: 15_000, attemptMs: 15_000 })),
      Effect.onError(() => Effect.logError(cluster.nodes.map((node) => node.output().slice(-3000)).join("\n")))
    )
  }))
