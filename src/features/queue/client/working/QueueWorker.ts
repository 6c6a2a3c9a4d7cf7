/**
 * Starts and stops one worker, and connects its parts: the lease receives jobs, `HeldJobs` hands
 * them to fibers, and the reporter tells the servers how each attempt has ended (its *end*).
 */
import * as Effect from "effect/Effect"
import * as FiberSet from "effect/FiberSet"
import type * as Scope from "effect/Scope"
import { briefly } from "../../../../layers/kv/client/ShutdownDeadline.ts"
import { detached } from "../../../../services/observation/Spans.ts"
import type { WorkOptions } from "../../model/JobOptions.ts"
import { closingMs, concurrencyDefault, stall } from "../../model/Limits.ts"
import { type Ending, type HeldJob, HeldJobs } from "../HeldJobs.ts"
import { roomWarnings, type WarnOfRoom } from "../ParkedEnds.ts"
import type { QueueClient } from "../QueueClient.ts"
import { delayed } from "../RetryBackoff.ts"
import { WorkerSteps } from "../steps/records/WorkerSteps.ts"
import { type RunRules, strictRules } from "../steps/RunRules.ts"
import { StepSlots } from "../steps/StepSlots.ts"
import { type Holder, WorkerLease } from "../WorkerLease.ts"
import { WorkReporter } from "./WorkReporter.ts"
import { isOfYoungerFlow } from "./YoungerFlows.ts"

/**
 * A `Stopping` worker begins no more jobs. A `Closing` one also no longer waits for a full store to
 * have room for its results.
 */
type Phase = "Running" | "Stopping" | "Closing"

export class QueueWorker {
  readonly queue: QueueClient
  readonly jobs: HeldJobs
  readonly rules: RunRules
  readonly steps: WorkerSteps
  readonly slots: StepSlots
  readonly later: (effect: Effect.Effect<void>) => void
  readonly warnOfRoom: WarnOfRoom
  readonly #lease: WorkerLease
  readonly #reporter: WorkReporter
  #phase: Phase = "Running"

  private constructor(
    queue: QueueClient,
    options: WorkOptions,
    rules: RunRules,
    later: (effect: Effect.Effect<void>) => void
  ) {
    this.queue = queue
    this.rules = rules
    this.steps = new WorkerSteps(queue, options.errors)
    this.slots = new StepSlots(options.concurrency ?? concurrencyDefault)
    this.later = later
    this.warnOfRoom = roomWarnings(queue)
    this.jobs = new HeldJobs(queue.clock, {
      isStopping: () => this.isStopping,
      later,
      addEnd: (ended) => this.#reporter.add(ended),
      report: () => this.#reporter.wake(),
      readJobs: () => later(Effect.ignore(this.#lease.readJobs))
    })
    const holder: Holder = {
      held: this.jobs.held,
      receive: (worker, jobs) => this.jobs.receive(worker, jobs),
      keepOnly: (names, revision) => this.jobs.keepOnly(names, revision),
      ask: () => this.#reporter.ask()
    }
    this.#lease = new WorkerLease(queue, holder, options)
    this.#reporter = new WorkReporter(this, this.#lease)
  }

  /**
   * Starts a worker. When the scope closes, the worker reports the attempts that have ended, and
   * gives its other jobs back to the queue.
   */
  static readonly make = Effect.fnUntraced(function*(
    queue: QueueClient,
    options: WorkOptions,
    rules: RunRules = strictRules
  ): Effect.fn.Return<QueueWorker, never, Scope.Scope> {
    const later = yield* detached(FiberSet.makeRuntime())
    const worker = new QueueWorker(queue, options, rules, later)
    later(worker.#lease.run)
    later(Effect.forever(worker.#reporter.sendNext()))
    later(Effect.forever(worker.#reporter.parked.retryLater()))
    yield* Effect.addFinalizer(() => worker.#close())
    return worker
  })

  get isStopping(): boolean {
    return this.#phase !== "Running"
  }

  get isClosing(): boolean {
    return this.#phase === "Closing"
  }

  /**
   * Runs an attempt, or delays the job if this worker is *stalled*, which means that a full store
   * keeps refusing its results.
   *
   * A stalled worker delays the child jobs of every flow (a tree of jobs) except the oldest. It
   * thus gets to the jobs of the oldest flow, for which the store reserves the most room. The delay
   * grows with the length of the stall, so that delayed jobs stay out of the way even if the oldest
   * flow has a low priority.
   */
  unlessPassedOver<E, R>(job: HeldJob, attempt: () => Effect.Effect<Ending, E, R>): Effect.Effect<Ending, E, R> {
    const { stalledMs } = this.#reporter
    // Never delay a job of a group, because it would lose its place in the group's order.
    if (stalledMs === undefined || job.header.options?.group !== undefined) return attempt()
    const passOver = delayed(this.queue, Math.min(Math.ceil(stalledMs), stall.delayMsMax), undefined, false)
    return Effect.flatMap(
      Effect.interruptible(isOfYoungerFlow(this.queue, job.id)),
      (isYounger): Effect.Effect<Ending, E, R> => isYounger ? passOver : attempt()
    )
  }

  /** Lets no more jobs begin, and interrupts the fibers that wait for one. */
  refuseJobs(): void {
    if (this.#phase === "Running") this.#phase = "Stopping"
    this.jobs.dismiss()
  }

  /**
   * Reports the attempts that have ended, and unregisters the worker. The worker waits only briefly
   * for the servers, because they take the jobs back anyway when the lease ends. If the result of a
   * completed job is not stored yet, the worker waits up to `closingMs`, because that job would
   * otherwise run again.
   */
  #close(): Effect.Effect<void> {
    const limitMs = [...this.jobs.held.values()].some(({ isCompleted }) => isCompleted) ? closingMs : undefined
    const flush = Effect.suspend(() => {
      this.#phase = "Closing"
      this.#reporter.parked.retryAll()
      this.jobs.dismiss()
      return this.#reporter.flushed
    })
    const leave = Effect.all([flush, this.#lease.readJobs, flush, this.#lease.leave], { discard: true })
    return Effect.ignore(briefly(this.queue.store, Effect.interruptible(leave), limitMs))
  }
}
