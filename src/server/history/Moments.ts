/** Turns the times and indices that a program passes to a replay into moments of an archive. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type { LogIndex } from "../../domain/Entry.ts"
import type { Archive, ArchiveError } from "../../features/archive/Archive.ts"
import * as HistoryChoice from "../../features/archive/reading/HistoryChoice.ts"
import * as Periods from "../../features/archive/reading/Periods.ts"
import * as RestorePlan from "../../features/archive/reading/RestorePlan.ts"
import * as TimeText from "../../features/archive/reading/TimeText.ts"
import { propertiesOf } from "../../support/Properties.ts"
import { type HistoryError, notKept } from "./HistoryError.ts"

/**
 * A point in a cluster's history. A number is a log index. A time is a `Date`, Effect's `DateTime`,
 * Temporal's `Instant` or `ZonedDateTime`, or a text with a zone, such as
 * `"2027-03-03T23:59:59+01:00"` or `"10 minutes ago"`.
 *
 * @category options
 * @since 0.8.0
 */
export type Moment = LogIndex | Date | string | { readonly epochMilliseconds: number }

/** Returns a time in milliseconds since 1970, or throws a `TypeError` that names the option. */
export const timeOf = (option: string, time: unknown, nowMs: number): number => {
  if (typeof time === "string") {
    const parsed = TimeText.parse(time, nowMs)
    if (typeof parsed === "number") return parsed
    throw new TypeError(`${option} is ${JSON.stringify(time)}: ${parsed}`)
  }
  const timeMs = time instanceof Date ? time.getTime() : propertiesOf(time).epochMilliseconds
  if (typeof timeMs === "number" && Math.abs(timeMs) <= 8.64e15) return Math.floor(timeMs)
  throw new TypeError(`${option} must be an index of the log, a valid Date, or another time with a zone`)
}

/** Returns the periods of an archive. Fails unless one of them covers the moment. */
export const requireCovered = Effect.fnUntraced(function*(
  archive: Archive["Service"],
  moment: RestorePlan.Moment
): Effect.fn.Return<ReadonlyArray<Periods.Period>, ArchiveError | HistoryError> {
  const listing = yield* HistoryChoice.only(archive)
  const periods = Periods.of(listing)
  if (periods.some((period) => RestorePlan.covers(period, moment))) return periods
  const { timeMs } = moment
  const isLater = timeMs !== undefined && periods.length > 0 && periods.every(({ toMs }) => toMs < timeMs)
  const advice = timeMs === undefined
    ? "A number is an index of the log; for a time, pass a Date. "
    : isLater
    ? "It has no later write yet, so it can't tell what happened until then. If the cluster is idle, write anything, "
      + "and try again in a few seconds. "
    : ""
  const problem = `${archive.location} doesn't cover ${RestorePlan.describeMoment(moment)}. ${advice}It covers:`
  return yield* notKept([problem, ...RestorePlan.describePeriods(listing)].join("\n  "))
})

/** Converts a moment to the form that the reader of an archive takes. */
export const resolve = (option: string, moment: Moment): Effect.Effect<RestorePlan.Moment> =>
  typeof moment === "number"
    ? Effect.succeed({ index: moment })
    : Effect.map(Clock.currentTimeMillis, (nowMs) => ({ timeMs: timeOf(option, moment, nowMs) }))
