/**
 * Schedules that add jobs, from feature level 4 on. A schedule's value has four lines: its
 * `Progress`, its expression and time zone as JSON, the header of its jobs, and their payload.
 */
import { Buffer } from "node:buffer"
import { valueBytesMax } from "../../../../layers/kv/model/Limits.ts"
import type { Firing, NewJob } from "../JobCommands.ts"
import { clockJumpMs, timeMax } from "../Limits.ts"
import { type QueueKeys, scheduledId, splitKey, timeIn } from "../QueueKeys.ts"
import { textOf } from "../QueueRecords.ts"
import type { Keys } from "./JobMoves.ts"

/** The schedule has added a job for each of its times from `sinceMs` until before `nextMs`. */
interface Progress {
  readonly nextMs: number
  readonly sinceMs: number
  /**
   * Earlier values of `nextMs` and `sinceMs`, in pairs, the latest first. A pair is saved whenever
   * the clock is set back, so that the schedule can resume there if the clock jumps forward again.
   */
  readonly former: ReadonlyArray<number>
}

/** The greatest length of `former`, so that a wrong clock can't make a schedule grow for ever. */
const formerMax = 16

export interface ScheduleRecord extends Progress {
  readonly times: string
  readonly header: string
  readonly payload: string
}

export const encodeSchedule = ({ former, header, nextMs, payload, sinceMs, times }: ScheduleRecord): string =>
  [[nextMs, sinceMs, ...former].join(" "), times, header, payload].join("\n")

/**
 * The most bytes of a schedule's header, times and payload. It leaves room in the value for the
 * longest possible `Progress`.
 */
export const contentBytesMax = valueBytesMax - (2 + formerMax) * `${timeMax} `.length - 2

export const decodeSchedule = (value: Uint8Array): ScheduleRecord => {
  const [progress = "", times = "", header = "", ...payload] = textOf(value).split("\n")
  const [nextMs = 0, sinceMs = 0, ...former] = progress.split(" ", 2 + formerMax).map(Number)
  return { nextMs, sinceMs, former, times, header, payload: payload.join("\n") }
}

/** Returns a schedule's progress after it has fired, and whether the firing adds a job. */
const advance = (before: Progress, nextMs: number, isEarly: boolean, timeMs: number): readonly [Progress, boolean] => {
  if (isEarly) {
    const former = [before.nextMs, before.sinceMs, ...before.former].slice(0, formerMax)
    return [{ nextMs, sinceMs: timeMs, former }, false]
  }
  if (timeMs - before.nextMs <= clockJumpMs) return [{ ...before, nextMs }, true]
  for (let i = 0; i < before.former.length; i += 2) {
    const [untilMs = 0, sinceMs = 0, ...former] = before.former.slice(i)
    // The clock has jumped forward into a period for which the schedule has already added its jobs,
    // before the clock was set back. Go on at the end of that period, without adding a job.
    if (sinceMs <= timeMs && timeMs < untilMs) return [{ nextMs: untilMs, sinceMs, former }, false]
  }
  return [{ ...before, nextMs, sinceMs: timeMs }, true]
}

/** Moves schedules on to their next time, and returns their jobs. */
export const fire = (
  store: Keys,
  keys: QueueKeys,
  firings: ReadonlyArray<Firing>,
  timeMs: number
): ReadonlyArray<NewJob> =>
  firings.flatMap(({ isEarly, key, nextMs, revision }) => {
    const dueMs = timeIn(keys.due, key)
    const name = splitKey(keys.due, key).id
    const stored = store.get(keys.schedules + name)
    // Skip the schedule if it has changed since the leader read it.
    if ((stored?.revision ?? 0) !== revision || !key.startsWith(keys.due)) return []
    store.delete(key)
    const schedule = stored && decodeSchedule(stored.value)
    if (schedule?.nextMs !== dueMs || nextMs === undefined) return []
    const [progress, addsJob] = advance(schedule, nextMs, isEarly, timeMs)
    const moved = Buffer.from(encodeSchedule({ ...schedule, ...progress }))
    // Skip a schedule that is too large to store. It is damaged, and must not block the others.
    if (moved.length > valueBytesMax) return []
    store.put(keys.schedules + name, moved)
    if (progress.nextMs < timeMax) store.put(keys.dueAt(progress.nextMs, name), "")
    const id = scheduledId(name, dueMs)
    // Add no job if its id is taken. The same time can come up twice if the schedule was stored
    // anew, or the clock was set back.
    if (!addsJob || store.get(keys.job(id)) || store.get(keys.endOf(id))) return []
    return [{ id, element: Buffer.from(schedule.payload), ticket: Buffer.from(schedule.header) }]
  })
