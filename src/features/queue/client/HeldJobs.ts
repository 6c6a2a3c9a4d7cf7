/**
 * The jobs that one worker holds. A job is *prefetched* until a fiber takes it, and then *running*.
 * When the attempt is over, the worker reports its outcome, called its *end*, to the servers. The
 * worker holds the job until the servers have stored that end.
 */
import type * as Cause from "effect/Cause"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import type { DispatchedJob, Outcome } from "../model/JobCommands.ts"
import { quickMs, unstartedMs } from "../model/Limits.ts"
import { decodeTimed, type TimedHeader } from "../model/QueueRecords.ts"
import type { QueueClient } from "./QueueClient.ts"
import { nameOf } from "./WorkerLease.ts"

/** A job that a worker has got. Its revision is the fencing token of the attempt. */
export interface HeldJob extends Omit<DispatchedJob, "header">, TimedHeader {
  readonly worker: string
  /** The time at which the job arrived at this worker. It is reset when a fiber begins the job. */
  sinceMs: number
  isCompleted?: boolean
  /** True once the worker knows that it has lost the job. It then calls `onLost`. */
  isLost?: boolean
  onLost?: (() => void) | undefined
}

/**
 * The outcome of an attempt. A failure has its `cause`. If the attempt counts towards the job's
 * limit on attempts, it also has `details`, which is a `JobError` as JSON.
 */
export type Ending = Outcome & { readonly cause?: Cause.Cause<unknown>; readonly details?: Uint8Array }

/** A fiber that waits for a job. */
interface Taker {
  readonly attempts: number
  readonly resume: (job: Effect.Effect<HeldJob>) => void
  readonly onLost: (() => void) | undefined
  job?: HeldJob
}

export interface Ended {
  readonly job: HeldJob
  readonly outcome: Ending
  readonly isStored: Deferred.Deferred<void>
  readonly takesNext: boolean
  /** True if the servers refused a batch that contained this end, so it is now sent by itself. */
  readonly isAlone?: boolean
  /** True if the store was too full for this end, so that it was set aside and retried. */
  readonly wasParked?: boolean
}

/** The outcome that gives a job back without using up one of its attempts. */
export const released: Outcome = { _tag: "Released", isCounted: false }

interface Owner {
  readonly isStopping: () => boolean
  /** Runs an effect in the background, until the worker closes. */
  readonly later: (effect: Effect.Effect<void>) => void
  readonly addEnd: (ended: Ended) => void
  /** Sends the servers the pending ends, and the number of jobs that this worker can take. */
  readonly report: () => void
  /** Compares the held jobs with those that the servers know. */
  readonly readJobs: () => void
}

export class HeldJobs {
  readonly #clock: QueueClient["clock"]
  readonly #owner: Owner
  /** The jobs whose end is not stored, by revision and id. */
  readonly held = new Map<string, HeldJob>()
  #prefetched: Array<HeldJob> = []
  readonly #running = new Set<HeldJob>()
  readonly #takers = new Set<Taker>()
  #quickEnds = 0
  /**
   * Counts the calls of `take`. After a single call, the program may want only one job, so `end`
   * ignores `takesNext`. From the second call on, it is assumed to take jobs in a loop.
   */
  #takes = 0

  constructor(clock: QueueClient["clock"], owner: Owner) {
    this.#clock = clock
    this.#owner = owner
  }

  /** The number of fibers that run a job or wait for one. */
  get fibers(): number {
    return this.#takers.size + this.#running.size
  }

  /** True if fibers wait for jobs, and none runs one. */
  get isIdle(): boolean {
    return this.#takers.size > 0 && this.#running.size === 0
  }

  get hasPrefetched(): boolean {
    return this.#prefetched.length > 0
  }

  /** The limit on attempts that the next waiting fiber has passed to `take`. */
  get nextAttempts(): number | undefined {
    const [taker] = this.#takers
    return taker?.attempts
  }

  /**
   * Returns the number of jobs since the last call that took less than `quickMs`. The worker uses
   * it to decide how many jobs to prefetch.
   */
  takeQuickEnds(): number {
    const count = this.#quickEnds
    this.#quickEnds = 0
    return count
  }

