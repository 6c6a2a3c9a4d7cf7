/**
 * Finds the dates and times that a cron expression names, without a time zone. A local date and
 * time (`wallMs`) is given in milliseconds since 1970, computed as if it were UTC.
 */
import type { Cron } from "effect/Cron"

const secondMs = 1000
const minuteMs = 60 * secondMs
const hourMs = 60 * minuteMs
const dayMs = 24 * hourMs

/**
 * The limit of the search for the next time. Every combination of date and weekday occurs within
 * this span, even across 2100, which is not a leap year.
 */
const searchMsMax = 41 * 366 * dayMs

/**
 * Returns true if the day of the month and the weekday must both match. The type `Cron` doesn't
 * expose this flag, so it is read from the JSON form.
 */
export const needsBoth = (cron: Cron): boolean => (cron.toJSON() as { readonly and: boolean }).and

/** Returns the values in ascending order. An empty set stands for all values. */
const sorted = (values: ReadonlySet<number>, count: number): ReadonlyArray<number> =>
  values.size === 0 ? Array.from({ length: count }, (_, i) => i) : [...values].toSorted((a, b) => a - b)

export class CronCalendar {
  readonly #cron: Cron
  readonly #needsBoth: boolean
  readonly #hours: ReadonlyArray<number>
  readonly #minutes: ReadonlyArray<number>
  readonly #seconds: ReadonlyArray<number>

  constructor(cron: Cron, both: boolean = needsBoth(cron)) {
    this.#cron = cron
    this.#needsBoth = both
    this.#hours = sorted(cron.hours, 24)
    this.#minutes = sorted(cron.minutes, 60)
    this.#seconds = sorted(cron.seconds, 60)
  }

  /** True if the expression has a time in every hour of the day. */
  get hasAllHours(): boolean {
    return this.#hours.length === 24
  }

  /** Returns the first matching time at or after `wallMs`, or `Infinity` if there is none. */
  from(wallMs: number): number {
    let day = Math.floor(wallMs / dayMs) * dayMs
    const today = this.#hasDay(new Date(day)) ? this.#timeFrom(wallMs - day) : undefined
    if (today !== undefined) return day + today
    const end = wallMs + searchMsMax
    for (day += dayMs; day < end;) {
      const date = new Date(day)
      if (!this.#hasMonth(date)) day = Date.UTC(date.getUTCFullYear(), date.getUTCMonth() + 1)
      else if (this.#hasDay(date)) return day + (this.#timeFrom(0) ?? 0)
      else day += dayMs
    }
    return Infinity
  }

  #hasMonth(date: Date): boolean {
    const { months } = this.#cron
    return months.size === 0 || months.has(date.getUTCMonth() + 1)
  }

  #hasDay(date: Date): boolean {
    const { days, weekdays } = this.#cron
    if (!this.#hasMonth(date)) return false
    const isDay = days.has(date.getUTCDate())
    const isWeekday = weekdays.has(date.getUTCDay())
    if (days.size === 0) return weekdays.size === 0 || isWeekday
    if (weekdays.size === 0) return isDay
    return this.#needsBoth ? isDay && isWeekday : isDay || isWeekday
  }

  /** Returns the first matching time of a day at or after `ms` since midnight. */
  #timeFrom(ms: number): number | undefined {
    const firstMinute = this.#minutes[0] ?? 0
    const firstSecond = this.#seconds[0] ?? 0
    const seconds = Math.ceil(ms / secondMs)
    const hour = Math.floor(seconds / 3600)
    const minute = Math.floor(seconds / 60) % 60
    const second = seconds % 60
    if (this.#hours.includes(hour)) {
      const sameMinute = this.#minutes.includes(minute) ? this.#seconds.find((one) => one >= second) : undefined
      if (sameMinute !== undefined) return hour * hourMs + minute * minuteMs + sameMinute * secondMs
      const later = this.#minutes.find((one) => one > minute)
      if (later !== undefined) return hour * hourMs + later * minuteMs + firstSecond * secondMs
    }
    const laterHour = this.#hours.find((one) => one > hour)
    return laterHour === undefined
      ? undefined
      : laterHour * hourMs + firstMinute * minuteMs + firstSecond * secondMs
  }
}
