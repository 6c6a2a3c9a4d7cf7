/**
 * Works out which times and indices can be restored from an archive, using only object names.
 *
 * A *history* is the folder with one cluster's objects: *bases* (snapshots) and *logs* (ranges of
 * committed entries). A *period* is a restorable range. It begins at a base, and ends where the
 * logs after that base end or have a gap.
 */
import type { LogIndex } from "../../../domain/Entry.ts"
import { timeText } from "../../../layers/wire/RestoredId.ts"
import { type Base, covered, type LogPart, type Range } from "../formats/ObjectNames.ts"
import * as CommitTimes from "./CommitTimes.ts"

/** The objects of one history. */
export interface Listing {
  readonly history: string
  /** Ordered by index. */
  readonly bases: ReadonlyArray<Base>
  /** In a long history, some items are runs, each of which stands for many logs (`Runs.ts`). */
  readonly logs: ReadonlyArray<LogPart>
}

/**
 * A part of a history without gaps. Every index from `first` to `last`, and every time from
 * `fromMs` to `toMs`, can be restored, including both ends.
 */
export interface Period extends Range {
  readonly fromMs: number
  readonly toMs: number
  /** The period's bases, ordered by index. The earliest has the index `first`. */
  readonly bases: ReadonlyArray<Base>
  /** The logs with entries after `first`, up to `last`. */
  readonly logs: ReadonlyArray<LogPart>
}

export const without = ({ bases, history, logs }: Listing, names: Pick<ReadonlySet<string>, "has">): Listing => ({
  history,
  bases: bases.filter(({ name }) => !names.has(name)),
  logs: logs.filter(({ name }) => !names.has(name))
})

/** Returns the periods in the order of their indices. */
export const of = ({ bases, logs }: Listing): ReadonlyArray<Period> => {
  const ranges = covered(logs)
  const reach = ({ index }: Base): LogIndex =>
    ranges.find(({ first, last }) => first <= index + 1 && index < last)?.last ?? index
  return [...new Set(bases.map(reach))].map((last) => {
    const own = bases.filter((base) => reach(base) === last)
    const first = own[0]?.index ?? last
    const within = logs.filter((log) => log.last > first && log.first <= last)
    const fromMs = own.reduce((lowest, { timeMs }) => Math.min(lowest, timeMs), Infinity)
    const toMs = Math.max(fromMs, CommitTimes.endMs(within, { first: first + 1, last }))
    return { first, last, fromMs, toMs, bases: own, logs: within }
  })
}

/** Returns the highest index of any object, whether a period reaches it or not. */
export const lastIndex = ({ bases, logs }: Listing): LogIndex =>
  logs.reduce((highest, { last }) => Math.max(highest, last), bases.at(-1)?.index ?? 0)

/** Returns the earliest and the latest time of a history's objects. It must have at least one. */
export const timesOf = ({ bases, logs }: Listing): { readonly fromMs: number; readonly toMs: number } => {
  const times = [...bases.map(({ timeMs }) => timeMs), ...logs.flatMap((log) => [log.earliestMs, log.latestMs])]
  return { fromMs: times.reduce((a, b) => Math.min(a, b)), toMs: times.reduce((a, b) => Math.max(a, b)) }
}

/** Returns the indices between the periods and after them, up to `end`. */
export const gaps = (periods: ReadonlyArray<Period>, end: LogIndex): ReadonlyArray<Range> =>
  periods.map(({ last }, i) => ({ first: last + 1, last: (periods[i + 1]?.first ?? end + 1) - 1 }))
    .filter(({ first, last }) => first <= last)

/** The entries that a restore takes from one log. */
export interface Link extends Range {
  readonly log: LogPart
}

/** Chooses as few logs as possible for the entries of `range`. Ends early at a gap. */
export const chain = (logs: ReadonlyArray<LogPart>, range: Range): ReadonlyArray<Link> => {
  const links: Array<Link> = []
  let first = range.first
  let best: LogPart | undefined
  const take = (): void => {
    if (best === undefined || best.last < first || first > range.last) return
    const last = Math.min(best.last, range.last)
    links.push({ log: best, first, last })
    first = last + 1
  }
  for (const log of logs.toSorted((a, b) => a.first - b.first)) {
    if (log.first > first) take()
    if (log.first > first) return links
    if (best === undefined || log.last > best.last) best = log
  }
  take()
  return links
}

/**
 * The latest time that a `Date` can hold. `formatTime` caps times at this value, because an object
 * that Titan didn't write may have a later time in its name.
 */
const dateMsMax = 8.64e15

/**
 * Formats a time so that an operator can pass it to the flag `--at` and get the same millisecond.
 */
export const formatTime = (timeMs: number): string => timeText(Math.min(timeMs, dateMsMax))

export const describeRange = ({ first, last }: Range): string =>
  first === last ? `revision ${first}` : `revisions ${first} to ${last}`

export const describe = ({ first, fromMs, last, toMs }: Period): string =>
  `${formatTime(fromMs)} to ${formatTime(toMs)} (revisions ${first} to ${last})`
