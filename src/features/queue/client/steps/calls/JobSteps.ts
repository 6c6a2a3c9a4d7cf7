/**
 * The steps of one run. A *run* is one execution of a job's handler, always from the start. Its
 * *calls* are the steps, sleeps and waits. A call that an earlier run has finished gets its outcome
 * from the job's history. Once all open calls are waiting, the job leaves its worker, and later
 * gets another run.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import * as Latch from "effect/Latch"
import { Buffer } from "node:buffer"
import { unwatched } from "../../../../../services/time/WatchedClock.ts"
import type { StoredOptions } from "../../../model/Job.ts"
import { overlapMs, roomMs, timeMax } from "../../../model/Limits.ts"
import { seriesOf } from "../../../model/QueueKeys.ts"
import { type CallKind, overrun, pathOf } from "../../../model/StepRecords.ts"
import { stuck, stuckInWords } from "../../../model/StuckJobs.ts"
import type { Input } from "../../adding/AddJob.ts"
import type { Ending, HeldJob } from "../../HeldJobs.ts"
import { Declined, named, Unrecoverable, withoutStack } from "../../JobErrors.ts"
import type { LeaderClock } from "../../LeaderClock.ts"
import type { QueueClient } from "../../QueueClient.ts"
import { afterFailure, type RetryPolicy, type StepRetries } from "../../RetryBackoff.ts"
import { CallNames } from "../CallNames.ts"
import type { Failures, Restore } from "../order/Failures.ts"
import type { Wait } from "../order/OpenWaits.ts"
import { unwatchedIn } from "../order/Requests.ts"
import type { Host } from "../order/Run.ts"
import type { Call } from "../order/Sequencer.ts"
import * as History from "../records/History.ts"
import { type StepError, StepJournal } from "../records/StepJournal.ts"
import type { StepWorker } from "../records/WorkerSteps.ts"
import { CallScope, type RunOfScopes, type ScopeRules, type StepWork, Within } from "./CallScope.ts"
import { warnOnLeaving } from "./LeaveWarnings.ts"
import { MessageWaits } from "./MessageWaits.ts"

/** The rules in which `workflow` differs from `work`. */
export interface RunRules extends ScopeRules {
  /** Wraps the handler. The job's time limit applies to the wrapped effect. */
  readonly around?: <A, E, R>(run: JobSteps, handler: Effect.Effect<A, E, R>) => Effect.Effect<A, E, R>
  /** Runs when the handler has ended, even if it has made no call. */
  readonly checkEnd?: (run: JobSteps, exit: Exit.Exit<unknown, unknown>, restore: Restore) => Effect.Effect<void>
  /**
   * Returns a step's retry policy, or `undefined` if its first error goes straight to the handler.
   */
  readonly retriesOf: (own: StepRetries, around: StoredOptions | undefined) => RetryPolicy | undefined
  /**
   * If the handler uses promises, the job stays in its worker while a step pauses between two
   * attempts, provided that the pause is at most this long.
   */
  readonly pauseInWorkerMs: number
  /**
   * True if a call may give the handler only an outcome that is stored in the history. Any other
   * error, which comes from Titan itself, then ends the run instead of reaching the handler.
   */
  readonly hidesOwnErrors: boolean
  /**
   * Runs when a `waitFor` begins while an earlier one for the same message name is still open. The
   * earlier wait may have lost a `Promise.race`, and would still take the message that is meant for
   * the new wait. Running `refuse` fails the job.
   */
  readonly onLostWait: (refuse: Effect.Effect<never>) => Effect.Effect<void>
}

export interface RuledWorker extends StepWorker {
  readonly rules: RunRules
}

interface Calling {
  readonly kind: CallKind
  readonly name: string
  /** True for a step that waits between its own attempts. */
  readonly mayPause?: boolean
  readonly endedBefore?: Call["endedBefore"]
  /** Runs when the call begins. Returns the function that runs at its end. */
  readonly onBegin?: (id: string) => (isInterrupted: boolean) => void
}

interface Reports {
  readonly pending: Effect.Effect<void> | undefined
}

