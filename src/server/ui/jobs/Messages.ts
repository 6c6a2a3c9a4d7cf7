/**
 * The answers of the routes for scheduled jobs and queues, as JSON. Times are in milliseconds since
 * 1970.
 */
import type { StoredJob } from "../../../features/queue/client/lookup/JobLookup.ts"
import type { Counts } from "../../../features/queue/JobQueue.ts"
import type { JobError } from "../../../features/queue/model/AttemptErrors.ts"
import type { JobStep, Relatives, StoredOptions } from "../../../features/queue/model/Job.ts"

/**
 * The answer to a poll by the dashboard if the previous answer is still current. See `Live.tag`.
 */
export interface Unchanged {
  readonly isUnchanged: true
}

export interface Live {
  readonly isUnchanged?: undefined
  /**
   * Identifies this answer. The dashboard sends the tag as `since` in its next request, and gets
   * `Unchanged` if this answer is still current.
   */
  readonly tag: string
  /** The clock of the server. */
  readonly timeMs: number
}

export interface RunView {
  readonly atMs: number
  readonly status: "running" | "finished" | "failed" | "interrupted"
  /** The option `label` of the program that executed this run, or "" if it has none. */
  readonly label: string
  readonly startedMs: number
  readonly endedMs: number | null
  readonly error: string | null
  readonly starts: number
}

export interface ScheduledJobView {
  readonly name: string
  readonly schedule: string
  readonly timeZone: string
  readonly isPaused: boolean
  readonly last: RunView | null
  readonly nextMs: number | null
  /** The latest scheduled time that has passed without a run. */
  readonly dueMs: number | null
  /** The labels of the programs that can run the job, or null if they are not known. */
  readonly programs: ReadonlyArray<string> | null
}

export interface ScheduledJobs extends Live {
  readonly jobs: ReadonlyArray<ScheduledJobView>
}

/** The answer for one job. `job` is null if the job has been deleted. */
export interface ScheduledJobRuns extends Live {
  readonly job: ScheduledJobView | null
  /** The job's runs, the latest first. */
  readonly runs: ReadonlyArray<RunView>
  readonly planned: ReadonlyArray<number>
}

export interface QueueView extends Counts {
  readonly name: string
}

export interface Queues extends Live {
  readonly queues: ReadonlyArray<QueueView>
  /** The cursor to send as `after` to get the next page, or null on the last page. */
  readonly next: string | null
}

/** Replaces `undefined` with `null`, because JSON has no `undefined`. */
export type WithNulls<A> = { readonly [K in keyof A]: undefined extends A[K] ? Exclude<A[K], undefined> | null : A[K] }

/** A job of a queue. In a list of jobs, a long payload or result is replaced by null. */
export interface QueuedJobView extends WithNulls<Omit<StoredJob, "at" | "payload" | "header">> {
  readonly attemptsMax: number | null
  /** The options with which the job was added. */
  readonly terms: StoredOptions | null
  /** When a delayed job is due, when a running one has begun, or when the job has ended. */
  readonly atMs: number | null
  /** The payload as JSON text. */
  readonly payload: string | null
  /** True if the payload or the result was left out because it is long. */
  readonly isCut: boolean
}

export interface QueuedJobs extends Live {
  readonly queue: QueueView
  readonly jobs: ReadonlyArray<QueuedJobView>
  /** The cursor to send as `after` to get the next page, or null on the last page. */
  readonly next: string | null
}

export interface QueueScheduleView {
  readonly name: string
  readonly schedule: string
  readonly timeZone: string
  /** The payload as JSON text, cut off if it is long. */
  readonly payload: string
  /** The next time at which the schedule is due, or null if it will never be due again. */
  readonly nextMs: number | null
}

export interface QueueSchedules extends Live {
  readonly schedules: ReadonlyArray<QueueScheduleView>
  /** The cursor to send as `after` to get the next page, or null on the last page. */
  readonly next: string | null
}

export interface StepView extends Omit<JobStep, "at" | "result"> {
  readonly atMs: number | null
  /** The result as JSON text, cut off if it is long. */
  readonly result: string | null
}

/** The details of a job: its steps, its parent and children, its errors and its log. */
export interface JobActivity extends Live {
  /** One page of the job's steps, the oldest first. */
  readonly steps: ReadonlyArray<StepView>
  /** The position of the first of these steps, from 0. */
  readonly stepsFrom: number
  readonly stepCount: number
  /** Describes what the job waits for, from all its steps and not only those in `steps`. */
  readonly waitsFor: string | null
  readonly parent: NonNullable<Relatives["parent"]> | null
  /** A limited number of the child jobs. Those that have not completed come first. */
  readonly children: NonNullable<Relatives["children"]>
  readonly childCount: number
  /** The number of child jobs that have completed. */
  readonly completed: number
  /** Names the descendant job whose failure blocks this job or has made it fail. */
  readonly failure: string | null
  /** The errors of the job's attempts, the oldest first. */
  readonly errors: ReadonlyArray<JobError & { readonly attempt: number; readonly atMs: number }>
  readonly logs: ReadonlyArray<string>
}

/** The request that adds a job. */
export interface NewJob {
  readonly queue: string
  /** JSON, as text, so that no digits of large numbers are lost. */
  readonly payload: string
  /**
   * The options of `JobQueue`'s method `add`. They may also include `groupLimit`, which is
   * otherwise an option of the queue itself.
   */
  readonly options: Readonly<Record<string, unknown>>
}

/** The answer to a request that changes many jobs at once, such as retrying all failed ones. */
export interface JobsChanged {
  readonly count: number
  /**
   * The number of failed workflows (jobs with steps) that can't be retried. If the change takes
   * several requests (see `upTo`), the number includes the workflows that earlier requests have
   * counted, so don't add the numbers up. Absent if 0.
   */
  readonly refused?: number
  /** The cursor to send as `upTo` in the next request, or null if no jobs are left to change. */
  readonly upTo: string | null
}
