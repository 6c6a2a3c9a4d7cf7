/**
 * Handles the failed steps of a handler of `queue.work`, or the failed inner steps of one step. A
 * *run* is one execution of the handler, and its *calls* are its steps, sleeps and waits.
 *
 * A failure normally stays in the job's history, and later runs get a copy of its error. In two
 * cases, the failure is *reopened*, which removes it so that its step runs again. Either the
 * handler has failed with that error or right after it. Or the error may be *misread*: the copy
 * lacks a part, such as the class, so the handler may have treated it differently from the
 * original.
 *
 * Only stored jobs need this: those whose steps began in `queue.work` (`ReleasedRules.ts`).
 */
import * as Array from "effect/Array"
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import { briefly } from "../../../../../layers/kv/client/ShutdownDeadline.ts"
import { propertiesOf } from "../../../../../support/Properties.ts"
import { ownFailure, parsePath, pathOf } from "../../../model/StepRecords.ts"
import { type Ending, released } from "../../HeldJobs.ts"
import { RetryLater, Unrecoverable } from "../../JobErrors.ts"
import { find } from "../../RetryBackoff.ts"
import { failureOf, type Failures, type Restore, type RunOfFailures } from "../order/Failures.ts"
import type { Call, Sequencer } from "../order/Sequencer.ts"
import { attemptsPath, type Entry, type Failure, failureIn, reopenedRecords } from "../records/History.ts"
import type { StepError, StepJournal } from "../records/StepJournal.ts"
import * as StoredErrors from "../records/StoredErrors.ts"
import { WatchedCopy } from "./WatchedCopy.ts"

interface Given {
  readonly path: string
  readonly failure: Failure
  readonly error: unknown
  /** The number of calls that had begun when the handler received this failure. */
  readonly callCount: number
  /** The failure's position in the timeline, if an earlier run has stored it. */
  readonly position?: number
  readonly copy?: WatchedCopy
}

/**
 * Returns true if the handler may have treated a stored error differently from the original,
 * because it has looked at a part that the copy lacks. Returns false if the step has used up its
 * own `attempts`, or if the error's class is in the worker's option `errors`. Only a program that
 * uses neither option may rely on getting the original error.
 */
const mayBeMisread = ({ copy, failure }: Given): boolean =>
  copy !== undefined && copy.missed.size > 0 && !copy.isListed && failure.isLast !== true

/** The most failures that one transaction reopens. */
const batchSize = 16

export class ReopenedFailures implements Failures {
  readonly #journal: StepJournal
  readonly #sequencer: Sequencer
  readonly #run: RunOfFailures
  readonly #scope: string
  readonly #given: Array<Given> = []
  /**
   * The replayed failures that the handler may be treating differently than in earlier runs. A
   * failure leaves this set when the handler makes a call that followed it in the history.
   */
  readonly #unconfirmed = new Set<Given>()

  constructor(run: RunOfFailures, sequencer: Sequencer, scope: string) {
    this.#run = run
    this.#journal = run.journal
    this.#sequencer = sequencer
    this.#scope = scope
  }

