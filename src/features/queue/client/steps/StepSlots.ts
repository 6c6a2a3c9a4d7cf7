/**
 * Limits the number of jobs that execute steps in a worker to the worker's `concurrency`. The
 * worker can hold more jobs than that, because it takes further jobs while some are *pausing*
 * between two attempts of a step.
 *
 * A job has a slot only while one of its steps is executing. Otherwise two jobs could deadlock: job
 * A waits between steps for a semaphore of the program that the pausing job B holds, while B needs
 * A's slot to go on.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import { pausingJobsMax } from "../../model/Limits.ts"
import type { HeldJob } from "../HeldJobs.ts"

/** The claim of a job to a slot, which its parallel steps share. */
interface Claim {
  readonly granted: Deferred.Deferred<void>
  steps: number
}

export class StepSlots {
  readonly #size: number
  readonly #working = new Map<HeldJob, Claim>()
  /** The jobs that wait for a slot, in the order of their arrival. */
  readonly #waiting = new Map<HeldJob, Claim>()
  readonly #pausing = new Set<HeldJob>()
  readonly #ended = new WeakSet<HeldJob>()
  /** Called when `capacity` has changed. */
  onChange: () => void = () => {}

  constructor(size: number) {
    this.#size = size
  }

  /** The number of jobs that the worker may hold: its `concurrency`, plus one per pausing job. */
  get capacity(): number {
    return this.#size + this.#pausing.size
  }

  /**
   * Marks a job as pausing until its next step, so that the worker can take another job. Returns
   * false if too many jobs are pausing already.
   */
  pause(job: HeldJob): boolean {
    if (this.#pausing.has(job) || this.#ended.has(job)) return true
    if (this.#pausing.size >= pausingJobsMax) return false
    this.#pausing.add(job)
    this.onChange()
    return true
  }

  /** Runs the function of a step in its job's slot. `giveUp` races with the wait for the slot. */
  use<A, E, R>(job: HeldJob, work: Effect.Effect<A, E, R>, giveUp: Effect.Effect<never>): Effect.Effect<A, E, R> {
    if (this.#ended.has(job)) return work
    return Effect.acquireUseRelease(
      Effect.sync(() => this.#claim(job)),
      ({ granted }) =>
        this.#working.has(job) ? work : Effect.andThen(Effect.raceFirst(Deferred.await(granted), giveUp), work),
      (claim) =>
        Effect.sync(() => {
          if (--claim.steps === 0) this.#release(job)
        })
    )
  }

  /**
   * Frees a job's slot when the run of its handler has ended. A step that is still running loses
   * the slot too, because it may never return.
   */
  end(job: HeldJob): void {
    const waiting = this.#waiting.get(job)
    this.#ended.add(job)
    this.#release(job)
    if (waiting !== undefined) Deferred.doneUnsafe(waiting.granted, Effect.interrupt)
    // `capacity` may drop here, but `onChange` isn't needed. The worker runs one loop per unit of
    // capacity (`JobLoops.ts`), and the loop that ran this job stops by itself if there are too
    // many.
    this.#pausing.delete(job)
  }

  #claim(job: HeldJob): Claim {
    const claim = this.#working.get(job) ?? this.#waiting.get(job) ?? { granted: Deferred.makeUnsafe(), steps: 0 }
    if (claim.steps++ === 0) this.#waiting.set(job, claim)
    if (this.#pausing.delete(job)) this.onChange()
    this.#grant()
    return claim
  }

  #release(job: HeldJob): void {
    this.#waiting.delete(job)
    this.#working.delete(job)
    this.#grant()
  }

  #grant(): void {
    for (const [job, claim] of this.#waiting) {
      if (this.#working.size >= this.#size) return
      this.#waiting.delete(job)
      this.#working.set(job, claim)
      Deferred.doneUnsafe(claim.granted, Effect.void)
    }
  }
}
