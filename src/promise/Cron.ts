/** Scheduled jobs for programs without Effect. */
import * as Effect from "effect/Effect"
import * as CronJob from "../features/cron/CronJob.ts"
import * as CronRun from "../features/cron/CronRun.ts"
import { refuseIf } from "../layers/kv/client/StoreAccess.ts"
import { CutShort } from "./ClosingSignal.ts"
import * as Locks from "./Locks.ts"
import { type Abortable, onlySignal, type Promises } from "./Runner.ts"
import { noticingEnd } from "./RunningWork.ts"

/**
 * Describes one run of a scheduled job. The job's work receives it as its argument.
 *
 * @category models
 * @since 0.2.0
 */
export interface ScheduledRun extends Locks.HeldLock {
  /** The time for which the run is scheduled. It may start a little later. */
  readonly at: Date
  /** The number of programs that have started this run, including this program. */
  readonly starts: number
}

/**
 * The promise API of scheduled jobs. Each scheduled run happens in only one program.
 *
 * @category models
 * @since 0.2.0
 */
export interface CronPromises {
  /**
   * Runs a job at each time of a schedule, such as `"0 3 * * *"`. Call it in every copy of the
   * program: one of them runs the job each time. The promise resolves when the client is closed,
   * and rejects when `signal` aborts. You need not await it: an abort causes no unhandled
   * rejection. An error of the work is logged and recorded.
   */
  readonly run: (
    name: string,
    schedule: string,
    work: (run: ScheduledRun) => Promise<unknown> | unknown,
    options?: Omit<CronJob.Options, "finishWithin"> & Abortable
  ) => Promise<void>
  /** Returns all jobs, with the last and the next run of each. */
  readonly list: (options?: Abortable) => Promise<ReadonlyArray<CronJob.JobStatus>>
  /** Returns the last 100 runs of a job, the latest first. */
  readonly runs: (name: string, options?: Abortable) => Promise<ReadonlyArray<CronJob.PastRun>>
  /** Returns the times of the next runs, by default 10. */
  readonly planned: (
    name: string,
    options?: Abortable & { readonly limit?: number }
  ) => Promise<ReadonlyArray<Date>>
  /**
   * Starts a run now, as if it were scheduled for this moment. Returns the run's time, or
   * `undefined` if there is no such job.
   */
  readonly start: (name: string, options?: Abortable) => Promise<Date | undefined>
  /** Keeps a job from starting new runs until `resume`. Returns false if there is no such job. */
  readonly pause: (name: string, options?: Abortable) => Promise<boolean>
  /** Resumes a paused job. The job's option `missed` limits how many missed runs start late. */
  readonly resume: (name: string, options?: Abortable) => Promise<boolean>
  /** Deletes a job and its past runs. Returns false if there is no such job. */
  readonly remove: (name: string, options?: Abortable) => Promise<boolean>
}

export const make = (promises: Promises): CronPromises => {
  const { run, unlessCutByClosing, workUntilClosed } = promises
  return {
    run: (name, schedule, given, options) =>
      workUntilClosed({ kind: "scheduled job", name }, (store, others, signal) => {
        const whole = (scheduled: ScheduledRun) => unlessCutByClosing(() => given(scheduled))
        const perform = ({ at, starts, ...held }: CronJob.Run, finish: () => void) =>
          Locks.running(
            held,
            (lock) => noticingEnd({ ...lock, at, starts }, whole, finish),
            promises,
            signal
          ).pipe(Effect.catchIf(CutShort.is, () => Effect.interrupt))
        const problem = typeof given === "function" ? undefined : "the third argument must be the function to run"
        const job = CronRun.run(name, schedule, perform, others ?? {})
        return Effect.andThen(refuseIf(problem), Locks.on(store)(job))
      }, options),
    list: (options) => run(onlySignal((store) => Locks.on(store)(CronJob.list), "cron.list"), options),
    runs: (name, options) => run(onlySignal((store) => Locks.on(store)(CronJob.runs(name)), "cron.runs"), options),
    planned: (name, options) => run((store, others) => Locks.on(store)(CronJob.planned(name, others)), options),
    start: (name, options) => run(onlySignal((store) => Locks.on(store)(CronJob.start(name)), "cron.start"), options),
    pause: (name, options) => run(onlySignal((store) => Locks.on(store)(CronJob.pause(name)), "cron.pause"), options),
    resume: (name, options) =>
      run(onlySignal((store) => Locks.on(store)(CronJob.resume(name)), "cron.resume"), options),
    remove: (name, options) => run(onlySignal((store) => Locks.on(store)(CronJob.remove(name)), "cron.remove"), options)
  }
}