  /** Waits for a job. Call it uninterruptibly, and call `end` when the job is done. */
  take(
    attempts: number,
    restore: (wait: Effect.Effect<HeldJob>) => Effect.Effect<HeldJob>,
    onLost?: () => void
  ): Effect.Effect<HeldJob> {
    return Effect.suspend(() => {
      if (this.#owner.isStopping()) return Effect.interrupt
      this.#takes++
      this.#returnUnstarted()
      const job = this.#prefetched.shift()
      if (job !== undefined) return Effect.succeed(this.#begin(job, onLost))
      const got = Deferred.makeUnsafe<HeldJob>()
      const taker: Taker = { attempts, onLost, resume: (given) => void Deferred.doneUnsafe(got, given) }
      this.#takers.add(taker)
      this.#owner.report()
      return Effect.onError(restore(Deferred.await(got)), () =>
        Effect.sync(() => {
          this.#takers.delete(taker)
          if (taker.job !== undefined) this.end(taker.job, { _tag: "Returned" })
          this.#owner.report()
        }))
    })
  }

  /**
   * Reports how an attempt has ended. The report is retried until the servers confirm it, which
   * completes the returned `Deferred`. `takesNext` says that the caller waits for the confirmation,
   * and then probably takes another job.
   */
  end(job: HeldJob, outcome: Ending, takesNext: boolean = false): Deferred.Deferred<void> {
    const isStored = Deferred.makeUnsafe<void>()
    // Clear the callback. Otherwise, one of this job's steps that is still running could report
    // this job as lost, and interrupt the next job of the same fiber.
    job.onLost = undefined
    job.isCompleted = outcome._tag === "Completed"
    const isQuick = this.#running.delete(job) && this.#clock.elapsedMs - job.sinceMs < quickMs
    if (isQuick && !takesNext) this.#quickEnds++
    this.#owner.addEnd({ job, outcome, isStored, takesNext: takesNext && this.#takes > 1 })
    // While prefetched jobs remain, hold the report back, so that one report can carry their ends
    // too.
    if (this.#prefetched.length === 0 || takesNext) this.#owner.report()
    return isStored
  }

  /** Forgets a job whose end the servers have stored. */
  confirm({ isStored, job }: Ended): void {
    this.held.delete(nameOf(job))
    Deferred.doneUnsafe(isStored, Effect.void)
  }

  /** For a worker that stops: interrupts its waiting fibers, and gives back its prefetched jobs. */
  dismiss(): void {
    for (const { resume } of this.#takers) resume(Effect.interrupt)
    this.#takers.clear()
    this.#returnUnstarted()
    this.#owner.report()
  }

  /** Interrupts one waiting fiber. Returns false if no fiber waits. */
  dismissOne(): boolean {
    const [taker] = this.#takers
    if (taker === undefined) return false
    this.#takers.delete(taker)
    taker.resume(Effect.interrupt)
    return true
  }

  receive(worker: string, jobs: ReadonlyArray<DispatchedJob>): void {
    const sinceMs = this.#clock.elapsedMs
    for (const { payload, id, revision, header } of jobs) {
      const job = { id, revision, payload, worker, sinceMs, ...decodeTimed(header) }
      if (this.held.has(nameOf(job))) continue
      this.held.set(nameOf(job), job)
      this.#prefetched.push(job)
    }
    // `end` holds back its report while prefetched jobs remain, so one slow job could delay both
    // the report and those jobs. This timer gives the unstarted jobs back, and sends the report.
    const settle = Effect.sync(() => {
      this.#returnUnstarted()
      this.#owner.report()
    })
    if (this.#prefetched.length > this.#takers.size) this.#owner.later(Effect.delay(settle, unstartedMs + 1))
    for (const taker of this.#takers) {
      const job = this.#prefetched.shift()
      if (job === undefined) break
      this.#takers.delete(taker)
      taker.job = this.#begin(job, taker.onLost)
      taker.resume(Effect.succeed(job))
    }
  }

  keepOnly(names: ReadonlySet<string>, revision: number): void {
    const isLost = (job: HeldJob): boolean => job.revision <= revision && !names.has(nameOf(job))
    for (const job of this.#prefetched.filter(isLost)) this.end(job, { _tag: "Returned" })
    this.#prefetched = this.#prefetched.filter((job) => !isLost(job))
    this.#owner.report()
    for (const job of [...this.#running].filter(isLost)) {
      this.#running.delete(job)
      job.isLost = true
      job.onLost?.()
    }
  }

  #begin(job: HeldJob, onLost: (() => void) | undefined): HeldJob {
    job.onLost = onLost
    job.sinceMs = this.#clock.elapsedMs
    this.#running.add(job)
    return job
  }

  #returnUnstarted(): void {
    const [first] = this.#prefetched
    if (first === undefined || (!this.#owner.isStopping() && this.#clock.elapsedMs - first.sinceMs < unstartedMs)) {
      return
    }
    for (const job of this.#prefetched.splice(0)) this.end(job, { _tag: "Returned" })
    this.#quickEnds = 0
    // Check which jobs the servers think this worker holds. If a running job was deleted, they see
    // a free slot, and would keep sending jobs that the worker has to give back.
    if (!this.#owner.isStopping()) this.#owner.readJobs()
  }
}