export class JobSteps implements RunOfScopes {
  readonly worker: StepWorker
  readonly rules: RunRules
  readonly queue: QueueClient
  readonly clock: LeaderClock
  readonly job: HeldJob
  readonly input: Input
  /** The options of the job, with the defaults of its worker. */
  readonly options: StoredOptions
  readonly journal: StepJournal
  readonly limitAtMs: number
  readonly root: CallScope
  readonly #reports: Reports
  readonly #names: CallNames
  /** The open calls of all scopes, with their fibers. */
  readonly #open = new Map<Call, Fiber.Fiber<unknown, unknown>>()
  readonly isDrained = Latch.makeUnsafe(true)
  /** Opens when the run no longer waits for its steps. */
  readonly hasEnded = Latch.makeUnsafe()
  /**
   * Maps the error of each failed step to that step's name. If the error has passed through nested
   * steps, the name is that of the outermost step.
   */
  readonly failed = new Map<unknown, string>()
  #timelines: ReadonlyMap<string, History.Timeline> | undefined
  readonly #usedScopes = new Set<string>()
  /**
   * The time at which the job left its worker to wait. `wentOn` uses it to measure how long the
   * handler went on afterwards, and clears it.
   */
  #leftMs: number | undefined

  /** The index that the next added child gets among all children of the job. */
  nextChild: number | undefined
  /**
   * The Nth wait for a message name reads the Nth message of that name. This maps each name to the
   * numbers N whose waits were interrupted. The next wait for the name reads those messages first.
   */
  readonly sparePlaces = new Map<string, ReadonlyArray<number>>()
  readonly messageWaits = new MessageWaits()
  /**
   * The outcome to report for this run, set once the job leaves its worker to wait or to run again.
   */
  suspension: Ending | undefined
  /** True once the time limit or the worker interrupts a workflow. */
  isInterrupted = false
  /** True if `fail` has ended the run. */
  hasFailed = false
  /** True if the job has left its worker because the store has no room for a step's record. */
  isPostponed = false
  /** True if `evict` has ended the run. */
  isEvicted = false
  /**
   * True once two calls were open at the same time, or the job has left its worker while a timer or
   * a forked request of the handler was pending. `LeaveWarnings.ts` warns of the last two.
   */
  hasOverlap = false
  host: Host = {
    settle: Effect.yieldNow,
    mustStay: () => false,
    abort: () => this.#open.forEach((fiber) => fiber.interruptUnsafe()),
    ignored: () => new Set()
  }

  constructor(worker: RuledWorker, job: HeldJob, input: Input, reports: Reports, options: StoredOptions) {
    this.worker = worker
    this.rules = worker.rules
    this.queue = worker.queue
    this.clock = worker.queue.clock
    this.job = job
    this.input = input
    this.limitAtMs = job.sinceMs + (options.timeLimitMs ?? Infinity)
    this.options = { ...options, attempts: job.header.maxAttempts }
    this.#reports = reports
    this.#names = new CallNames(this.queue.keys.stepsOf(job.id))
    const postpone = Effect.flatMap(Effect.suspend(() => this.clock.after(roomMs)), (dueMs) => {
      this.isPostponed ||= !this.#isOver
      return this.suspend([{ dueMs: Math.ceil(dueMs), isForChildren: false }])
    })
    this.journal = new StepJournal(worker, job, postpone)
    this.root = new CallScope(this, "")
  }

  /** Names the job in a message. */
  get title(): string {
    return named({ queue: this.queue.keys.name, id: this.job.id })
  }

  get settle(): Effect.Effect<void> {
    return this.host.settle
  }

  get reports(): Effect.Effect<void> | undefined {
    return this.#reports.pending
  }

  /** True if the job stays in its worker for short pauses of its steps. */
  get pausesInWorker(): boolean {
    return this.host.signal !== undefined && this.rules.pauseInWorkerMs > 0
  }

  /** True if the handler has got the error of a failed call. */
  get hasSeenFailure(): boolean {
    const ignored = this.host.ignored()
    return [...this.failed.keys()].some((error) => !ignored.has(error))
  }

