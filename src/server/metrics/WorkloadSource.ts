/**
 * Reads the state of queues, scheduled jobs and locks for scrapes of `/metrics`, on the leader
 * only. Concurrent scrapes share one reading, and a large store is read less often.
 */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import * as KeyValueClient from "../../layers/kv/KeyValueClient.ts"
import type { ChangeLog } from "../../layers/kv/store/ChangeLog.ts"
import * as RaftClient from "../../services/RaftClient.ts"
import { RaftNode } from "../../services/RaftNode.ts"
import { outlineOf } from "../../services/status/Outline.ts"
import * as Housekeeping from "../../services/time/Housekeeping.ts"
import { monotonicMs } from "../../services/time/MonotonicClock.ts"
import { IndexAges } from "./IndexAges.ts"
import { JobDurations } from "./JobDurations.ts"
import type { Workload } from "./Workload.ts"
import type { AgeOf } from "./WorkloadReader.ts"

const markEveryMs = 1000

/**
 * A scrape waits this long for a new reading, and then gets the previous one, so that the scrape
 * doesn't time out.
 */
const waitMs = 1000

/**
 * A slow reading is followed by a pause without readings, to limit the load on the leader. The
 * pause lasts `pauseFactor * (duration - shortMs)`.
 */
const pauseFactor = 20

/**
 * The longest pause between two readings. A busy machine or a suspended process can make one
 * reading very slow, and that must not freeze the metrics for long.
 */
const pauseMsMax = 120_000

/** A reading up to this duration needs no pause. */
const shortMs = 100

const stale = { consistency: "stale" } as const

/** Returns a client that reads this server's state without a round trip to the others. */
const localStore = (client: RaftClient.RaftClient["Service"]): KeyValueClient.Service => {
  const store = KeyValueClient.make(client)
  return {
    ...store,
    range: (keys, options) => store.range(keys, { ...options, ...stale }),
    scan: (keys, options) => store.scan(keys, { ...options, ...stale }),
    txn: (txn) => store.txn(txn, stale)
  }
}

/** Loads the code of queues and scheduled jobs, which a server needs for nothing else. */
const load = Effect.fnUntraced(function*(node: RaftNode["Service"], ageOf: AgeOf) {
  const { make } = yield* Effect.promise(() => import("./WorkloadReader.ts"))
  const client = yield* Layer.build(Layer.provide(RaftClient.layerNode(), Layer.succeed(RaftNode, node)))
  return { read: make(localStore(Context.get(client, RaftClient.RaftClient)), ageOf) }
})

/**
 * Measures how long jobs wait and run, but only while this server leads, so that a sum over all
 * servers counts each job once.
 */
const measureJobs = (node: RaftNode["Service"], durations: JobDurations, now: () => number) =>
  node.changes === undefined ?
    Effect.void :
    node.whileLeading(() => Effect.callback<never>(() => Effect.sync(durations.follow(node.changes as ChangeLog, now))))

/**
 * Returns the effect `workload`, which each scrape runs. Its result is `undefined` if this server
 * isn't the leader, or if the reading fails.
 */
export const make = Effect.fnUntraced(function*(
  node: RaftNode["Service"]
): Effect.fn.Return<{ readonly workload: Effect.Effect<Workload | undefined> }, never, Scope.Scope> {
  const clock = yield* Clock.Clock
  const scope = yield* Effect.scope
  const ages = new IndexAges()
  const mark = Effect.map(outlineOf(node), ({ lastApplied }) => ages.mark(lastApplied, monotonicMs(clock)))
  yield* Effect.forkScoped(Effect.andThen(mark, Housekeeping.every(markEveryMs, mark)))
  const loaded = yield* Effect.cached(Scope.provide(load(node, (at) => ages.ageMs(at, monotonicMs(clock))), scope))
  const durations = new JobDurations(ages)
  // Start measuring jobs at the first scrape, so that a server without scrapes pays nothing.
  const measure = yield* Effect.cached(Effect.forkIn(measureJobs(node, durations, () => monotonicMs(clock)), scope))
  let latest: { readonly workload: Workload; readonly term: number } | undefined
  let reading: Fiber.Fiber<void> | undefined
  /**
   * The earliest time of the next reading. If this server leads a later term than `term`, it reads
   * at once, because it has no values for that term yet.
   */
  let next = { term: 0, atMs: -Infinity }
  const readIn = Effect.fnUntraced(function*(term: number) {
    const { read } = yield* loaded
    const beganMs = monotonicMs(clock)
    latest = yield* read.pipe(
      Effect.map((workload) => ({ workload, term })),
      Effect.catchCause((cause) => Effect.as(Effect.logDebug("could not read queues and locks", cause), undefined))
    )
    const tookMs = monotonicMs(clock) - beganMs
    next = { term, atMs: monotonicMs(clock) + Math.min(pauseMsMax, pauseFactor * Math.max(0, tookMs - shortMs)) }
  })
  const workload = Effect.gen(function*() {
    yield* measure
    const { role, term } = yield* node.status
    if (role !== "Leader") return undefined
    const isDue = term !== next.term || monotonicMs(clock) >= next.atMs
    if (isDue && (reading === undefined || reading.pollUnsafe() !== undefined)) {
      reading = yield* Effect.forkIn(readIn(term), scope)
    }
    if (reading !== undefined) yield* Effect.timeoutOption(Fiber.await(reading), waitMs)
    return latest?.term === term ? { ...latest.workload, durations: durations.read(monotonicMs(clock)) } : undefined
  })
  return { workload }
})
