/** Finds the schedules whose time has come. Servers may differ in their time zones' rules. */
import * as Result from "effect/Result"
import { Occurrences } from "../../cron/CronSchedule.ts"
import { type JobCommand, toCommands, weightOf } from "../model/JobCommands.ts"
import type { Keys } from "../model/JobMoves.ts"
import { jobsMax, timeMax } from "../model/Limits.ts"
import { type QueueKeys, splitKey, timeIn } from "../model/QueueKeys.ts"
import { decodeSchedule } from "../model/ScheduleRules.ts"

/** A damaged schedule ends. */
const nextAfter = (value: Uint8Array, nowMs: number): number => {
  const next = Result.try(() => new Occurrences(JSON.parse(decodeSchedule(value).times)).after(nowMs))
  return Math.min(timeMax, Result.getOrElse(next, () => timeMax))
}

/** Returns the next command. After an outage, a schedule adds one job for all its missed times. */
export const dueSchedules = (store: Keys, keys: QueueKeys, timeMs: number): JobCommand | undefined => {
  const isDue = ({ key }: { readonly key: string }): boolean => timeIn(keys.due, key) <= timeMs
  if (store.level < 4 || !store.first(keys.due, 1).some(isDue)) return undefined
  const due = store.first(keys.due, jobsMax).filter(isDue).map(({ key }) => {
    const name = splitKey(keys.due, key).id
    return { key, name, stored: store.get(keys.schedules + name) }
  })
  // A schedule changes five keys.
  const [part = []] = toCommands(due, ({ stored }) => stored?.value.length ?? 0, ({ key }) => 2 * weightOf(key))
  const schedules = part.map(({ key, name, stored }) => ({
    name,
    revision: stored?.revision ?? 0,
    dueMs: timeIn(keys.due, key),
    nextMs: stored === undefined ? 0 : nextAfter(stored.value, timeMs)
  }))
  return { queue: keys.name, timeMs: Math.max(0, Math.floor(timeMs)), action: { _tag: "Fire", schedules } }
}
