/**
 * The keys and values that store scheduled jobs and their runs. An *occurrence* is a time that a
 * job's schedule names.
 *
 * | key | value |
 * | --- | --- |
 * | `_titan/cron/jobs/NAME/` | the job: its schedule, and which occurrences are done |
 * | `_titan/cron/jobs/NAME/TIME` | a run in progress, on the lease of the machine that runs it |
 * | `_titan/cron/jobs/NAME/paused` | exists while the job is paused |
 * | `_titan/cron/runs/NAME/SLOT` | a past or present run. The slots are used in turn |
 * | `_titan/cron/programs/NAME/ID~MARK` | the label of a program that runs the job, on its lease |
 *
 * `MARK` is a hash of that program's schedule. Earlier versions of Titan write no `~MARK`.
 *
 * A run whose record has no end is in progress if its key `…/NAME/TIME` exists. Otherwise, its
 * machine has died.
 *
 * Earlier versions of Titan don't know the key `paused`, and mistake it for a run in progress. So
 * they too start no run while the job is paused, unless runs may overlap.
 */
import * as Option from "effect/Option"
import * as Schema from "effect/Schema"
import { createHash } from "node:crypto"
import type { Entry } from "../../layers/kv/KeyValueClient.ts"
import { prefixOf } from "../../layers/kv/ReservedPrefixes.ts"
import { StoredSchedule } from "./CronSchedule.ts"
import { runsMax } from "./Limits.ts"

/** A time that a `Date` can have. */
const Time = Schema.Int.check(Schema.isBetween({ minimum: -8.64e15, maximum: 8.64e15 }))

const Run = Schema.Struct({
  at: Time,
  /** Counts the runs of the job, from 1. */
  number: Schema.Int,
  /** How often this run has been started. It is more than 1 if a program has restarted it. */
  starts: Schema.Int
})
export type Run = typeof Run.Type

/**
 * A run that has begun and whose end is not recorded. `id` identifies the latest attempt to start
 * it.
 */
const Begun = Schema.Struct({ ...Run.fields, id: Schema.String })
export type Begun = typeof Begun.Type

export const Job = Schema.Struct({
  ...StoredSchedule.fields,
  /** All occurrences up to this time have been started or passed over. */
  doneUntil: Schema.Int,
  /** The number of runs since the job was created. */
  runs: Schema.Int,
  begun: Schema.Array(Begun),
  /**
   * Occurrences up to `doneUntil` that are still to run, in ascending order. Version 0.1.0 ignores
   * and deletes them.
   */
  left: Schema.optionalKey(Schema.Array(Schema.Int)),
  /**
   * The id of the cluster's *timeline* when the job was last changed. Each restore or recovery
   * starts a new timeline, so an id that differs from the current one shows that one has happened
   * since. Version 0.1.0 deletes this field.
   */
  timeline: Schema.optionalKey(Schema.String),
  /**
   * True if the program that last changed the job registers itself below `programs/`. Programs of
   * version 0.1.0 don't register, so without this flag, the list of the job's programs may be
   * incomplete.
   */
  isListed: Schema.optionalKey(Schema.Boolean)
})
export type Job = typeof Job.Type

export const Record = Schema.Struct({
  ...Run.fields,
  label: Schema.String,
  startedAt: Time,
  endedAt: Schema.optionalKey(Time),
  result: Schema.optionalKey(Schema.Literals(["finished", "failed", "interrupted"])),
  /** The error of a run that failed. */
  error: Schema.optionalKey(Schema.String)
})
export type Record = typeof Record.Type

const decoder = new TextDecoder()

const jsonCodec = <T>(schema: Schema.Codec<T, unknown>) => {
  const json = Schema.fromJsonString(schema)
  const decode = Schema.decodeUnknownOption(json)
  const encode = Schema.encodeSync(json)
  /** Caches the last encoded value, because a program usually reads back what it just wrote. */
  let latest: { readonly text: string; readonly value: T } | undefined
  return {
    encode: (value: T): string => {
      latest = { text: encode(value), value }
      return latest.text
    },
    decode: ({ value }: Pick<Entry, "value">): T | undefined => {
      const text = decoder.decode(value)
      return text === latest?.text ? latest.value : Option.getOrUndefined(decode(text))
    }
  }
}

export const job = jsonCodec<Job>(Job)
export const record = jsonCodec<Record>(Record)

export const allJobs = prefixOf("cron", "jobs")
export const jobKey = (name: string): string => prefixOf("cron", "jobs", name)
export const runKey = (name: string, at: number): string => `${jobKey(name)}${at}`
export const pausedKey = (name: string): string => `${jobKey(name)}paused`
export const allPrograms = prefixOf("cron", "programs")
export const programsKey = (name: string): string => prefixOf("cron", "programs", name)
export const recordsKey = (name: string): string => prefixOf("cron", "runs", name)
export const recordKey = (name: string, number: number): string => `${recordsKey(name)}${number % runsMax}`

/** Returns the `~MARK` suffix of a program's key, which is a hash of that program's schedule. */
export const scheduleMark = ({ and, onDstOverlap, schedule, timeZone }: StoredSchedule): string =>
  `~${createHash("sha256").update(JSON.stringify([schedule, timeZone, and, onDstOverlap])).digest("hex").slice(0, 12)}`

/**
 * Returns true if a program's key ends with the hash of this schedule, or has no hash because an
 * earlier version wrote it.
 */
export const mayHave = (programKey: string, schedule: StoredSchedule): boolean =>
  !/~[\da-f]{12}$/.test(programKey) || programKey.endsWith(scheduleMark(schedule))
