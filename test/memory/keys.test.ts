/**
 * Fills the small heap of a real server with idempotency keys.
 *
 * @module-tag long/memory
 */
import { assert, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Schedule from "effect/Schedule"
import { join } from "node:path"
import * as RaftClientHttp from "titan-raft/RaftClientHttp"
import * as LocalCluster from "../processes/LocalCluster.ts"
import { temporaryDirectory } from "../processes/withCluster.ts"
import { Tickets } from "./keys.ts"

const program = join(import.meta.dirname, "keysServer.ts")
const patiently = { schedule: Schedule.spaced(100), times: 300 }

interface Load {
  /** The length of each reply. */
  readonly digits: number
  readonly batch: number
  readonly heapMiB: number
  /** This many keys exceed the heap. */
  readonly keysMax: number
}

/** With short replies, the index outside of the heap has its largest share of the memory. */
const loads: ReadonlyArray<Load> = [
  { digits: 2000, batch: 200, heapMiB: 96, keysMax: 100_000 },
  { digits: 1, batch: 1000, heapMiB: 80, keysMax: 3_000_000 }
]

let names = 0

/** Sends a batch of new keys, and returns how many of them the leader has accepted. */
const grow = Effect.fnUntraced(function*({ batch, digits }: Load) {
  const tickets = yield* Tickets.client
  const draw = Effect.suspend(() => tickets.Draw({ key: `key ${names++}`, digits })).pipe(
    Effect.as(true),
    Effect.catch(({ outcome, reason }) =>
      Effect.sync(() => {
        assert.deepStrictEqual([reason, outcome], ["DiskFull", "not-applied"])
        return false
      })
    )
  )
  return (yield* Effect.replicateEffect(draw, batch, { concurrency: "unbounded" })).filter(Boolean).length
})

/** Grows until five batches in a row are refused, because a server may find room again. */
const fill = Effect.fnUntraced(function*(load: Load) {
  let accepted = 0
  for (let refusals = 0; refusals < 5;) {
    assert.isBelow(accepted, load.keysMax, "new keys are never refused")
    const added = yield* grow(load)
    accepted += added
    refusals = added > 0 ? 0 : refusals + 1
    if (added === 0) yield* Effect.sleep(100)
  }
  return accepted
})

const fillAndExpire = Effect.fnUntraced(function*(node: LocalCluster.LocalNode, load: Load) {
  const tickets = yield* Tickets.client
  const first = Effect.map(tickets.Draw({ key: "first", digits: load.digits }), Number)
  const keys = Effect.map(LocalCluster.status(node.url), (status): number => Object(status).ownMachines[0].keys ?? 0)

  assert.strictEqual(yield* first, 1)
  const full = 1 + (yield* fill(load))
  assert.isAbove(full, 5000)
  assert.deepStrictEqual([yield* first, yield* tickets.Drawn(), yield* keys], [1, full, full])

  const snapshot = yield* Effect.promise(() => fetch(`${node.url}/v1/snapshot`, { method: "POST" }))
  assert.strictEqual(snapshot.status, 200)
  assert.isTrue(node.isRunning(), "the server has crashed")
  yield* Effect.andThen(node.stop("SIGKILL"), node.start)
  // This also waits for the server, so that no new key gets an unknown outcome.
  assert.strictEqual(yield* first, 1)
  const refilled = full + (yield* fill(load))
  assert.deepStrictEqual([yield* first, yield* tickets.Drawn(), yield* keys], [1, refilled, refilled])

  const age = Effect.sync(() => process.kill(node.pid() ?? assert.fail("no process"), "SIGUSR2"))
  assert.strictEqual(yield* Effect.repeat(Effect.andThen(age, keys), { ...patiently, until: (left) => left === 0 }), 0)
  const added = yield* Effect.repeat(grow(load), { ...patiently, until: (count) => count > 0 })
  assert.isAbove(added, 0, "new keys are still refused after all have expired")
  assert.strictEqual(yield* first, refilled + added + 1)
})

it.live.each(loads)(
  "a server with a heap full of keys answers known ones, restarts, and becomes free when they expire ($digits digits)",
  (load) =>
    Effect.gen(function*() {
      const nodeOptions = [`--max-old-space-size=${load.heapMiB}`, "--max-semi-space-size=4"]
      const cluster = yield* LocalCluster.make({ size: 1, root: yield* temporaryDirectory, nodeOptions, program })
      const node = cluster.nodes[0] ?? assert.fail("no node")
      // A nearly full server takes a batch in small steps. If an attempt timed out meanwhile, the
      // client would rightly report a later refusal as an unknown outcome.
      const client = RaftClientHttp.layer({ endpoints: cluster.urls, deadlineMs: 60_000, attemptMs: 60_000 })
      yield* fillAndExpire(node, load).pipe(
        Effect.provide(Layer.provide(Tickets.layerClient(), client)),
        Effect.onError(() => Effect.logError(node.output().slice(-3000)))
      )
    }),
  240_000
)
