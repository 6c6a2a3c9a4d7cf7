/**
 * Reads scheduled jobs with their past and planned runs. A program *has* a job while its call of
 * `CronJob.run` for that job is active.
 */
import * as Clock from "effect/Clock"
import * as Cron from "effect/Cron"
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import type { Entry, RangeError, Service } from "../../layers/kv/KeyValueClient.ts"
import { nameIn } from "../../layers/kv/ReservedPrefixes.ts"
import { findMissed } from "./CronDecision.ts"
import * as Records from "./CronRecords.ts"
import { Occurrences } from "./CronSchedule.ts"

/**
 * A run of a job, past or present.
 *
 * @category models
 * @since 0.2.0
 */
export interface PastRun {
  /** The time for which the run was scheduled. */
  readonly at: Date
  /**
   * `"interrupted"` means that the program has stopped during the run, or has lost its connection
   * to the cluster.
   */
  readonly status: "running" | "finished" | "failed" | "interrupted"
  /** The `label` option of the program that started the run. */
  readonly label: string
  readonly startedAt: Date
  /** `undefined` unless the run has finished or failed. */
  readonly endedAt: Date | undefined
  /** The error of a run that has failed. */
  readonly error: string | undefined
  /** How often the run was started. More than 1 if it was restarted after an interruption. */
  readonly starts: number
}

/**
 * A job with its schedule, its last run and its next one.
 *
 * @category models
 * @since 0.2.0
 */
export interface JobStatus {
  readonly name: string
  readonly schedule: string
  readonly timeZone: string
  readonly last: PastRun | undefined
  readonly isPaused: boolean
  /**
   * `undefined` if the job does not run, because it is paused or no program is calling
   * `CronJob.run` for it.
   */
  readonly next: Date | undefined
  /**
   * The latest run that is due but has not begun. It waits for the previous run, for the end of a
   * pause, or for a program that has the job.
   */
  readonly due: Date | undefined
  /**
   * The option `label` of each program that has the job. `undefined` if the job has a record in
   * the first format, which lists no programs.
   */
  readonly programs: ReadonlyArray<string> | undefined
}

const toPastRun = (record: Records.Record, isRunning: boolean): PastRun => ({
  at: new Date(record.at),
  status: record.result ?? (isRunning ? "running" : "interrupted"),
  label: record.label,
  startedAt: new Date(record.startedAt),
  endedAt: record.endedAt === undefined ? undefined : new Date(record.endedAt),
  error: record.error,
  starts: record.starts
})

/** Reads the keys below `jobs` and below `records` at the same revision. */
const read = Effect.fnUntraced(function*(store: Service, jobs: string, records: string) {
  const { revision } = yield* store.range(jobs, { countOnly: true })
  return yield* Effect.forEach([jobs, records], (keys) => Stream.runCollect(store.scan(keys, { revision })))
})

/** Returns the last runs of a job, the latest first. */
export const runs = Effect.fnUntraced(function*(
  store: Service,
  name: string
): Effect.fn.Return<ReadonlyArray<PastRun>, RangeError> {
  const [job = [], records = []] = yield* read(store, Records.jobKey(name), Records.recordsKey(name))
  const running = new Set(job.map(({ key }) => key))
  return records.flatMap((entry) => Records.record.decode(entry) ?? [])
    .toSorted((a, b) => b.number - a.number)
    .map((record) => toPastRun(record, running.has(Records.runKey(name, record.at))))
})

/** Returns the next times of a schedule. */
const upcoming = (job: Records.Job, nowMs: number, count: number): ReadonlyArray<Date> => {
  const occurrences = new Occurrences(job)
  const found: Array<Date> = []
  for (let at = Math.max(nowMs, job.doneUntil); found.length < count;) {
    at = occurrences.after(at)
    if (at === Infinity) break
    found.push(new Date(at))
  }
  return found
}

/** Returns the times of the next runs. Empty if there is no such job. */
export const planned = Effect.fnUntraced(function*(
  store: Service,
  name: string,
  count: number
): Effect.fn.Return<ReadonlyArray<Date>, RangeError> {
  const { items: [entry] } = yield* store.range({ key: Records.jobKey(name) })
  const job = entry === undefined ? undefined : Records.job.decode(entry)
  return job === undefined ? [] : upcoming(job, yield* Clock.currentTimeMillis, count)
})

/** The end of the year 9999. */
const timeMax = 253_402_300_800_000

/**
 * Checks that a stored job has a valid schedule and valid times. Without this check, a program that
 * may write only one job could store values that make the listing of all jobs fail.
 */
const isSound = ({ doneUntil, left = [], schedule }: Records.Job): boolean =>
  Cron.parse(schedule)._tag === "Success" && [doneUntil, ...left].every((ms) => Math.abs(ms) < timeMax)

/**
 * Returns the status of each job below the prefix `jobs`, in the order of their names.
 * `programKeys` is the prefix below which the programs that have these jobs register themselves.
 */
const statuses = Effect.fnUntraced(
  function*(store: Service, jobs: string, programKeys: string): Effect.fn.Return<ReadonlyArray<JobStatus>, RangeError> {
    const nowMs = yield* Clock.currentTimeMillis
    const [entries = [], copies = []] = yield* read(store, jobs, programKeys)
    const running = new Set(entries.map(({ key }) => key))
    const labels = new Map<string, Array<string>>()
    for (const { key, value } of copies) {
      const prefix = key.slice(0, key.lastIndexOf("/") + 1)
      const label = new TextDecoder().decode(value)
      const others = labels.get(prefix)
      if (others === undefined) labels.set(prefix, [label])
      else others.push(label)
    }
    const statusOf = Effect.fnUntraced(function*(entry: Entry) {
      const job = Records.job.decode(entry)
      // The range also has the keys of runs in progress, which don't decode as jobs.
      if (job === undefined || !isSound(job)) return []
      const name = nameIn(Records.allJobs, entry.key)
      const { items: [last] } = yield* store.range({ key: Records.recordKey(name, job.runs) })
      const record = last === undefined ? undefined : Records.record.decode(last)
      const listed = labels.get(Records.programsKey(name))?.toSorted() ?? []
      const programs = job.isListed === true ? listed : undefined
      const isPaused = running.has(Records.pausedKey(name))
      const [due] = findMissed(job, new Occurrences(job), 1, nowMs)
      return [{
        name,
        schedule: job.schedule,
        timeZone: job.timeZone,
        last: record === undefined ? undefined : toPastRun(record, running.has(Records.runKey(name, record.at))),
        isPaused,
        due: due === undefined ? undefined : new Date(due),
        next: isPaused || programs?.length === 0 ? undefined : upcoming(job, nowMs, 1)[0],
        programs
      }]
    })
    return (yield* Effect.forEach(entries, statusOf, { concurrency: 64 })).flat()
  }
)

/** Returns all jobs in the order of their names. */
export const jobs = (store: Service): Effect.Effect<ReadonlyArray<JobStatus>, RangeError> =>
  statuses(store, Records.allJobs, Records.allPrograms)

/** Returns the status of a job, or `undefined` if there is no such job. */
export const status = (store: Service, name: string): Effect.Effect<JobStatus | undefined, RangeError> =>
  Effect.map(statuses(store, Records.jobKey(name), Records.programsKey(name)), ([job]) => job)
