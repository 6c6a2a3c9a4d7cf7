/**
 * Runs whole servers on `examples/sqliteStorage.ts` and `examples/portTransport.ts`.
 *
 * @module-tag long/faults
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import { once } from "node:events"
import { globSync } from "node:fs"
import { Worker } from "node:worker_threads"
import type { RaftNode } from "titan-raft"
import { Hub } from "../../examples/portTransport.ts"
import { temporaryDirectory } from "../layers/storageDirectory.ts"
import { freePorts } from "../processes/LocalCluster.ts"
import type { Actions, Given } from "./threadServer.ts"

const ask = <Name extends keyof Actions>(worker: Worker, name: Name): Effect.Effect<Effect.Success<Actions[Name]>> =>
  Effect.promise(async () => {
    worker.postMessage(name, [])
    const [answer] = await once(worker, "message")
    return answer
  })

const awaitStatus = (worker: Worker, until: (status: RaftNode.Status) => boolean) =>
  Effect.repeat(ask(worker, "status"), { until, schedule: Schedule.spaced(20) })

/** Ends a thread without its finalizers. */
const kill = (worker: Worker) => Effect.promise(() => worker.terminate())

const everywhere = <Name extends keyof Actions>(workers: ReadonlyArray<Worker>, name: Name) =>
  Effect.forEach(workers, (worker) => ask(worker, name), { concurrency: "unbounded" })

it.live(
  "three threads run locks, queues and SQL through a snapshot transfer and a restart",
  () =>
    Effect.gen(function*() {
      const root = yield* temporaryDirectory
      const firstPort = yield* freePorts(3)
      const peers = Object.fromEntries(["n1", "n2", "n3"].map((id, i) => [id, `http://127.0.0.1:${firstPort + i}`]))
      const hub = new Hub()
      const start = (id: string) =>
        Effect.acquireRelease(
          Effect.sync(() => {
            const workerData: Given = { id, peers, root, port: hub.connect(id) }
            const options = { workerData, transferList: [workerData.port], execArgv: ["--conditions=titan-source"] }
            return new Worker(new URL("threadServer.ts", import.meta.url), options)
          }),
          kill
        )

      const n1 = yield* start("n1")
      const n2 = yield* start("n2")
      let n3 = yield* start("n3")
      yield* everywhere([n1, n2, n3], "status")
      yield* ask(n1, "createTable")
      assert.sameMembers(yield* everywhere([n1, n2, n3], "order"), [1, 2, 3])
      assert.deepStrictEqual(yield* ask(n1, "receipts"), ["1 by n1", "2 by n1", "3 by n1"])

      // The others drop the entries that n3 misses, so only a snapshot can bring it back.
      yield* kill(n3)
      assert.strictEqual(yield* ask(n1, "order"), 4)
      const missed = (yield* ask(n1, "status")).commitIndex
      assert.sameMembers(yield* everywhere([n1, n2], "order"), [5, 6])
      for (const worker of [n1, n2]) {
        yield* awaitStatus(worker, ({ lastApplied }) => lastApplied > missed + 2)
        yield* ask(worker, "snapshot")
        yield* awaitStatus(worker, ({ prevLogIndex }) => prevLogIndex > missed)
      }
      n3 = yield* start("n3")
      yield* awaitStatus(n3, ({ lastApplied, snapshot }) => snapshot.last.index > missed && lastApplied > missed)

      // After the restart, only n3 has order 7. So it leads, and answers from its own files.
      yield* kill(n2)
      assert.strictEqual(yield* ask(n3, "order"), 7)
      yield* Effect.forEach([n1, n3], kill)
      n3 = yield* start("n3")
      yield* everywhere([yield* start("n2"), n3], "status")
      assert.strictEqual(yield* ask(n3, "order"), 8)
      const expected = [1, 2, 3, 4, 5, 6, 7, 8].map((number) => `${number} by ${number <= 3 ? "n1" : "n3"}`)
      assert.deepStrictEqual(yield* ask(n3, "receipts"), expected)
      assert.deepStrictEqual(globSync("**/*.wal", { cwd: root }), [])
    }),
  120_000
)
