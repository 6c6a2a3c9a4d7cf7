/**
 * Counts recent events, such as leader changes and slow writes, from which `health/Judge.ts` rates
 * a server's health. Also warns of peers whose clocks differ from this server's.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { slowWriteMs } from "../../domain/DiskWaits.ts"
import * as Histogram from "../../services/observation/Histogram.ts"
import type { Measures } from "../../services/observation/Measures.ts"
import type { RaftNode, Status } from "../../services/RaftNode.ts"
import { type Outline, outlineOf } from "../../services/status/Outline.ts"
import * as Housekeeping from "../../services/time/Housekeeping.ts"
import { clockOffset } from "../health/Judge.ts"
import { type Counted, problems, windowMinutes } from "../health/Problems.ts"
import type { EventLoop } from "../metrics/EventLoop.ts"

/** Measurements that the node doesn't have. The counters are totals since the server's start. */
export interface Sources {
  readonly eventLoop: Pick<EventLoop, "blocked" | "longPauses">
  readonly connectionsRefused: () => number
  readonly backups?: () => Status["backups"]
  readonly archive?: () => Status["archive"]
}

type Totals = Readonly<Record<Counted, number>>

const sampleEveryMs = 5000
const samplesPerMinute = 60_000 / sampleEveryMs
const samplesMax = samplesPerMinute * Math.max(...Object.values(windowMinutes))

const countSlow = ({ bounds, counts }: Histogram.Histogram): number =>
  counts.reduce((sum, count, i) => (bounds[i] ?? Infinity) > slowWriteMs / 1000 ? sum + count : sum, 0)

const readTotals = ({ counts, writes }: Measures, sources: Sources): Totals => ({
  leaderChanges: counts.unplannedLeaderChanges,
  logWrites: writes === undefined ? 0 : Histogram.total(writes.seconds).count,
  slowLogWrites: writes === undefined ? 0 : countSlow(writes.seconds),
  eventLoopBlocks: sources.eventLoop.blocked(),
  longPauses: sources.eventLoop.longPauses(),
  snapshotsFailed: counts.snapshotsFailed,
  outcomesUnknown: counts.unknown,
  overloaded: counts.refused.Overloaded,
  connectionsRefused: sources.connectionsRefused(),
  sessionsRefused: counts.sessionsRefused
})

/** Returns how much each counter has risen within its window. `samples` has the oldest first. */
const countRecent = (now: Totals, samples: ReadonlyArray<Totals>): Readonly<Record<string, number>> =>
  Object.fromEntries((Object.keys(windowMinutes) as ReadonlyArray<Counted>).map((name) => {
    const before = samples[Math.max(0, samples.length - samplesPerMinute * windowMinutes[name])] ?? now
    return [name, now[name] - before[name]]
  }))

/**
 * Returns a function that logs when a peer's clock begins to differ from this server's, and when
 * the two agree again.
 */
const makeClockReport = () => {
  const differing = new Set<string>()
  return ({ id: node, peers }: Outline): Effect.Effect<void> =>
    Effect.forEach(peers, ({ clockAheadMs, id: peer }) => {
      if (clockAheadMs === undefined) return Effect.void
      // Once reported, a difference counts until it is below half the threshold. So a value that
      // hovers around the threshold is reported only once.
      const differs = Math.abs(clockAheadMs) >= problems.clocksDiffer.threshold / (differing.has(peer) ? 2 : 1)
      if (differs === differing.has(peer)) return Effect.void
      if (differs) differing.add(peer)
      else differing.delete(peer)
      const { advice, text } = clockOffset(peer, clockAheadMs, node)
      const line = differs
        ? Effect.logWarning(`${text}; ${advice}`)
        : Effect.logInfo(`the clocks of ${peer} and ${node} agree again`)
      return Effect.annotateLogs(line, { node, peer, aheadMs: clockAheadMs })
    }, { discard: true })
}

/**
 * Wraps the node so that its status includes the counts of recent events, and the state of backups
 * and the archive. Samples the counters until the scope closes.
 */
export const watched = Effect.fnUntraced(function*(
  node: RaftNode["Service"],
  sources: Sources
): Effect.fn.Return<RaftNode["Service"], never, Scope.Scope> {
  const totals = Effect.map(node.measures, (measures) => readTotals(measures, sources))
  let samples: ReadonlyArray<Totals> = [yield* totals]
  const reportClocks = makeClockReport()
  const sample = Effect.gen(function*() {
    samples = [...samples, yield* totals].slice(-samplesMax)
    yield* reportClocks(yield* outlineOf(node))
  })
  yield* Effect.forkScoped(Housekeeping.every(sampleEveryMs, sample))
  const status = Effect.zipWith(node.status, totals, (status, now) => {
    const backups = sources.backups?.()
    const archive = sources.archive?.()
    return { ...status, recent: countRecent(now, samples), ...(backups && { backups }), ...(archive && { archive }) }
  })
  return { ...node, status }
})
