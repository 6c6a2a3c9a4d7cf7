/**
 * Turns the steps and waits of one run of a job into promises. A *run* is one call of the job's
 * handler. A job that has to wait, as in `job.sleep`, *leaves* its worker, and the handler is
 * called again later.
 */
import * as Cause from "effect/Cause"
import type * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Result from "effect/Result"
import { Unrecoverable } from "../features/queue/client/JobErrors.ts"
import { Within } from "../features/queue/client/steps/calls/CallScope.ts"
import type { JobSteps } from "../features/queue/client/steps/calls/JobSteps.ts"
import type { Host } from "../features/queue/client/steps/order/Run.ts"
import { isCopy } from "../features/queue/client/steps/records/ErrorCopy.ts"
import { stepsMax } from "../features/queue/model/Limits.ts"
import type { ClosingSignal } from "./ClosingSignal.ts"
import { DetachedCalls } from "./DetachedCalls.ts"
import { forCaller } from "./Errors.ts"
import { currentPart, type JobLocks } from "./JobLocks.ts"
import { StepPromise } from "./StepPromise.ts"

export interface Attempt {
  readonly steps: () => JobSteps
  readonly context: Context.Context<never>
  readonly locks: JobLocks
  readonly controller: AbortController
  /**
   * Returns true if the handler has read its signal and the signal has aborted, so that the handler
   * may have returned early.
   */
  readonly mayBeCut: () => boolean
  /**
   * Returns the reason of the aborted signal, by reading the handler's `job.signal`. That read
   * makes `mayBeCut` return true.
   */
  readonly readReason: () => unknown
  readonly unlessCutByClosing: ClosingSignal["unlessCut"]
}

const lockAdvice = "holds a lock or lease; take and release it inside a step"

export const lockWarning = (steps: () => JobSteps): Effect.Effect<void> =>
  Effect.suspend(() => Effect.logWarning(`${steps().title} has begun a wait, but its work still ${lockAdvice}`))

/**
 * Node's `nextTick`, or `undefined` if a test's fake timers have replaced it, because steps would
 * then hang. A fake is recognized by its field `clock`.
 */
const nextTick = "clock" in process.nextTick ? undefined : process.nextTick

/**
 * Calls `go` once the microtask queue is empty. A `nextTick` that is scheduled from a microtask
 * runs after all microtasks, however long their chain is.
 */
const afterMicrotasks = (go: () => void): void =>
  void Promise.resolve().then(() => nextTick === undefined ? go() : nextTick(go))

const settle = Effect.callback<void>((resume) => afterMicrotasks(() => resume(Effect.yieldNow)))

/**
 * Marks as handled every promise that the code of `run` settles in this tick. Call it before
 * rejecting the steps of a run that has ended. Such a step may be inside an async function that the
 * handler no longer awaits. That function's promise would then reject unhandled, which ends the
 * process.
 */
const handleRejections = (run: JobLocks): void => {
  const settled: Array<Promise<unknown>> = []
  const collect = (promise: Promise<unknown>): void => {
    if (currentPart()?.run === run) settled.push(promise)
  }
  // Deno and Bun may lack `promiseHooks`.
  const stop = Result.getOrUndefined(
    Result.try(() => process.getBuiltinModule("node:v8").promiseHooks.onSettled(collect))
  )
  afterMicrotasks(() => {
    stop?.()
    for (const promise of settled) void Promise.prototype.then.call(promise, undefined, () => {})
  })
}

const forWork = (error: unknown): unknown => isCopy(error) ? error : forCaller(error)