  get #isOver(): boolean {
    return this.suspension !== undefined || this.root.sequencer.isClosed
  }

  timelineOf(scope: string): Effect.Effect<History.Timeline, StepError> {
    // Reload the history if this scope was used before in this run. Its step is being retried, and
    // must see the inner steps that the previous attempt has stored.
    const isStale = this.#usedScopes.has(scope)
    this.#usedScopes.add(scope)
    return Effect.map(isStale ? this.journal.refresh() : this.journal.load, () => {
      if (isStale || this.#timelines === undefined) this.#timelines = History.read(this.journal.records)
      return this.#timelines.get(scope) ?? new History.Timeline()
    })
  }

  #problemOf({ kind, mayPause = false, name }: Calling, within: StepWork | undefined): string | undefined {
    if (within?.path === "") {
      return `a clean-up can't begin ${JSON.stringify(name)}; call it in the work`
    }
    if (within?.hasFailed === true) return `the step around ${JSON.stringify(name)} has failed, so it does not begin`
    if (within !== undefined && (mayPause || (kind !== "step" && kind !== "transaction"))) {
      const reason = mayPause ? ", not even between attempts" : ""
      return `a job can't wait inside a step${reason}; move ${JSON.stringify(name)} out of it`
    }
    return this.#names.take(kind, name, mayPause || this.rules.retriesOf({}, undefined) !== undefined)
  }

  /**
   * Refuses a call. In a workflow, that ends the attempt, so that the handler can't catch the error
   * and take a path that a replay might not repeat. Inside a clean-up (`job.defer`) or a step that
   * has already failed, the call just fails with the error.
   */
  refuse(problem: string): Effect.Effect<never, Unrecoverable> {
    const cause = Cause.fail(new Unrecoverable(problem))
    return Effect.flatMap(
      Within,
      (within) =>
        this.rules.hidesOwnErrors && within?.path !== "" && within?.hasFailed !== true
          ? this.fail(cause)
          : Effect.failCause(cause)
    )
  }

  #onlyOutcomes<A, E, R>({ failures }: CallScope, name: string, call: Effect.Effect<A, E, R>): Effect.Effect<A, E, R> {
    const isOwn = (cause: Cause.Cause<E>): boolean =>
      !Cause.hasInterruptsOnly(cause) && failures.isStored?.(cause) === false
    return Effect.catchCauseIf(
      call,
      isOwn,
      (cause) => this.job.isLost === true ? Effect.interrupt : this.fail(cause, name)
    )
  }

  /**
   * Makes a call. Once the sequencer lets the call proceed, this replays its stored failure if the
   * history has one, and otherwise executes `run`.
   */
  call<A, E, R>(
    calling: Calling,
    run: (scope: CallScope, call: Call, isReplayed: boolean) => Effect.Effect<A, E, R>
  ): Effect.Effect<A, E | StepError, R> {
    return Effect.uninterruptibleMask((restore) =>
      Effect.withFiber((fiber): Effect.Effect<A, E | StepError, R> => {
        const { endedBefore, kind, name, onBegin } = calling
        const around = fiber.getRef(Within)
        const within = around?.run === this ? around : undefined
        const isInStep = within?.isOver === false
        const hasLeft = this.job.isLost === true || this.isInterrupted || this.suspension !== undefined
        if (within?.path !== "" && (hasLeft || (this.#isOver && !isInStep))) return Effect.interrupt
        const problem = this.#problemOf(calling, within)
        if (problem !== undefined) return this.refuse(problem)
        const scope = isInStep ? within.scope ??= new CallScope(this, within.path) : this.root
        const call: Call = {
          id: scope.nextId(kind, name),
          isWait: kind !== "step" && kind !== "transaction",
          endedBefore
        }
        const moment = isInStep ? undefined : this.messageWaits.moment
        const onEnd = onBegin?.(call.id)
        if (isInStep) scope.names.push(name)
        scope.failures.noteCall?.(call.id)
        this.hasOverlap ||= this.#open.size > 0
        this.#open.set(call, fiber)
        this.isDrained.closeUnsafe()
        const running = Effect.flatMap(
          scope.sequencer.begin(call),
          (turn) =>
            typeof turn === "object" && turn.failure !== undefined
              ? scope.failures.replay(turn, turn.failure)
              : run(scope, call, turn !== "New")
        )
        const plain = Effect.updateContext(this.#onlyOutcomes(scope, name, running), unwatchedIn<R>)
        return Effect.onExit(scope.sequencer.timers.requests.except(fiber, restore(plain)), (exit) => {
          const isInterrupted = Exit.isFailure(exit) && Cause.hasInterruptsOnly(exit.cause)
          if (Exit.isFailure(exit)) {
            this.#names.free(name)
          }
          if (Exit.isFailure(exit) && !isInterrupted && !isInStep) {
            this.failed.set(Cause.squash(exit.cause), name)
          }
          if (!isInterrupted) {
            this.messageWaits.noteOutcome(call.id, moment)
          }
          onEnd?.(isInterrupted)
          this.#open.delete(call)
          scope.sequencer.exit(call, isInterrupted)
          if (this.#open.size === 0) {
            this.isDrained.openUnsafe()
          }
          return Effect.void
        })
      })
    )
  }

  /** Runs the work of a step. If it fails, waits for the steps inside of it. */
  inStep<A, E, R>(outer: CallScope, within: StepWork, work: (within: StepWork) => Effect.Effect<A, E, R>) {
    return Effect.suspend((): Effect.Effect<A, E | StepError, R> => {
      const checkMisread = (cause: Cause.Cause<unknown>) => this.stopIfMisread(within.scope?.failures, cause)
      const endInner = (cause: Cause.Cause<E>): Effect.Effect<void, StepError> => {
        const { scope } = within
        if (scope === undefined || Cause.hasInterruptsOnly(cause)) return Effect.void
        within.hasFailed = true
        scope.failures.noteThrown?.(cause)
        scope.sequencer.close(true)
        const reopen = () => scope.failures.reopen?.(cause) ?? Effect.void
        return scope.sequencer.isDrained.await.pipe(Effect.flatMap(() => checkMisread(cause)), Effect.flatMap(reopen))
      }
      const working = Effect.provideService(Effect.suspend(() => work(within)), Within, within)
      const checked = Effect.tap(Effect.tapCause(working, endInner), () => checkMisread(Cause.empty))
      return Effect.onExit(checked, (exit) => {
        within.isOver = true
        for (const name of within.scope?.names ?? []) {
          if (Exit.isFailure(exit)) this.#names.free(name)
          else outer.names.push(name)
        }
        return Effect.void
      })
    })
  }

  stopIfMisread(failures: Failures | undefined, cause?: Cause.Cause<unknown>): Effect.Effect<void, StepError> {
    const check = failures?.restartIfMisread?.(cause)
    return check === undefined
      ? Effect.void
      : Effect.flatMap(check, (isMisread) => isMisread ? this.#interrupt() : Effect.void)
  }

  /**
   * Ends the attempt as if the handler had failed with `cause`. The handler is interrupted instead
   * of getting the error, because its `catch` would take the error for the outcome of a call.
   */
  fail(cause: Cause.Cause<unknown>, step?: string): Effect.Effect<never> {
    return Effect.flatMap(unwatched(afterFailure(this.queue, this.job.header, this.options, cause, step)), (ending) => {
      if (this.#isOver) return Effect.interrupt
      this.suspension = ending
      this.hasFailed = true
      return this.#interrupt()
    })
  }

  /**
   * Leaves the job to a worker with other code. Unlike `fail`, this also applies if the handler has
   * already returned, so that a job doesn't complete without a step that it hasn't awaited.
   */
  decline(problem: string): Effect.Effect<never> {
    const cause = Cause.fail(withoutStack(new Declined(problem)))
    return Effect.flatMap(unwatched(afterFailure(this.queue, this.job.header, this.options, cause)), (ending) => {
      this.suspension ??= ending
      this.hasFailed = true
      return this.#interrupt()
    })
  }

  #interrupt(): Effect.Effect<never> {
    this.job.onLost?.()
    this.root.sequencer.close(this.hasFailed)
    return Effect.interrupt
  }

  /** Interrupts the handler, and lets the job leave its worker until one of `waits` ends. */
  suspend(waits: ReadonlyArray<Wait>): Effect.Effect<never> {
    if (this.#isOver) return Effect.interrupt
    const dueMs = Math.min(timeMax, ...waits.map((wait) => wait.dueMs))
    // If a debounced job only waits to retry a step, report it as delayed and not as suspended, so
    // that a newer job with the same debounce key replaces it. Otherwise, the older job could run
    // after the newer one, and overwrite the newer one's work.
    const awaitsRetry = seriesOf(this.job.id) !== undefined && waits.every((wait) => wait.isBackoff)
    this.suspension = awaitsRetry
      ? { _tag: "Delayed", dueMs, isCounted: false }
      : { _tag: "Suspended", dueMs, isForChildren: waits.every((wait) => wait.isForChildren) }
    if (!this.isEvicted) this.#leftMs = this.clock.elapsedMs
    return this.#interrupt()
  }

  /**
   * Suspends a job that can't stay in its worker. The promises of its steps reject, so that any
   * concurrency limiter around them frees its slots.
   */
  evict(waits: ReadonlyArray<Wait>): Effect.Effect<never> {
    this.isEvicted ||= !this.#isOver
    return this.suspend(waits)
  }

  runAgain(): Effect.Effect<never> {
    return Effect.flatMap(
      this.clock.nowMs,
      (ms) => this.evict([{ dueMs: Math.ceil(ms), isForChildren: false, isBackoff: true }])
    )
  }

  /** Hands the job back without using an attempt, because its calls don't match its history. */
  markStuck(expected: string, actual: string | undefined): Effect.Effect<void> {
    const outcome = stuck(expected, actual)
    this.suspension = outcome
    const isNews = this.job.header.options?.stuck === undefined
    return isNews ? Effect.logWarning(`${this.title} is ${stuckInWords(outcome)}`) : Effect.void
  }

  /** Like `markStuck`, for a handler that is still running. Also interrupts it. */
  stopAt(expected: string, actual: string | undefined): Effect.Effect<never> {
    return this.#isOver ? Effect.interrupt : Effect.flatMap(this.markStuck(expected, actual), () => this.#interrupt())
  }

  leave(waits: ReadonlyArray<Wait>): Effect.Effect<boolean, StepError> {
    const isIdle = this.#open.size === waits.filter(({ timer }) => timer === undefined).length
    const isPausing = waits.some((wait) => wait.isInWorker)
    if (isPausing && this.host.signal?.aborted === true) return Effect.interrupt
    const stays = !isIdle || (isPausing ? this.#staysForPause() : this.#staysForWait())
    if (stays) return Effect.succeed(false)
    const lines = this.journal.takeLines()
    if (lines !== undefined) return Effect.as(this.journal.write(lines), true)
    const timer = waits.at(-1)?.timer
    const { requests } = this.root.sequencer.timers
    this.hasOverlap ||= timer !== undefined || requests.hasForkedRequest
    return Effect.flatMap(
      warnOnLeaving(this, requests, timer),
      () => isPausing ? this.evict(waits) : this.suspend(waits)
    )
  }

  #staysForPause(): boolean {
    return !this.pausesInWorker || (!this.worker.isStopping && this.worker.slots.pause(this.job))
  }

  #staysForWait(): boolean {
    return this.clock.elapsedMs - this.job.sinceMs < this.#stayMs || this.host.mustStay()
  }

  /**
   * How long a run stays in its worker, from its start, before a wait may suspend it. It is 0
   * unless `wentOn` has found that an earlier run was suspended too soon.
   */
  get #stayMs(): number {
    const stayMs = Number(this.journal.known(pathOf("message", overrun))?.text ?? 0) || 0
    // `wentOn` has stored twice the time that the handler needed. Shorten that to fit the run's
    // time limit, but at most by half.
    return Math.min(stayMs, Math.max(stayMs / 2, this.limitAtMs - this.job.sinceMs - 2 * overlapMs))
  }

  /**
   * Handles a handler with promises that keeps running after its job was suspended. Call this when
   * the handler has ended or reached a step.
   *
   * If the job has already left its worker to wait, the handler evidently didn't need those waits,
   * for example because they lost a race against slow code outside of steps. This then wakes the
   * job, and makes its next run stay in the worker long enough to reach the same point.
   */
  readonly wentOn: Effect.Effect<void> = Effect.gen({ self: this }, function*() {
    if (this.#leftMs === undefined) return
    const stayMs = 2 * Math.ceil(this.#stayMs + overlapMs + this.clock.elapsedMs - this.#leftMs)
    this.#leftMs = undefined
    if (yield* this.journal.isOutdated) return
    yield* Effect.logWarning(
      `${this.title} has gone on after it left to wait, and runs again; put slow work into steps`
    )
    yield* this.queue.sendAbout({ _tag: "Send", id: this.job.id, name: overrun, message: Buffer.from(`${stayMs}`) })
  }).pipe(Effect.catch(({ message }) => Effect.logWarning(`the job runs again only after its wait: ${message}`)))
}
