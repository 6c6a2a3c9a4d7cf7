/**
 * Finds the part of an archive from which a requested time or index can be restored, or explains
 * what can be restored instead. A *history* is the folder with one cluster's objects. A *period* is
 * a part of a history that begins with a snapshot and has no gap (`Periods.ts`).
 */
import type { LogIndex } from "../../../domain/Entry.ts"
import { listed } from "../../../services/text/Wording.ts"
import { ArchiveError } from "../Archive.ts"
import type { Range } from "../formats/ObjectNames.ts"
import { skewMsMax } from "./CommitTimes.ts"
import * as Periods from "./Periods.ts"
import { formatTime, type Listing, type Period } from "./Periods.ts"

/** The point to restore: a time or a log index. With neither, it is the end of the archive. */
export type Moment =
  | { readonly timeMs?: undefined; readonly index?: undefined }
  | { readonly timeMs: number; readonly index?: undefined }
  | { readonly timeMs?: undefined; readonly index: LogIndex }

/** Returns the path or URL of a history's own folder in the archive at `location`. */
export const locationOf = (location: string, history: string): string =>
  history === "" ? location : `${location}/${history}`

const notRestorable = (message: string): ArchiveError => new ArchiveError({ reason: "NotRestorable", message })

export const empty = (location: string): ArchiveError =>
  notRestorable(
    `${location} contains no archive. Use the location that the servers have as --archive; a new archive is empty ` +
      "until their first upload"
  )

export const describeMoment = ({ index, timeMs }: Moment): string =>
  timeMs !== undefined ? formatTime(timeMs) : index !== undefined ? `revision ${index}` : "the end"

export const covers = ({ first, fromMs, last, toMs }: Period, { index, timeMs }: Moment): boolean =>
  timeMs !== undefined ? fromMs <= timeMs && timeMs <= toMs : index !== undefined && first <= index && index <= last

/** The most periods of a history, or revisions, that one message lists. */
const listedMax = 10

/** Returns a line for each of the latest periods. */
export const describePeriods = (listing: Listing): ReadonlyArray<string> => {
  const periods = Periods.of(listing)
  return [
    ...(periods.length === 0 ? ["nothing, because there is no intact snapshot"] : []),
    ...(periods.length > listedMax ? ["… (titan snapshot status lists earlier periods)"] : []),
    ...periods.slice(-listedMax).map(Periods.describe)
  ]
}

const flagOf = ({ timeMs }: Moment): string => timeMs === undefined ? "--at-revision" : "--at"

/** Says why none of the periods covers the moment. */
const whyNot = (listing: Listing, moment: Moment): string => {
  const { index, timeMs } = moment
  const periods = Periods.of(listing)
  if (periods.length === 0) return "a restore needs a snapshot, which a running cluster uploads by itself"
  if (periods.every(({ first, fromMs }) => timeMs === undefined ? (index ?? 0) < first : timeMs < fromMs)) {
    return "the archive begins later"
  }
  const isAfter = periods.every(({ last, toMs }) => timeMs === undefined ? (index ?? 0) > last : timeMs > toMs)
  const isComplete = periods.at(-1)?.last === Periods.lastIndex(listing)
  return isAfter && isComplete
    ? `nothing later is archived. Leave out ${flagOf(moment)} to restore all archived writes`
    : "the archive has a gap there"
}

const outside = (location: string, listing: Listing, moment: Moment, why: string): string =>
  [
    `${location} can't restore ${describeMoment(moment)}: ${why}. You can restore these periods:`,
    ...describePeriods(listing)
  ].join("\n  ")

/**
 * Returns the periods from which the moment can be restored without the damaged objects. `damage`
 * maps the name of each such object to its error message. Several periods can match only if the
 * moment is a time, and the servers' clocks differed then.
 */
export const choosePeriods = (
  location: string,
  listing: Listing,
  damage: ReadonlyMap<string, string>,
  moment: Moment
): ReadonlyArray<Period> | ArchiveError => {
  const intact = Periods.without(listing, damage)
  const periods = Periods.of(intact)
  const refuse = (message: string): ArchiveError =>
    damage.size === 0
      ? notRestorable(message)
      : new ArchiveError({ reason: "Damaged", message: [message, ...damage.values()].join("\n") })
  const why = (): string => damage.size === 0 ? whyNot(intact, moment) : "it needs an object that is damaged"
  const last = periods.at(-1)
  if (last === undefined) return refuse([`${location} can't restore anything`, why()].join(": "))
  if (moment.timeMs === undefined && moment.index === undefined) {
    const end = Periods.lastIndex(listing)
    if (last.last === end) return [last]
    const next = intact.logs.reduce((low, { first }) => first > last.last ? Math.min(low, first) : low, end + 1)
    const lack = damage.size === 0 ? "lacks" : "has no intact copy of"
    const missing = Periods.describeRange({ first: last.last + 1, last: next - 1 })
    return refuse(
      `${location} goes up to revision ${end}, but ${lack} ${missing}. To accept the loss of all writes after ` +
        `revision ${last.last}, use --at-revision ${last.last}`
    )
  }
  const fitting = periods.filter((period) => covers(period, moment))
  const [first, ...others] = fitting
  if (first === undefined) return refuse(outside(location, intact, moment, why()))
  return others.every(({ fromMs }) => first.toMs - fromMs <= skewMsMax) ? [first] : fitting
}

/** Returns the error for a time that matches several revisions, because clocks went back. */
export const ambiguous = (location: string, moment: Moment, indices: ReadonlyArray<LogIndex>): ArchiveError => {
  const shown = indices.length > listedMax ? [...indices.slice(0, listedMax - 1), ...indices.slice(-1)] : indices
  return notRestorable(
    `${location} has ${describeMoment(moment)} more than once, because a clock jumped or the clocks of the servers ` +
      `differed. Use --at-revision with ${listed(shown.map(String), "or")}`
  )
}

/**
 * Returns the error for a requested time that may fall among entries whose exact commit times were
 * not recorded.
 */
export const undated = (location: string, moment: Moment, { first, last }: Range): ArchiveError =>
  notRestorable(
    `${location} can't tell which of the revisions ${first} to ${last} were committed by ${describeMoment(moment)}, ` +
      `because their leader had no archive or ran a release before 0.4.0. Use --at-revision: ${
        first - 1
      } has none of them, and ${last} has all`
  )
