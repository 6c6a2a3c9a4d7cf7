/** The flags `--at` and `--at-revision`, which choose a moment of an archive. */
import * as Flag from "effect/cli/Flag"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import type { Moment } from "../../features/archive/reading/RestorePlan.ts"
import * as Durations from "../../services/options/Durations.ts"
import { shellWord } from "../../services/text/Wording.ts"
import { type CommandFailed, usageError } from "../ExitCodes.ts"
import * as WholeNumber from "../text/WholeNumber.ts"

export const flags = {
  at: Flag.String("at").pipe(
    Flag.withMetavar("time"),
    Flag.optional,
    Flag.withDescription(
      "The moment of the archive: a time with a zone, such as 2026-12-29T14:03:07Z, or \"10 minutes ago\"; default: the end of the archive"
    )
  ),
  atRevision: WholeNumber.flag("at-revision").pipe(
    Flag.optional,
    Flag.withDescription("The last revision to take from the archive, instead of --at")
  )
}

export interface Flags {
  readonly at: Option.Option<string>
  readonly atRevision: Option.Option<number>
}

/** Returns the name of the flag that was given, if any. */
export const givenFlag = ({ at, atRevision }: Flags): string | undefined =>
  Option.isSome(at) ? "--at" : Option.isSome(atRevision) ? "--at-revision" : undefined

const agoPattern = /^(.+?)\s+ago$/i

/** Returns true if `--at` is relative to the present time, such as "10 minutes ago". */
export const isRelative = ({ at }: Flags): boolean => Option.exists(at, (text) => agoPattern.test(text.trim()))

const timePattern =
  /^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d)(?:(:\d\d)(?:[.,](\d+))?)? ?(Z|UTC|[+-](?:[01]\d|2[0-3])(?::?[0-5]\d)?)?$/

const forms = "such as 2026-12-29T14:03:07Z, \"2026-12-29 15:03:07.250+01:00\" or \"10 minutes ago\""

const offsetMs = (zone: string): number => {
  const [, sign, hours = "0", minutes = "0"] = /^([+-])(\d\d):?(\d\d)?$/.exec(zone) ?? []
  return (sign === "-" ? -60_000 : 60_000) * (60 * Number(hours) + Number(minutes))
}

/** Returns milliseconds since 1970, rounded down, or the problem. */
const parseTime = (text: string, nowMs: number): number | string => {
  const [, ago] = agoPattern.exec(text) ?? []
  if (ago !== undefined) {
    const ms = Durations.toMs(ago.toLowerCase())
    return ms >= 0 && ms <= nowMs
      ? Math.floor(nowMs - ms)
      : "expected one number and its unit, such as \"90s ago\", \"10 minutes ago\" or \"1.5 days ago\""
  }
  const [, date, minute, second = ":00", fraction = "", zone] = timePattern.exec(text.toUpperCase()) ?? []
  if (date === undefined) {
    return `expected a time with a zone, ${forms}${/^\d+$/.test(text) ? ". For a revision, use --at-revision" : ""}`
  }
  const local = `${date}T${minute}${second}`
  const utc = `${local}.${fraction.padEnd(3, "0").slice(0, 3)}Z`
  const ms = Date.parse(utc)
  // `Date.parse` turns an impossible date such as February 30 into a day in March. Detect that by
  // formatting the result and comparing it with the input.
  if (Number.isNaN(ms) || new Date(ms).toISOString() !== utc) {
    return `there is no such date or time. Expected one ${forms}`
  }
  return zone === undefined
    ? `the time has no zone. Add Z for UTC or an offset, as in ${local}Z or ${local}+01:00`
    : ms - offsetMs(zone)
}

/** Returns the moment that the flags choose, which is the end of the archive without them. */
export const parse = Effect.fnUntraced(function*({ at, atRevision }: Flags): Effect.fn.Return<Moment, CommandFailed> {
  if (Option.isSome(atRevision)) {
    const index = atRevision.value
    if (Option.isSome(at)) {
      return yield* usageError(
        "--at and --at-revision exclude each other. Use --at for a time, --at-revision for an exact revision, or " +
          "neither for the end of the archive"
      )
    }
    return index >= 0 ? { index } : yield* usageError(`--at-revision ${index}: expected a whole number from 0`)
  }
  if (Option.isNone(at)) return {}
  const timeMs = parseTime(at.value.trim(), yield* Clock.currentTimeMillis)
  return typeof timeMs === "number" ? { timeMs } : yield* usageError(`--at ${shellWord(at.value)}: ${timeMs}`)
})
