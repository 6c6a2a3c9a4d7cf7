/** Parses the text with which a user chooses a time of an archive. */
import * as Durations from "../../../services/options/Durations.ts"

const agoPattern = /^(.+?)\s+ago$/i

/** Returns true for a time that is relative to the present, such as "10 minutes ago". */
export const isRelative = (text: string): boolean => agoPattern.test(text.trim())

const timePattern =
  /^(\d{4}-\d\d-\d\d)[T ](\d\d:\d\d)(?:(:\d\d)(?:[.,](\d+))?)? ?(Z|UTC|[+-](?:[01]\d|2[0-3])(?::?[0-5]\d)?)?$/

const forms = "such as 2026-12-29T14:03:07Z, \"2026-12-29 15:03:07.250+01:00\" or \"10 minutes ago\""

const offsetMs = (zone: string): number => {
  const [, sign, hours = "0", minutes = "0"] = /^([+-])(\d\d):?(\d\d)?$/.exec(zone) ?? []
  return (sign === "-" ? -60_000 : 60_000) * (60 * Number(hours) + Number(minutes))
}

/** Returns milliseconds since 1970, rounded down, or the problem. */
export const parse = (given: string, nowMs: number): number | string => {
  const text = given.trim()
  const [, ago] = agoPattern.exec(text) ?? []
  if (ago !== undefined) {
    const ms = Durations.toMs(ago.toLowerCase())
    return ms >= 0 && ms <= nowMs
      ? Math.floor(nowMs - ms)
      : "expected one number and its unit, such as \"90s ago\", \"10 minutes ago\" or \"1.5 days ago\""
  }
  const [, date, minute, second = ":00", fraction = "", zone] = timePattern.exec(text.toUpperCase()) ?? []
  if (date === undefined) return `expected a time with a zone, ${forms}`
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
