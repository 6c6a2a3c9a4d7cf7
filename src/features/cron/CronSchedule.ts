/**
 * Schedules as they are stored, and their *occurrences*: the times at which a job is due.
 *
 * When the clocks of the time zone change, occurrences follow cron(8). A schedule whose hour is `*`
 * uses the new time at once. With fixed hours, a time that comes twice counts once, and a skipped
 * time moves by the size of the change: 2:30 becomes 3:30.
 */
import * as Cron from "effect/Cron"
import * as DateTime from "effect/DateTime"
import * as Option from "effect/Option"
import * as Result from "effect/Result"
import * as Schema from "effect/Schema"
import { CronCalendar, needsBoth } from "./CronCalendar.ts"
import * as CronText from "./CronText.ts"
import * as ZoneOffsets from "./ZoneOffsets.ts"

/** A schedule as the store has it. */
export const StoredSchedule = Schema.Struct({
  /** A cron expression, such as `*\/5 * * * *`. */
  schedule: Schema.String,
  timeZone: Schema.String,
  /**
   * True if the day of the month and the weekday must both match. A cron expression can't say so.
   */
  and: Schema.optionalKey(Schema.Boolean),
  onDstOverlap: Schema.optionalKey(Schema.Literals(["earlier", "later", "both"]))
})
export type StoredSchedule = typeof StoredSchedule.Type

export const isSame = (a: StoredSchedule, b: StoredSchedule): boolean =>
  a.schedule === b.schedule && a.timeZone === b.timeZone && a.and === b.and && a.onDstOverlap === b.onDstOverlap

const describe = (cron: Cron.Cron, schedule: string): StoredSchedule => ({
  schedule,
  timeZone: Option.match(cron.tz, { onNone: () => "UTC", onSome: DateTime.zoneToString }),
  ...(needsBoth(cron) ? { and: true } : {}),
  ...(cron.onDstOverlap === "earlier" ? {} : { onDstOverlap: cron.onDstOverlap })
})

const makeCalendar = ({ and, schedule }: StoredSchedule): CronCalendar =>
  new CronCalendar(Cron.parseUnsafe(schedule), and)

/** Converts a program's schedule to its stored form, or returns the problem with it. */
export const make = (
  given: string | Cron.Cron,
  timeZone: string | undefined
): Result.Result<StoredSchedule, string> => {
  if (Cron.isCron(given)) {
    if (Option.isSome(given.tz) && timeZone !== undefined) {
      return Result.fail("the Cron has a time zone already; leave out the option timeZone")
    }
    const schedule = Cron.format(given)
    return Option.isSome(given.tz)
      ? possible(describe(given, schedule), schedule)
      : Result.flatMap(
        checkTimeZone(timeZone),
        (zone) => possible({ ...describe(given, schedule), timeZone: zone }, schedule)
      )
  }
  if (typeof given !== "string") return Result.fail("a schedule is a Cron or text, such as \"0 3 * * *\"")
  return Result.flatMap(checkTimeZone(timeZone), (zone) =>
    Result.flatMap(
      CronText.read(given),
      (schedule) => possible(describe(Cron.parseUnsafe(schedule, zone), schedule), given)
    ))
}

/** Refuses a schedule that never matches, such as one for 30 February. */
const possible = (schedule: StoredSchedule, given: string): Result.Result<StoredSchedule, string> =>
  makeCalendar(schedule).from(0) === Infinity
    ? Result.fail(`the schedule ${JSON.stringify(given)} would never run, because none of its months has such a day`)
    : Result.succeed(schedule)

const checkTimeZone = (given: string | undefined): Result.Result<string, string> => {
  const zone = given ?? "UTC"
  return typeof zone === "string" && ZoneOffsets.named(zone) !== undefined
    ? Result.succeed(zone)
    : Result.fail(`there is no time zone ${JSON.stringify(given)}; use a name such as "Europe/Berlin", or "+02:00"`)
}

/**
 * `Occurrences.between` needs the latest occurrences of a range. It steps forward through at most
 * this many, and then searches backward from the end of the range instead.
 */
const stepsMax = 100

/** An upper bound for how far a time zone's clocks move in one change. */
const shiftMsMax = 86_400_000

/** A change of a time zone's clocks. Offsets are local time minus UTC. */
interface Change {
  readonly atMs: number
  readonly offsetBeforeMs: number
  readonly offsetMs: number
}

