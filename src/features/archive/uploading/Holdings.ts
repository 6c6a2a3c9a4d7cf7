/**
 * Describes the objects that a server knows to be in its cluster's archive, and decides what to
 * upload next. A *base* is a snapshot in the archive, and a *log* is an object with committed
 * entries.
 */
import type { LogIndex } from "../../../domain/Entry.ts"
import { type Base, covered, type LogPart, type Range, reach } from "../formats/ObjectNames.ts"
import { baseEveryMsMin, logBytesPerBase, logsPerBaseMax } from "../Limits.ts"
import * as Runs from "../reading/Runs.ts"

export interface Holdings {
  /**
   * The known snapshots, ordered by index: the first one, the latest ones, and a sample of those in
   * between (`KnownBases.ts`).
   */
  readonly bases: ReadonlyArray<Base>
  /**
   * The logs that this server knows to be in the archive. They include every log after the latest
   * base, and every log with entries that this server still has.
   */
  readonly logs: ReadonlyArray<LogPart>
}

/** Returns the latest index that a restore reaches, or `undefined` without a base. */
export const restorable = ({ bases, logs }: Holdings): LogIndex | undefined => {
  const latest = bases.at(-1)
  return latest && reach(logs, latest.index)
}

/**
 * Returns the first range of entries after `index` that this server has (`available`), but that
 * none of `logs` contains.
 */
export const findMissing = (
  logs: ReadonlyArray<Range>,
  available: ReadonlyArray<Range>,
  index: LogIndex
): Range | undefined => {
  const stored = covered(logs)
  for (const range of available) {
    const first = reach(stored, Math.max(index, range.first - 1)) + 1
    const next = stored.find((one) => one.first > first)?.first ?? Infinity
    if (first <= range.last) return { first, last: Math.min(range.last, next - 1) }
  }
  return undefined
}

/** Entries that are missing from the archive, so that a restore can't replay past them. */
export interface Gap {
  readonly afterIndex: LogIndex
  /** The first time after the gap that can be restored, in milliseconds since 1970. */
  readonly timeMs: number
}

/** Returns the latest gap between two bases. */
export const findGap = (bases: ReadonlyArray<Base>, ranges: ReadonlyArray<Range>): Gap | undefined => {
  const stored = covered(ranges)
  return bases.slice(1)
    .map(({ index, timeMs }, i) => ({ index, timeMs, afterIndex: reach(stored, bases[i]?.index ?? index) }))
    .findLast(({ afterIndex, index }) => afterIndex < index)
}

/** The facts about this server from which `baseReason` decides whether a new base is needed. */
export interface Present {
  readonly available: ReadonlyArray<Range>
  readonly commitIndex: LogIndex
  readonly timeMs: number
  readonly keepMs: number
  /** Another version of a user's program may have applied the entries up to this index. */
  readonly deployedIndex: LogIndex
}

/**
 * Returns why the archive needs a new base (a snapshot), or `undefined` if it needs none:
 *
 * - `First`: the archive has no base yet.
 * - `Gap`: the archive lacks entries after the latest base, and this server doesn't have them.
 * - `Due`: a restore would have to replay too many entries, or entries that another version of the
 *   user's program may have applied. A base is also due if the latest one is a quarter of `keepMs`
 *   old, because old objects can expire only once a newer base replaces them.
 */
export const baseReason = (
  { bases, logs }: Holdings,
  { available, commitIndex, deployedIndex, keepMs, timeMs }: Present
): "First" | "Gap" | "Due" | undefined => {
  const latest = bases.at(-1)
  if (latest === undefined) return "First"
  if (commitIndex <= latest.index) return undefined
  if (reach([...logs, ...available], latest.index) < commitIndex) return "Gap"
  // Use the absolute age. Otherwise a base whose time is in the future would stay the latest one
  // until the clock gets there.
  const ageMs = Math.abs(timeMs - latest.timeMs)
  const later = logs.filter(({ last }) => last > latest.index)
  const logBytes = later.reduce((sum, { sizeBytes }) => sum + sizeBytes, 0)
  const hasMany = later.reduce((sum, log) => sum + Runs.countOf(log), 0) >= logsPerBaseMax
  const isLong = (hasMany || logBytes >= Math.max(logBytesPerBase, latest.sizeBytes / 2)) && ageMs >= baseEveryMsMin
  return isLong || latest.index < deployedIndex || ageMs >= keepMs / 4 ? "Due" : undefined
}