export class StepHost implements Host {
  readonly #attempt: Attempt
  readonly #ignored = new Map<object, unknown>()
  readonly #forgotten = new Map<object, Promise<void>>()
  readonly #detached = new DetachedCalls(() => new Promise(afterMicrotasks), (promise, error) => {
    // No code awaits the function around the call, so the job fails instead of the process.
    this.#ignored.set(promise, error)
    handleRejections(this.#attempt.locks)
  })
  /**
   * The `reject` functions of steps and waits whose promises were left pending when the run ended.
   * A step that still runs may be awaiting one of these calls.
   */
  readonly #abandoned: Array<(error: unknown) => void> = []
  /**
   * The `reject` functions of steps that are about to be refused. There can be thousands, so they
   * are rejected together, with a single call of `handleRejections`.
   */
  readonly #refused: Array<(error: unknown) => void> = []
  /**
   * The number of further steps that `#refuse` rejects. Later ones stay pending, so that a handler
   * that catches each rejection and calls the step again can't loop forever.
   */
  #refusalsLeft = stepsMax
  #refusal: DOMException | undefined
  /**
   * True once a call was refused because the run has ended. From then on, the outcomes of steps are
   * not recorded, because they may be caused by that refusal.
   */
  hasRefused = false
  readonly signal: AbortSignal
  readonly settle: Effect.Effect<void> = settle
  readonly mustStay: () => boolean

  constructor(attempt: Attempt) {
    this.#attempt = attempt
    this.signal = attempt.controller.signal
    this.mustStay = attempt.locks.mustStay
    attempt.steps().host = this
  }

  abort(): void {
    const { controller } = this.#attempt
    controller.abort(new DOMException("the attempt has failed, and waits for this step; stop the work", "AbortError"))
    if (this.#attempt.steps().hasFailed) return
    this.hasRefused ||= this.#abandoned.length > 0
    for (const reject of this.#abandoned.splice(0)) reject(controller.signal.reason)
  }

  ignored(): ReadonlySet<unknown> {
    const errors = new Set(this.#ignored.values())
    if (this.signal.aborted) errors.delete(this.signal.reason)
    if (this.#refusal !== undefined) errors.delete(this.#refusal)
    return errors
  }

  /**
   * Waits for the steps that a workflow has returned without awaiting. The job would otherwise
   * complete while they run or retry, and their errors would be lost. A handler that has got the
   * error of another step may skip parallel ones on purpose.
   */
  async awaitForgotten(): Promise<void> {
    const steps = this.#attempt.steps()
    if (!steps.rules.hidesOwnErrors || steps.suspension !== undefined) return
    const { hasSeenFailure } = steps
    do {
      for (const ended of this.#detached.pending) await ended
      if (hasSeenFailure) return
      for (const settled of this.#forgotten.values()) await settled
    } while (this.#detached.pending.size > 0)
  }

  /** Call this in the first reaction to the handler's result. */
  noteReturn(): void {
    if (this.#attempt.steps().rules.hidesOwnErrors) this.#detached.noteReturn()
  }

  /**
   * True if the job was forced to leave its worker in the middle of its work, or if its history
   * doesn't fit the handler ("stuck"). Its steps are then rejected, whereas they stay pending if
   * the job leaves for a wait.
   */
  get #isCutOff(): boolean {
    const { isEvicted, suspension } = this.#attempt.steps()
    return isEvicted || suspension?._tag === "Stuck"
  }

  /**
   * Rejects a step of a run that has ended or is cut off (`#isCutOff`). If the step's promise never
   * settled, a concurrency limiter that the user has put around the step would lose a slot. Running
   * steps first get time to store their outcomes, but not for ever, because one of them may be
   * awaiting this step.
   */
  #refuse(reject: (error: unknown) => void): Effect.Effect<void> {
    if (this.#refusalsLeft-- <= 0) return Effect.void
    this.#refusal ??= new DOMException(
      "this run of the job has ended, so its step does not run; stop the work",
      "AbortError"
    )
    if (this.#refused.push(reject) > 1) return Effect.void
    const { controller, locks, steps } = this.#attempt
    const { hasEnded, isDrained } = steps()
    return Effect.map(Effect.andThen(Effect.yieldNow, Effect.raceFirst(isDrained.await, hasEnded.await)), () => {
      this.hasRefused ||= hasEnded.isOpen()
      handleRejections(locks)
      // If the run was cut off, the handler is still running. So abort its signal, as happens when
      // its worker stops.
      if (this.#isCutOff) controller.abort(this.#refusal)
      for (const refuse of this.#refused.splice(0)) refuse(this.#refusal)
    })
  }

  /**
   * Runs a step or a wait, and returns its promise. After an abort, the call is rejected without
   * running. Once the job has left its worker to wait, the promise stays pending.
   */
  call<A>(effect: Effect.Effect<A, unknown>, kind: "step" | "wait"): Promise<A> {
    const { context, controller: { signal }, locks, readReason } = this.#attempt
    const steps = this.#attempt.steps()
    const caller = currentPart()
    const fork = Effect.runForkWith(context)
    const call = { isSettled: false }
    const noteThen = caller?.within === undefined ? this.#detached.begin(kind) : undefined
    const result = new StepPromise<A>((succeed, fail) => {
      const reject = (error: unknown): void => {
        call.isSettled = true
        fail(error)
      }
      if (signal.aborted && !steps.hasFailed && !this.#isCutOff) return reject(readReason())
      if (caller?.run === locks && caller.held.size > 0) {
        // Rejecting ends the work under the lock, which releases it. In a workflow, `steps.refuse`
        // has ended the attempt before that rejection, so a `catch` in the handler can't run
        // further steps.
        const problem = `a job can't begin a step or a wait while it ${lockAdvice}`
        const refusing = fork(Effect.provideService(steps.refuse(problem), Within, caller.within))
        return void refusing.addObserver(() => reject(new Unrecoverable(problem)))
      }
      locks.beginStep(caller)
      const isInCleanUp = caller?.within?.path === ""
      if (steps.suspension !== undefined && !isInCleanUp) fork(steps.wentOn)
      fork(Effect.provideService(effect, Within, caller?.within)).addObserver((exit) => {
        const hasLeft = steps.suspension !== undefined && !isInCleanUp
        const isInterrupted = Exit.isFailure(exit) && Cause.hasInterruptsOnly(exit.cause)
        if (hasLeft || (isInterrupted && !signal.aborted)) {
          this.#abandoned.push(reject)
          if (kind === "step" && (!hasLeft || this.#isCutOff)) fork(this.#refuse(reject))
          return locks.abandonStep()
        }
        if (Exit.isFailure(exit)) return reject(isInterrupted ? readReason() : forWork(Cause.squash(exit.cause)))
        call.isSettled = true
        succeed(exit.value)
      })
    })
    const forgotten = kind === "step" ? this.#forgotten : undefined
    const onAwait = (promise: StepPromise<unknown>): void => {
      locks.noteAwait(call)
      noteThen?.(promise)
    }
    return result.watch({ onAwait, ignored: this.#ignored, forgotten })
  }
}
