/**
 * Thousands of watches over one connection, which breaks while they are being opened.
 *
 * @module-tag long/faults
 */
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import * as RaftClientHttp from "../../src/layers/client-protocol/RaftClientHttp.ts"
import * as KeyValueClient from "../../src/layers/kv/KeyValueClient.ts"
import { RaftClient } from "../../src/services/RaftClient.ts"
import * as LocalCluster from "./LocalCluster.ts"
import { temporaryDirectory } from "./withCluster.ts"

const watches = 10_000

/** Longer than the client waits for the answer to a probe. */
const pauseMs = 3000

it.live(
  "10,000 watches over one connection get every change, although their server pauses meanwhile",
  () =>
    Effect.gen(function*() {
      const cluster = yield* LocalCluster.make({ size: 1, root: yield* temporaryDirectory })
      const { pid } = yield* cluster.leader
      const context = yield* Layer.build(RaftClientHttp.layer({ endpoints: cluster.urls, deadlineMs: 20_000 }))
      const store = KeyValueClient.make(Context.get(context, RaftClient))
      yield* store.put("k", "0")
      const started = new Set<number>()
      const received = new Set<number>()
      const failures: Array<unknown> = []
      const until = (isDone: () => boolean) =>
        Effect.repeat(Effect.delay(Effect.sync(() => isDone() || failures.length > 0), 50), { until: (is) => is })
      for (let i = 0; i < watches; i++) {
        const watch = Stream.runForEach(
          store.watchRevisions({ key: "k" }),
          ({ changes }) => Effect.sync(() => void (changes.length === 0 ? started : received).add(i))
        )
        yield* Effect.forkScoped(Effect.catch(watch, (error) => Effect.sync(() => failures.push(error))))
      }
      yield* until(() => started.size >= watches / 4)
      process.kill(pid() ?? 0, "SIGSTOP")
      yield* Effect.sleep(pauseMs)
      process.kill(pid() ?? 0, "SIGCONT")
      yield* until(() => started.size === watches)
      yield* store.put("k", "1")
      yield* until(() => received.size === watches)
      assert.deepStrictEqual(failures, [])
    }),
  120_000
)
