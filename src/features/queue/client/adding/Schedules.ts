/** Stores the schedules of a queue. The leader adds their jobs (`DueSchedules.ts`). */
import type * as Cron from "effect/Cron"
import * as Effect from "effect/Effect"
import * as Option from "effect/Option"
import { Buffer } from "node:buffer"
import * as Arguments from "../../../../layers/kv/Arguments.ts"
import { malformed, refuseIf } from "../../../../layers/kv/client/StoreAccess.ts"
import * as Txn from "../../../../layers/kv/client/Txn.ts"
import type { Entry } from "../../../../layers/kv/KeyValueClient.ts"
import * as KnownOptions from "../../../../services/options/KnownOptions.ts"
import * as CronSchedule from "../../../cron/CronSchedule.ts"
import type { AddOptions } from "../../model/JobOptions.ts"
import { timeMax } from "../../model/Limits.ts"
import { type QueueKeys, scheduledId } from "../../model/QueueKeys.ts"
import { textOf } from "../../model/QueueRecords.ts"
import { contentBytesMax, decodeSchedule, encodeSchedule } from "../../model/rules/ScheduleRules.ts"
import { nameProblem, namesOf } from "../OptionChecks.ts"
import type { QueueClient } from "../QueueClient.ts"
import { type Input, toCheckedJob, toNewJob } from "./AddJob.ts"

/**
 * Options of a schedule, and of the jobs that it adds.
 *
 * With a `group`, the jobs of a schedule don't overlap, except that the next job can start while an
 * earlier one is suspended in a wait such as `job.sleep`.
 *
 * If the leader's clock is set back, a schedule normally still waits for the next time that it had
 * planned. That wait could be very long if the schedule was stored or advanced while the clock was
 * more than a day ahead. Such a schedule therefore follows the corrected clock after 5 minutes. If
 * the clock jumps forward again, the schedule goes on from where it was before the correction.
 *
 * @category options
 * @since 0.2.0
 */
export interface ScheduleOptions extends Omit<AddOptions, "id" | "delay" | "debounce" | "maxDelay" | "children"> {
  /** The time zone of the schedule, such as "Europe/Berlin". Default: UTC. */
  readonly timeZone?: string | undefined
}

/**
 * A schedule that adds jobs to a queue.
 *
 * @category models
 * @since 0.2.0
 */
export interface JobSchedule<A> {
  readonly name: string
  /** A cron expression. */
  readonly schedule: string
  readonly timeZone: string
  /** The payload of the jobs, or `undefined` if the queue's schema refuses it. */
  readonly payload: A | undefined
  readonly next: Date
}

const { debounce: _debounce, delay: _delay, id: _id, maxDelay: _maxDelay, ...ofJobs } = namesOf("job")

/**
 * Replaces a schedule with the result of `next`. Starts over if the stored schedule has changed
 * meanwhile. Returns true if the schedule existed before.
 */
const replace = Effect.fnUntraced(function*(
  { keys, store }: QueueClient,
  name: string,
  next: (before: ReturnType<typeof decodeSchedule> | undefined) => typeof before
) {
  for (const key = keys.schedules + name;;) {
    const entry = Option.getOrUndefined(yield* store.get(key))
    const before = entry && decodeSchedule(entry.value)
    const after = next(before)
    const isMoved = before?.nextMs !== after?.nextMs
    const changed = yield* store.txn(
      Txn.if(Txn.revision(key).is(entry?.revision ?? 0)).then(
        after === undefined ? Txn.delete(key) : Txn.put(key, encodeSchedule(after)),
        ...isMoved && before ? [Txn.delete(keys.dueAt(before.nextMs, name))] : [],
        ...after ? [Txn.put(keys.dueAt(after.nextMs, name), "")] : []
      )
    )
    if (changed.succeeded) return before !== undefined
  }
})

export const set = Effect.fnUntraced(function*(
  queue: QueueClient,
  input: Input,
  given: { readonly name: string; readonly schedule: string | Cron.Cron; readonly payload: unknown },
  options: ScheduleOptions
) {
  const { name, payload, schedule } = given
  yield* refuseIf(
    nameProblem("a schedule", name) ?? Arguments.optionsNotNull(options)
      ?? KnownOptions.problem(options, { ...ofJobs, timeZone: true }, "a schedule")
  )
  const { timeZone, ...ofJob } = options
  const stored = yield* Effect.mapError(Effect.fromResult(CronSchedule.make(schedule, timeZone)), malformed)
  const checked = yield* toCheckedJob(input, payload, ofJob)
  // Turn tracing off. Otherwise, every job that the schedule ever adds would belong to the trace of
  // this call.
  const job = yield* Effect.withTracerEnabled(toNewJob(queue, { ...checked, id: scheduledId(name, timeMax) }), false)
  const times = JSON.stringify(stored)
  const nowMs = yield* queue.clock.nowMs
  const roomBytes = contentBytesMax - Buffer.byteLength(times) - job.ticket.length
  const tooLong = `the payload of this schedule may have at most ${roomBytes} bytes; store it elsewhere`
  yield* refuseIf(Buffer.byteLength(checked.payload) > roomBytes ? tooLong : undefined)
  const firstMs = Math.min(timeMax, new CronSchedule.Occurrences(stored).after(nowMs))
  // Keep the stored next due time if the cron expression and time zone are unchanged. Otherwise, a
  // program that stores its schedules at each start could skip a time that is due.
  yield* replace(queue, name, (before) => {
    const progress = before?.times === times ? before : { nextMs: firstMs, sinceMs: Math.floor(nowMs), former: [] }
    return { ...progress, times, header: textOf(job.ticket), payload: checked.payload }
  })
})

/** Removes a schedule. Returns false if there was none with this name. */
export const remove = (queue: QueueClient, name: string) =>
  Effect.andThen(refuseIf(nameProblem("a schedule", name)), replace(queue, name, () => undefined))

/** Returns a schedule with its payload as JSON. */
export const read = (keys: QueueKeys, { key, value }: Entry): JobSchedule<string> => {
  const { nextMs, payload, times } = decodeSchedule(value)
  const { schedule, timeZone }: CronSchedule.StoredSchedule = JSON.parse(times)
  return { name: key.slice(keys.schedules.length), schedule, timeZone, payload, next: new Date(nextMs) }
}