/** The occurrences of a schedule. All times are in milliseconds since 1970. */
export class Occurrences {
  readonly #calendar: CronCalendar
  readonly #zone: ZoneOffsets.ZoneOffsets
  /** If the clocks are set back, a local time comes twice. This says which of the two counts. */
  readonly #repeated: "earlier" | "later" | "both"
  /** True if a time that the clocks skip is run after the change, instead of being left out. */
  readonly #hasSkipped: boolean

  constructor(stored: StoredSchedule) {
    const { onDstOverlap, schedule, timeZone } = stored
    this.#calendar = makeCalendar(stored)
    this.#zone = ZoneOffsets.named(timeZone) ?? ZoneOffsets.utc
    const [hour = ""] = schedule.trim().split(/\s+/).slice(-4)
    const isFrequent = hour.startsWith("*") || this.#calendar.hasAllHours
    this.#repeated = onDstOverlap ?? (isFrequent ? "both" : "earlier")
    this.#hasSkipped = !isFrequent
  }

  /** Returns the first occurrence after `ms`, or `Infinity` at the end of the schedule. */
  after(ms: number): number {
    const startMs = Math.floor(ms / 1000) * 1000 + 1000
    let change: Change | undefined
    for (let stretch = this.#zone(startMs - shiftMsMax);; stretch = this.#zone(stretch.toMs)) {
      const { fromMs, offsetMs, toMs } = stretch
      if (change?.offsetMs !== offsetMs) {
        change = { atMs: fromMs, offsetBeforeMs: change?.offsetMs ?? offsetMs, offsetMs }
      }
      if (toMs <= startMs) continue
      const found = this.#since(change, Math.max(startMs, fromMs))
      if (found === Infinity || toMs === Infinity) return found
      const isRepeated = this.#repeated === "later" && found + offsetMs >= toMs + this.#zone(toMs).offsetMs
      if (found < toMs && !isRepeated) return found
    }
  }

  /**
   * Returns the first occurrence from `ms` on, assuming that the given change of the clocks is the
   * last one.
   */
  #since({ atMs, offsetBeforeMs, offsetMs }: Change, ms: number): number {
    // After the clocks are set back, the local times before `shownMs` come a second time. With
    // "earlier", only their first occurrence counts, so the search starts at `shownMs` or later.
    const shownMs = this.#repeated === "earlier" ? atMs + offsetBeforeMs : -Infinity
    const found = this.#calendar.from(Math.max(ms + offsetMs, shownMs)) - offsetMs
    if (!this.#hasSkipped || offsetMs <= offsetBeforeMs) return found
    const skipped = this.#calendar.from(ms + offsetBeforeMs)
    return skipped < atMs + offsetMs ? Math.min(found, skipped - offsetBeforeMs) : found
  }

  has(ms: number): boolean {
    return this.after(ms - 1) === ms
  }

  /** Returns the latest occurrences after `fromMs`, up to and including `toMs`, at most `max`. */
  between(fromMs: number, toMs: number, max: number): ReadonlyArray<number> {
    const found: Array<number> = []
    for (let at = this.after(fromMs); at <= toMs; at = this.after(at)) {
      found.push(at)
      if (found.length === stepsMax) return [...found, ...this.#latest(at, toMs, max)].slice(-max)
    }
    return found.slice(-max)
  }

  #latest(fromMs: number, toMs: number, max: number): ReadonlyArray<number> {
    const found: Array<number> = []
    for (let at = this.last(fromMs, toMs); at !== undefined && found.length < max; at = this.last(fromMs, at - 1)) {
      found.unshift(at)
    }
    return found
  }

  /** Searches for the last occurrence after `fromMs`, up to and including `toMs`. */
  last(fromMs: number, toMs: number): number | undefined {
    let before = toMs
    let behind = toMs
    // Step back, doubling the step each time, so that the cost depends on how far back the
    // occurrence is and not on the size of the range.
    for (let stepMs = 1000; this.after(before) > toMs; stepMs *= 2) {
      if (before <= fromMs) return undefined
      behind = before
      before = Math.max(fromMs, before - stepMs)
    }
    // Bisect down to one second, which holds at most one occurrence.
    while (behind - before > 1000) {
      const middle = Math.floor((before + behind) / 2)
      if (this.after(middle) <= toMs) before = middle
      else behind = middle
    }
    return this.after(before)
  }
}
