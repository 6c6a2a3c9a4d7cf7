/**
 * Holds the state of one *run*, which is one execution of a job's handler: its steps, its progress
 * and log reports, and its clean-ups. Steps and clean-ups are set up on first use.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import type * as Exit from "effect/Exit"
import type { StoredOptions } from "../../model/Job.ts"
import type { Input } from "../adding/AddJob.ts"
import type { Ending, HeldJob } from "../HeldJobs.ts"
import { afterFailure } from "../RetryBackoff.ts"
import { JobSteps } from "../steps/calls/JobSteps.ts"
import { CleanUps } from "../steps/CleanUps.ts"
import type { Restore } from "../steps/order/Failures.ts"
import { endSteps } from "../steps/RunEnd.ts"
import { Reports } from "./JobReports.ts"
import type { QueueWorker } from "./QueueWorker.ts"

export class JobRun {
  readonly #worker: QueueWorker
  readonly #job: HeldJob
  readonly #input: Input
  readonly #options: StoredOptions
  readonly reports: Reports
  #steps: JobSteps | undefined
  #cleanUps: CleanUps | undefined
  #phase: "Working" | "EndingSteps" | "Over" = "Working"

  constructor(worker: QueueWorker, job: HeldJob, input: Input, options: StoredOptions) {
    this.#worker = worker
    this.#job = job
    this.#input = input
    this.#options = options
    this.reports = new Reports(worker, job, this.steps)
  }

  readonly steps = (): JobSteps => {
    if (this.#steps !== undefined) return this.#steps
    const steps = this.#steps = new JobSteps(
      this.#worker,
      this.#job,
      this.#input,
      this.reports,
      this.#options
    )
    this.reports.attach(steps)
    if (this.#phase !== "Working") steps.root.sequencer.close()
    return steps
  }

  readonly defer = <R>(cleanUp: Effect.Effect<unknown, unknown, R>): Effect.Effect<void, never, R> =>
    (this.#cleanUps ??= new CleanUps(this.steps(), this.#phase === "Over")).add(cleanUp)

  get suspension(): Ending | undefined {
    return this.#steps?.suspension
  }

  /**
   * Ends the steps, and then runs the clean-ups. Returns `undefined` if there is nothing to do,
   * because the run has used neither.
   */
  end(exit: Exit.Exit<unknown, unknown> | undefined, restore: Restore): Effect.Effect<void> | undefined {
    const check = exit && this.#worker.rules.checkEnd?.(this.steps(), exit, restore)
    return check ? Effect.flatMap(check, () => this.#end(exit, restore) ?? Effect.void) : this.#end(exit, restore)
  }

  #end(exit: Exit.Exit<unknown, unknown> | undefined, restore: Restore): Effect.Effect<void> | undefined {
    this.#phase = this.#steps === undefined ? "Over" : "EndingSteps"
    return this.#steps && Effect.flatMap(endSteps(this.#steps, exit, restore), () => {
      this.#phase = "Over"
      return this.#cleanUps?.end(exit?._tag === "Success") ?? Effect.void
    })
  }

  /** Returns the outcome to report to the servers for an attempt that has failed with `cause`. */
  fail(cause: Cause.Cause<unknown>, restore: Restore): Effect.Effect<Ending> {
    const steps = this.#steps
    const { header } = this.#job
    const limited = steps?.root.failures.isExhausted(cause) === true ? { ...header, maxAttempts: 0 } : header
    const step = steps?.failed.get(Cause.squash(cause))
    const ending = afterFailure(this.#worker.queue, limited, this.#options, cause, step)
    return steps?.root.failures.afterAttempt(cause, ending, restore) ?? ending
  }
}
