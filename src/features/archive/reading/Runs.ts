/**
 * Saves memory when an archive has very many *logs*, which are objects with committed entries.
 * Consecutive logs in a listing are *folded* into one summary, called a *run*.
 *
 * A run looks like one large log, so the code that plans a restore treats both alike. A run can't
 * be downloaded: a reader first *unfolds* it, by listing the run's logs again.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { Archive, ArchiveError } from "../Archive.ts"
import type { Base, LogPart, Range } from "../formats/ObjectNames.ts"
import * as ObjectNames from "../formats/ObjectNames.ts"
import * as Proof from "../formats/Proof.ts"

interface Run extends LogPart {
  readonly count: number
}

/** The most logs in a run, which is one page of a list from S3. */
const runLogsMax = 1000

export const isRun = (log: LogPart): log is Run => "count" in log

export const countOf = (log: LogPart): number => isRun(log) ? log.count : 1

export const overlap = (a: Range, b: Range): boolean => a.first <= b.last && b.first <= a.last

const continues = (a: LogPart | undefined, b: LogPart | undefined): boolean =>
  a !== undefined && b !== undefined && b.first === a.last + 1 && b.earliestMs >= a.latestMs &&
  Proof.follows(a.proof, b.proof)

const join = (a: LogPart, b: LogPart): Run => ({
  ...b,
  name: `the logs up to ${b.name}`,
  first: a.first,
  // Drop the hashes, which serve to detect logs that a copy of the cluster has uploaded. Logs are
  // joined only if each begins with the hash at which the previous one ends, so the logs of a run
  // can't contradict each other.
  proof: undefined,
  earliestMs: a.earliestMs,
  sizeBytes: a.sizeBytes + b.sizeBytes,
  count: countOf(a) + 1
})

/**
 * Folds the first `runLogsMax` logs into runs. A log stays separate if it is next to a base (a
 * snapshot) or a gap, or if it overlaps another log.
 */
const fold = (logs: ReadonlyArray<LogPart>, bases: ReadonlyArray<Base>): ReadonlyArray<LogPart> => {
  const all = { first: logs[0]?.last ?? 0, last: logs.at(-1)?.last ?? 0 }
  const edges = [
    ...bases.filter(({ index }) => all.first <= index && index <= all.last)
      .map(({ index }) => ({ first: index, last: index + 1 })),
    ...logs.filter((log, i) => !continues(logs[i - 1], log) || !continues(log, logs[i + 1]))
  ]
  const folded: Array<LogPart> = []
  let canGrow = false
  for (const log of logs.slice(0, runLogsMax)) {
    const isInner = !edges.some((edge) => edge === log || overlap(edge, log))
    const previous = canGrow && isInner ? folded.pop() : undefined
    folded.push(previous === undefined ? log : join(previous, log))
    canGrow = isInner
  }
  // Copy the names, because a substring can keep the whole page of the listing in memory.
  return structuredClone(folded)
}

/** Collects a list of logs. The latest `runLogsMax` are never folded. */
export const collect = Effect.fnUntraced(function*(
  logs: Stream.Stream<LogPart, ArchiveError>,
  bases: ReadonlyArray<Base>
): Effect.fn.Return<ReadonlyArray<LogPart>, ArchiveError> {
  const folded: Array<LogPart> = []
  let latest: Array<LogPart> = []
  yield* Stream.runForEachArray(logs, (page) =>
    Effect.sync(() => {
      for (const log of page) {
        if (latest.push(log) < 2 * runLogsMax) continue
        folded.push(...fold(latest, bases))
        latest = latest.slice(runLogsMax)
      }
    }))
  return [...folded, ...latest]
})

/**
 * Returns the index ranges that may contain the entry for `timeMs`, so that a reader knows which
 * runs to unfold.
 */
export const crossings = (logs: ReadonlyArray<LogPart>, timeMs: number): ReadonlyArray<Range> =>
  logs.filter(({ earliestMs, latestMs }, i) =>
    earliestMs <= timeMs && timeMs < Math.max(latestMs, logs[i + 1]?.latestMs ?? Infinity)
  ).map(({ first, last }) => ({ first: first - 1, last: last + 1 }))

/** Lists the logs that end within `range`. */
export const logsOf = (
  archive: Archive["Service"],
  history: string,
  range: Range
): Stream.Stream<LogPart, ArchiveError> =>
  Stream.takeWhile(ObjectNames.logs(archive, history, range.first), ({ last }) => last <= range.last)

/**
 * Replaces each run for which `isNeeded` is true by its single logs, listed anew from the archive.
 */
export const unfold = <A extends { readonly logs: ReadonlyArray<LogPart> }>(
  archive: Archive["Service"],
  history: string,
  holder: A,
  isNeeded: (run: LogPart) => boolean
): Effect.Effect<A, ArchiveError> => {
  const replace = (log: LogPart): Effect.Effect<ReadonlyArray<LogPart>, ArchiveError> =>
    isRun(log) && isNeeded(log) ? Stream.runCollect(logsOf(archive, history, log)) : Effect.succeed([log])
  return Effect.map(Effect.forEach(holder.logs, replace), (logs) => ({ ...holder, logs: logs.flat() }))
}
