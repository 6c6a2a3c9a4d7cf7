/**
 * Finds the schedules that are due. The leader computes their next times, because servers may
 * differ in their time zone rules.
 */
import * as Result from "effect/Result"
import { Occurrences } from "../../cron/CronSchedule.ts"
import { type Firing, type JobCommand, toCommands, weightOf } from "../model/JobCommands.ts"
import { clockJumpMs, jobsMax, timeMax } from "../model/Limits.ts"
import { type QueueKeys, splitKey, timeIn } from "../model/QueueKeys.ts"
import type { Keys, Stored } from "../model/rules/JobMoves.ts"
import { decodeSchedule } from "../model/rules/ScheduleRules.ts"

const scheduleOf = (store: Keys, keys: QueueKeys, key: string): Stored | undefined =>
  store.get(keys.schedules + splitKey(keys.due, key).id)

const nextAfter = (stored: Stored | undefined, ms: number): number | undefined =>
  stored && Result.getOrUndefined(
    Result.try(() => Math.min(timeMax, new Occurrences(JSON.parse(decodeSchedule(stored.value).times)).after(ms)))
  )

/**
 * Returns a `Fire` command for as many of the keys in `due` as fit. Each next time is computed from
 * now, so a schedule that has missed several times during an outage adds only one job.
 */
const moving = (store: Keys, keys: QueueKeys, timeMs: number, due: ReadonlyArray<string>): JobCommand | undefined => {
  const found = due.map((key) => ({ key, stored: scheduleOf(store, keys, key) }))
  // A schedule counts as two jobs, because firing it changes five keys.
  const [part] = toCommands(found, ({ stored }) => stored?.value.length ?? 0, ({ key }) => 2 * weightOf(key))
  const toFiring = ({ key, stored }: typeof found[number]): Firing => {
    const nextMs = nextAfter(stored, timeMs)
    const isEarly = timeIn(keys.due, key) > timeMs
    return { key, revision: stored?.revision ?? 0, isEarly, ...(nextMs !== undefined && { nextMs }) }
  }
  const schedules = part?.map(toFiring)
  return schedules && { queue: keys.name, timeMs: Math.max(0, Math.floor(timeMs)), action: { _tag: "Fire", schedules } }
}

export const dueSchedules = (store: Keys, keys: QueueKeys, timeMs: number): JobCommand | undefined => {
  const isDue = ({ key }: Stored): boolean => timeIn(keys.due, key) <= timeMs
  if (!store.first(keys.due, 1).some(isDue)) return undefined
  return moving(store, keys, timeMs, store.first(keys.due, jobsMax).filter(isDue).map(({ key }) => key))
}

/**
 * Returns a command that resets a schedule whose next time is far in the future, because it was set
 * while the clock was wrong.
 */
export const correction = (store: Keys, keys: QueueKeys, timeMs: number, key: string): JobCommand | undefined => {
  const stored = scheduleOf(store, keys, key)
  // The schedule's jobs so far cover the span from `sinceMs` until its next time. If that span has
  // begun, a reset would add some of those jobs again, so leave the schedule as it is.
  if (stored === undefined || decodeSchedule(stored.value).sinceMs <= timeMs) return undefined
  const after = (ms: number): number => nextAfter(stored, ms) ?? timeMax
  // Correct the schedule only if it would skip at least two of its times. If it skips just one, it
  // has already added the job for that time.
  const isFar = after(after(timeMs + clockJumpMs)) < timeIn(keys.due, key)
  return isFar ? moving(store, keys, timeMs, [key]) : undefined
}
