/** Describes cron expressions in words. */
import { listed } from "../../../services/text/Wording.ts"

interface Field {
  readonly min: number
  readonly max: number
  readonly names?: ReadonlyArray<string>
}

const weekdays = ["Sunday", "Monday", "Tuesday", "Wednesday", "Thursday", "Friday", "Saturday"]
const months = [
  "January",
  "February",
  "March",
  "April",
  "May",
  "June",
  "July",
  "August",
  "September",
  "October",
  "November",
  "December"
]

const fields: ReadonlyArray<Field> = [
  { min: 0, max: 59 },
  { min: 0, max: 59 },
  { min: 0, max: 23 },
  { min: 1, max: 31 },
  { min: 1, max: 12, names: ["", ...months] },
  { min: 0, max: 7, names: weekdays }
]

/** The values that a field of the expression matches, or `undefined` for `*`. */
type Values = ReadonlyArray<number> | undefined

const parseNumber = (text: string, { names = [] }: Field): number => {
  const named = names.findIndex((name) => name !== "" && name.slice(0, 3).toLowerCase() === text.toLowerCase())
  return named === -1 ? Number(text) : named
}

const parsePart = (part: string, field: Field): ReadonlyArray<number> => {
  const [range = "", step = "1"] = part.split("/")
  const [first = "", last] = range.split("-")
  const from = range === "*" ? field.min : parseNumber(first, field)
  const end = range === "*" || (last === undefined && part.includes("/"))
    ? field.max
    : parseNumber(last ?? first, field)
  const count = Math.floor((end - from) / Number(step)) + 1
  return Array.from({ length: Math.max(0, count) || 0 }, (_, i) => from + i * Number(step))
}

const parse = (text: string, field: Field): Values =>
  text === "*"
    ? undefined
    : [...new Set(text.split(",").flatMap((part) => parsePart(part, field)))].toSorted((a, b) => a - b)

/**
 * Treats a field that lists all its values, such as the hours 0-23, like `*`. Don't use it for the
 * day of the month or of the week: if neither is `*`, cron runs on the days that match either one.
 */
const unlessAll = (values: Values, count: number): Values => values?.length === count ? undefined : values

const padded = (value: number): string => String(value).padStart(2, "0")

/**
 * Returns the step if the values begin at 0 and divide a field of `size` evenly, such as 15 for the
 * minutes 0, 15, 30, 45. Otherwise returns `undefined`.
 */
const stepOf = (values: ReadonlyArray<number>, size: number): number | undefined => {
  const step = size / values.length
  return values.length > 1 && values.every((value, i) => value === i * step) ? step : undefined
}

/**
 * A schedule with more times or minutes than this gets no description, because the list would be
 * too long.
 */
const listedMax = 6

const isRun = (values: ReadonlyArray<number>): boolean =>
  values.length > 2 && values.every((value, i) => value === (values[0] ?? 0) + i)

const hoursText = (hours: ReadonlyArray<number>): string | undefined => {
  const first = hours[0] ?? 0
  const last = hours.at(-1) ?? 0
  if (isRun(hours) || hours.length === 1) return ` from ${padded(first)}:00 to ${padded(last)}:59`
  return undefined
}

/**
 * Describes a schedule that runs at even intervals within the hour, such as "every 15 minutes from
 * 09:00 to 17:59".
 */
const often = (minutes: Values, hours: Values): string | undefined => {
  const step = minutes === undefined ? 1 : stepOf(minutes, 60)
  const within = hours === undefined ? "" : hoursText(hours)
  if (step === undefined || within === undefined) return undefined
  return `every ${step === 1 ? "minute" : `${step} minutes`}${within}`
}

const timeText = (minutes: Values, hours: Values): string | undefined => {
  if (minutes === undefined || stepOf(minutes, 60) !== undefined) return often(minutes, hours)
  if (minutes.length > listedMax) return undefined
  const past = listed(minutes.map(padded))
  if (hours === undefined) return past === "00" ? "every hour" : `every hour at minute ${past}`
  const step = stepOf(hours, 24)
  if (step !== undefined && minutes.length === 1) {
    return `every ${step} hours${past === "00" ? "" : ` at minute ${past}`}`
  }
  const times = hours.flatMap((hour) => minutes.map((minute) => `${padded(hour)}:${padded(minute)}`))
  return times.length <= listedMax ? `at ${listed(times)}` : undefined
}

const weekdayText = (days: ReadonlyArray<number>): string => {
  const unique = [...new Set(days.map((day) => day % 7))].toSorted((a, b) => a - b)
  if (isRun(unique)) return `${weekdays[unique[0] ?? 0]} to ${weekdays[unique.at(-1) ?? 0]}`
  return listed(unique.map((day) => weekdays[day] ?? ""))
}

const dayText = (days: Values, inMonths: Values, onWeekdays: Values): string | undefined => {
  // If both the day of the month and the weekday are set, the schedule runs on days that match
  // either. That case gets no description.
  if (days !== undefined && onWeekdays !== undefined) return undefined
  const monthNames = inMonths === undefined ? undefined : listed(inMonths.map((month) => months[month - 1] ?? ""))
  if (onWeekdays !== undefined) {
    return `${weekdayText(onWeekdays)}${monthNames === undefined ? "" : ` in ${monthNames}`}`
  }
  if (days === undefined) return monthNames === undefined ? "" : `each day in ${monthNames}`
  if (days.length > listedMax) return undefined
  return monthNames === undefined
    ? `on day ${listed(days.map(String))} of each month`
    : `on ${listed(days.map(String))} ${monthNames}`
}

/**
 * Describes a cron expression, such as "at 03:00, Monday to Friday". Returns `undefined` for
 * unusual expressions.
 */
export const inWords = (schedule: string): string | undefined => {
  const given = schedule.trim().split(/\s+/)
  if (given.length < 5 || given.length > 6) return undefined
  const all = given.length === 5 ? ["0", ...given] : given
  const [seconds, minutes, givenHours, days, givenMonths, onWeekdays] = all.map((text, i) =>
    parse(text, fields[i] ?? { min: 0, max: 0 })
  )
  const hours = unlessAll(givenHours, 24)
  const inMonths = unlessAll(givenMonths, 12)
  const isEverySecond = seconds === undefined || seconds.length > 1
  const step = seconds === undefined ? 1 : stepOf(seconds, 60)
  const dates = dayText(days, inMonths, onWeekdays)
  if (isEverySecond) {
    const isPlain = minutes === undefined && hours === undefined && dates === ""
    return isPlain && step !== undefined ? `every ${step === 1 ? "second" : `${step} seconds`}` : undefined
  }
  if (seconds[0] !== 0 || dates === undefined) return undefined
  const time = timeText(minutes, hours)
  if (time === undefined) return undefined
  return dates === "" ? (time.startsWith("at ") ? `daily ${time}` : time) : `${time}, ${dates}`
}