  /** Stores a failure, and then fails with its original cause. */
  store<E>(call: Call, cause: Cause.Cause<E>, more: Partial<Failure> = {}): Effect.Effect<never, E | StepError> {
    const reopened = this.#journal.known(pathOf("retried", parsePath(call.id).name))
    // An earlier run found that the handler needs this step's original error. So don't store the
    // failure, and the step runs again in every run.
    if (more.isLast !== true && reopened !== undefined && failureIn(reopened).isMisread) return Effect.failCause(cause)
    const failure: Failure = { ...failureOf(this.#run, this.#scope, call, cause), ...more }
    const path = this.#journal.newPath("failed")
    const given = { path, failure, error: Cause.squash(cause), callCount: this.#sequencer.callCount }
    // Remember the failure before the write. An interrupted write may still succeed, and the end of
    // the attempt must then be able to reopen the failure.
    this.#given.push(given)
    return Effect.flatMap(this.#sequencer.commit(call, { path, text: JSON.stringify(failure) }), () => {
      given.callCount = this.#sequencer.callCount
      return Effect.failCause(cause)
    })
  }

  /** Fails with a copy of a stored error, where an earlier run failed with the original. */
  replay({ path, position }: Entry, failure: Failure): Effect.Effect<never> {
    const copy = new WatchedCopy(failure.error, this.#run.worker.steps.errors)
    const { callCount } = this.#sequencer
    const given: Given = { path, failure, error: Cause.squash(copy.cause), callCount, position, copy }
    this.#given.push(given)
    if (this.#isFollowed(given)) this.#unconfirmed.add(given)
    return Effect.failCause(copy.cause as Cause.Cause<never>)
  }

  noteCall(id: string): void {
    for (const given of this.#unconfirmed) {
      const { timeline } = this.#sequencer
      const begunAt = timeline?.begunAt.get(id) ?? timeline?.reopenedAt.get(id) ??
        (this.#journal.known(id) ? Infinity : 0)
      if (begunAt > (given.position ?? 0)) this.#unconfirmed.delete(given)
    }
  }

  /**
   * Looks in `cause` for replayed errors that the handler throws in this run, although an earlier
   * run caught them and went on. The likely reason is that the copy lacks the error's class, so
   * this assumes that the handler has tested for that class.
   */
  noteThrown(cause: Cause.Cause<unknown>): void {
    for (const given of this.#thrownBy(cause)) if (this.#unconfirmed.has(given)) given.copy?.suspectClass()
  }

  #isFollowed({ callCount, position = Infinity }: Given): boolean {
    return this.#sequencer.settledCount > callCount || (this.#sequencer.timeline?.lastBegunAt ?? 0) > position
  }

  /**
   * Returns the failures whose errors are in `cause`. If several steps have failed with the same
   * value, such as a string, only the latest one counts.
   */
  #thrownBy(cause: Cause.Cause<unknown>): ReadonlyArray<Given> {
    if (this.#given.length === 0) return []
    // Leave out an error that an earlier run caught, and that the handler throws in this run only
    // because the copy lacks a part. The earlier run has already acted on the failure, for example
    // by compensating for it, so the step must not run again.
    const isMistaken = (given: Given): boolean =>
      given.copy?.isListed === true && given.copy.missed.size > 0 && this.#unconfirmed.has(given)
    const latest = new Map(this.#given.map((given) => [given.error, given]))
    return [...StoredErrors.thrownBy(cause)].flatMap((error) => latest.get(error) ?? []).filter((given) =>
      !isMistaken(given)
    )
  }

  /** Returns true if all step errors in `cause` were stored by earlier attempts of the job. */
  #isStale(cause: Cause.Cause<unknown>): boolean {
    const thrown = this.#thrownBy(cause)
    return thrown.length > 0 &&
      thrown.every(({ failure }) => !failure.isLast && failure.attempt !== this.#journal.attempt)
  }

  /** Returns true if `cause` has the error of a step that has used up its own attempts. */
  isExhausted(cause: Cause.Cause<unknown>): boolean {
    return this.#thrownBy(cause).some(({ failure }) => failure.isLast)
  }

  /**
   * Reopens the failures that the handler may have treated differently than in earlier runs because
   * the stored copy lacks a part, for example the class for an `instanceof`. Returns true if there
   * were any, so the run must start over.
   */
  restartIfMisread(cause?: Cause.Cause<unknown>): Effect.Effect<boolean, StepError> {
    if (!this.#given.some(mayBeMisread)) return Effect.succeed(false)
    const isRepetition = cause !== undefined && !this.#sequencer.writer.hasAppended
    const thrown = isRepetition ? this.#thrownBy(cause) : []
    const misread = [...new Set([...this.#unconfirmed, ...thrown])].filter(mayBeMisread)
    if (misread.length === 0) return Effect.succeed(false)
    const names = misread.map(({ failure }) => JSON.stringify(parsePath(failure.call).name)).join(", ")
    const warning = Effect.logWarning(
      `${this.#run.title} treats the stored error of step ${names} differently from the original, so that step runs again in every run; to keep the error, list its class in the worker's option errors`
    )
    return Effect.map(Effect.andThen(this.#reopen(misread, true), warning), () => {
      this.#run.suspension = released
      return true
    })
  }

  readonly afterRun = Effect.fnUntraced(
    function*(this: ReopenedFailures, exit: Exit.Exit<unknown, unknown> | undefined, restore: Restore) {
      const run = this.#run
      const cause = exit !== undefined && Exit.isFailure(exit) ? exit.cause : Cause.empty
      this.noteThrown(cause)
      for (const part of this.#given.flatMap(({ copy }) => [...copy?.missed ?? []])) {
        yield* run.worker.steps.warnOnce(
          `has looked at ${part} of a step's stored error, which lacks it; list the error's class in the worker's option errors, or decide inside the step and throw a plain error`
        )
      }
      if (exit === undefined || run.suspension !== undefined || !this.#given.some(mayBeMisread)) return
      // Don't complete the job if its result may come from mishandling an incomplete copy.
      const checked = yield* Effect.exit(restore(Effect.orDie(this.restartIfMisread(cause))))
      if (Exit.isFailure(checked)) run.suspension = released
    }
  )

  afterAttempt(cause: Cause.Cause<unknown>, ending: Effect.Effect<Ending>, restore: Restore): Effect.Effect<Ending> {
    // Parallel branches can fail together, but the handler throws only one of their errors per run.
    // So an error that an earlier attempt has stored doesn't use up another attempt.
    const isFree = this.#isStale(cause) && !find(cause, Unrecoverable) && !find(cause, RetryLater)
    if (!isFree) return Effect.tap(ending, ({ _tag }) => this.#tryReopening(cause, _tag === "Failed", restore))
    // Leave this attempt uncounted only if the failures were really reopened. Otherwise, the job
    // would restart and get the same error for ever.
    return Effect.flatMap(
      this.#tryReopening(cause, false, restore),
      (isDone) => isDone ? Effect.succeed(released) : ending
    )
  }

  #warnOfKept(): Effect.Effect<void> {
    const replayed = this.#given.findLast(({ position }) => position !== undefined)
    if (replayed === undefined) return Effect.void
    const name = JSON.stringify(parsePath(replayed.failure.call).name)
    return Effect.logWarning(
      `${this.#run.title} has failed without running a step, and the caught error of step ${name} stays; to run that step again, pass its error as the cause of yours, or call retryStep`
    )
  }

  /**
   * Reopens the failures that have made an attempt fail, so that their steps run again. Returns
   * false if the write is refused. The next attempt then gets the same errors, and tries again to
   * reopen the failures.
   */
  #tryReopening(cause: Cause.Cause<unknown>, isForGood: boolean, restore: Restore): Effect.Effect<boolean> {
    const run = this.#run
    const sequencer = this.#sequencer
    const hasSlowCalls = sequencer.writer.hasSlowCalls || sequencer.timeline?.hasSlowCalls === true
    const isOwn = this.#thrownBy(cause).length === 0
    const isStuck = isOwn && !sequencer.writer.hasAppended
    const isTimeout = [...StoredErrors.thrownBy(cause)].some((error) => propertiesOf(error).name === "TimeoutError")
    // The handler may have failed because one of its own timeouts fired before a step had ended.
    // Each replay would repeat that outcome, so store the record `ownFailure`, which lets such
    // steps run again.
    const liftsTimers = hasSlowCalls && isOwn && (isStuck || isForGood || isTimeout)
    const write = Effect.isSuccess(Effect.all([
      this.reopen(cause, isForGood),
      liftsTimers ? run.journal.replace([], new Map([[ownFailure, ""]])) : Effect.void,
      isStuck ? this.#warnOfKept() : Effect.void
    ]))
    const hurry = () =>
      run.job.isLost === true
        ? Effect.void
        : briefly(run.worker.queue.store, Effect.interruptible(Effect.asVoid(write)))
    return Effect.catchCause(
      Effect.onInterrupt(restore(write), hurry),
      (ended) => Effect.succeed(Cause.hasInterruptsOnly(ended))
    )
  }

  /**
   * Reopens failures after the handler has thrown. `isForGood` means that the job has failed for
   * good, so it runs again only if an operator retries it.
   */
  reopen(cause: Cause.Cause<unknown>, isForGood: boolean = false): Effect.Effect<void, StepError> {
    const ignored = this.#run.host.ignored()
    const thrown = new Set(this.#thrownBy(cause))
    const hasNewAttempts = isForGood || Cause.squash(cause) instanceof RetryLater
    const isReopened = (given: Given): boolean => {
      const isUnused = !this.#isFollowed(given) || (given.position === undefined && ignored.has(given.error))
      return given.failure.isLast === true ? hasNewAttempts && isUnused : isUnused || thrown.has(given)
    }
    // If the handler retries a step in a loop, reopen the failures of all rounds, so that the next
    // attempt has all its retries again. The failure of the first round is reopened last.
    const reopened = new Set(this.#given.filter(isReopened))
    const names = new Set([...reopened].map(({ failure }) => parsePath(failure.call).name))
    const isEarlierRound = ({ failure: { call, isLast, refused } }: Given): boolean =>
      isLast !== true && refused === undefined && names.has(parsePath(call).name)
    return this.#reopen(
      this.#given.filter((given) => reopened.has(given) || isEarlierRound(given)).toReversed(),
      undefined
    )
  }

  /**
   * Reopens failures by deleting their records, so that the history doesn't grow however often the
   * job fails.
   */
  #reopen(all: ReadonlyArray<Given>, isMisread: true | undefined): Effect.Effect<void, StepError> {
    const reopenSome = (some: ReadonlyArray<Given>): Effect.Effect<void, StepError> => {
      const put = reopenedRecords(some.map(({ failure }) => ({ ...failure, isMisread })))
      const attempts = some.flatMap(({ failure }) => failure.isLast === true ? [attemptsPath(failure.call)] : [])
      return this.#journal.replace([...some.map(({ path }) => path), ...attempts], put)
    }
    return Effect.forEach(Array.chunksOf(all, batchSize), reopenSome, { discard: true })
  }
}
