/**
 * Stores the errors of failed calls in the job's history, and throws them in the handler.
 *
 * A *call* is a step, sleep or wait. A *run* is one execution of the handler, from its start. A
 * *scope* holds the calls of the handler itself, or those inside of one step.
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import type * as Exit from "effect/Exit"
import type { Ending, HeldJob } from "../../HeldJobs.ts"
import { Unrecoverable } from "../../JobErrors.ts"
import * as ClassTests from "../records/ClassTests.ts"
import { ErrorCopy } from "../records/ErrorCopy.ts"
import { type Entry, type Failure, reopenedRecords } from "../records/History.ts"
import type { StepError, StepJournal } from "../records/StepJournal.ts"
import * as StoredErrors from "../records/StoredErrors.ts"
import type { StepWorker } from "../records/WorkerSteps.ts"
import type { Call, Sequencer } from "./Sequencer.ts"

/** The `restore` of an uninterruptible region: it lets the worker interrupt an effect again. */
export type Restore = <A, S>(work: Effect.Effect<A, never, S>) => Effect.Effect<A, never, S>

/** The parts of a job's run that the implementations of `Failures` need. */
export interface RunOfFailures {
  readonly worker: StepWorker
  readonly job: HeldJob
  readonly journal: StepJournal
  readonly title: string
  readonly host: { readonly ignored: () => ReadonlySet<unknown> }
  suspension: Ending | undefined
  /** Ends the attempt as if the handler had failed with `cause`. */
  fail(cause: Cause.Cause<unknown>): Effect.Effect<never>
}

/**
 * Handles the failed calls of one scope. `queue.workflow` and `queue.work` each have an
 * implementation. Of the optional methods, `isStored` is for `workflow`, and the others are for
 * `work`.
 */
export interface Failures {
  /** Stores the failure of a call, and then fails. */
  store<E>(call: Call, cause: Cause.Cause<E>, more?: Partial<Failure>): Effect.Effect<never, E | StepError>
  /** Fails with a copy of a stored error, where an earlier run failed with the original. */
  replay(entry: Entry, failure: Failure): Effect.Effect<never>
  /**
   * Returns true if `cause` has the error of a step that won't run again, so that retrying the code
   * around that step would only get the same error.
   */
  isExhausted(cause: Cause.Cause<unknown>): boolean
  /**
   * Returns the outcome to report for a failed attempt of the job. `ending` computes the default
   * outcome from the job's options, such as a retry after a pause.
   */
  afterAttempt(cause: Cause.Cause<unknown>, ending: Effect.Effect<Ending>, restore: Restore): Effect.Effect<Ending>
  /**
   * Returns true if `cause` is the stored failure of a call. Any other error comes from Titan
   * itself, and must not reach the handler, because a replay would not repeat it.
   */
  isStored?(cause: Cause.Cause<unknown>): boolean
  noteCall?(id: string): void
  noteThrown?(cause: Cause.Cause<unknown>): void
  restartIfMisread?(cause?: Cause.Cause<unknown>): Effect.Effect<boolean, StepError>
  reopen?(cause: Cause.Cause<unknown>): Effect.Effect<void, StepError>
  afterRun?(exit: Exit.Exit<unknown, unknown> | undefined, restore: Restore): Effect.Effect<void>
}

export const failureOf = (run: RunOfFailures, scope: string, call: Call, cause: Cause.Cause<unknown>): Failure => ({
  call: call.id,
  scope: scope === "" ? undefined : scope,
  attempt: run.journal.attempt,
  error: StoredErrors.store(cause, run.worker.steps.errors)
})

interface Given {
  readonly path: string
  readonly failure: Failure
  readonly error: unknown
  /** Returns true if this run or an earlier one has begun a call after the failure. */
  readonly isFollowed: () => boolean
}

/**
 * The failures of a workflow. Even the first run gets the stored copy of an error instead of the
 * original. A further attempt of the job gets the same failures, and doesn't run their steps again.
 */
export class FinalFailures implements Failures {
  readonly #run: RunOfFailures
  readonly #sequencer: Sequencer
  readonly #scope: string
  readonly #given: Array<Given> = []

  constructor(run: RunOfFailures, sequencer: Sequencer, scope: string) {
    this.#run = run
    this.#sequencer = sequencer
    this.#scope = scope
  }

  store(call: Call, cause: Cause.Cause<unknown>, more: Partial<Failure> = {}): Effect.Effect<never, StepError> {
    const failure: Failure = { ...failureOf(this.#run, this.#scope, call, cause), ...more, isFinal: true }
    ClassTests.prepare(Cause.squash(cause), this.#run.worker.steps.errors)
    const path = this.#run.journal.newPath("failed")
    const text = JSON.stringify(failure)
    const give = () => this.replay({ path, position: Infinity }, JSON.parse(text))
    return Effect.flatMap(this.#sequencer.commit(call, { path, text }), give)
  }

  replay({ path, position }: Pick<Entry, "path" | "position">, failure: Failure): Effect.Effect<never> {
    const { steps } = this.#run.worker
    const { cause } = new ErrorCopy(failure.error, steps.errors)
    const { callCount, timeline } = this.#sequencer
    const isFollowed = (): boolean => this.#sequencer.callCount > callCount || (timeline?.lastBegunAt ?? 0) > position
    const error = Cause.squash(cause)
    this.#given.push({ path, failure, error, isFollowed })
    ClassTests.watch(error, failure.error, steps.errors, (className) => this.#refuseTest(className))
    return Effect.failCause(cause as Cause.Cause<never>)
  }

  /**
   * Fails the job before its handler makes another call. Letting it go on in the right branch is
   * not enough, because the copy lacks the class's methods and nested texts.
   */
  #refuseTest(className: string): void {
    const problem = `the handler tests the error of a step with instanceof ${className}, but gets a copy without `
      + `that class; give the worker the option errors: [${className}], and retry the job`
    Effect.runFork(this.#run.fail(Cause.fail(new Unrecoverable(problem))))
  }

  isStored(cause: Cause.Cause<unknown>): boolean {
    const thrown = Cause.squash(cause)
    return this.#given.findLast(({ error }) => Object.is(error, thrown)) !== undefined
  }

  isExhausted(cause: Cause.Cause<unknown>): boolean {
    const thrown = StoredErrors.thrownBy(cause)
    return this.#given.some(({ error }) => thrown.has(error))
  }

  /**
   * Workers of earlier versions store a failure when their schema refuses a message. This removes
   * such a failure from the history, so that the wait runs again, unless a call has followed it.
   */
  afterAttempt(_: Cause.Cause<unknown>, ending: Effect.Effect<Ending>, restore: Restore): Effect.Effect<Ending> {
    const refusals = this.#given.filter(({ failure, isFollowed }) => failure.refused !== undefined && !isFollowed())
    if (refusals.length === 0) return ending
    const reopen = ({ failure, path }: Given) => this.#run.journal.replace([path], reopenedRecords([failure]))
    // If this fails, the next run gets the same refusals and tries again.
    return Effect.andThen(Effect.exit(restore(Effect.ignore(Effect.forEach(refusals, reopen)))), ending)
  }
}
