/**
 * Schedules that add jobs, from feature level 4 on. A schedule's value has four lines: its next
 * time, its expression and time zone as JSON, the header of its jobs, and their payload.
 */
import { Buffer } from "node:buffer"
import { valueBytesMax } from "../../kv/model/Limits.ts"
import type { Firing, NewJob } from "./JobCommands.ts"
import type { Keys } from "./JobMoves.ts"
import { timeMax } from "./Limits.ts"
import { type QueueKeys, scheduledId, splitKey, timeIn } from "./QueueKeys.ts"
import { textOf } from "./QueueRecords.ts"

export interface ScheduleRecord {
  readonly nextMs: number
  readonly times: string
  readonly header: string
  readonly payload: string
}

export const encodeSchedule = ({ header, nextMs, payload, times }: ScheduleRecord): string =>
  [nextMs, times, header, payload].join("\n")

export const decodeSchedule = (value: Uint8Array): ScheduleRecord => {
  const [nextMs, times = "", header = "", ...payload] = textOf(value).split("\n")
  return { nextMs: Number(nextMs), times, header, payload: payload.join("\n") }
}

/** Moves schedules on to their next time, and returns their jobs. */
export const fire = (store: Keys, keys: QueueKeys, firings: ReadonlyArray<Firing>): ReadonlyArray<NewJob> =>
  firings.flatMap(({ isEarly, key, nextMs, revision }) => {
    const [dueMs, name] = [timeIn(keys.due, key), splitKey(keys.due, key).id]
    const stored = store.get(keys.schedules + name)
    // The schedule has changed since the leader has read it.
    if ((stored?.revision ?? 0) !== revision || !key.startsWith(keys.due)) return []
    store.delete(key)
    const schedule = stored && decodeSchedule(stored.value)
    if (schedule?.nextMs !== dueMs || nextMs === undefined) return []
    const moved = Buffer.from(encodeSchedule({ ...schedule, nextMs }))
    // A damaged schedule must not block the others.
    if (moved.length > valueBytesMax) return []
    store.put(keys.schedules + name, moved)
    if (nextMs < timeMax) store.put(keys.dueAt(nextMs, name), "")
    const id = scheduledId(name, dueMs)
    // A schedule that was stored anew, or a clock that was set back, can repeat a time.
    if (isEarly || store.get(keys.job(id)) || store.get(keys.endOf(id))) return []
    return [{ id, element: Buffer.from(schedule.payload), ticket: Buffer.from(schedule.header) }]
  })
