/**
 * A scope holds the calls (steps, sleeps and waits) that one piece of code makes: either the job's
 * handler, or the work of one of its steps.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import { type CallKind, endedPath, parsePath, pathOf } from "../../../model/StepRecords.ts"
import type { RetryPolicy } from "../../RetryBackoff.ts"
import type { Course } from "../order/Course.ts"
import type { Failures, RunOfFailures } from "../order/Failures.ts"
import type { Run } from "../order/Run.ts"
import { type Call, Sequencer } from "../order/Sequencer.ts"
import type { Timeline } from "../records/History.ts"
import type { StepError } from "../records/StepJournal.ts"

/** The rules of `workflow` or `work` that a scope needs. */
export interface ScopeRules {
  /**
   * Returns the `Course` of a scope, which decides what happens if the scope's calls differ from
   * its recorded history.
   */
  readonly courseOf: (run: RunOfScopes, scope: CallScope) => Course
  readonly failuresOf: (run: RunOfFailures, sequencer: Sequencer, scope: string) => Failures
  /** Runs at the handler's first call, once the job's history has been read. */
  readonly onSteps: (run: RunOfScopes) => Effect.Effect<void>
}

/** The run of a job, as its scopes see it. */
export interface RunOfScopes extends Run, RunOfFailures {
  readonly rules: ScopeRules
  decline(problem: string): Effect.Effect<never>
  stopAt(expected: string, actual: string | undefined): Effect.Effect<never>
  readonly timelineOf: (scope: string) => Effect.Effect<Timeline, StepError>
  stopIfMisread(failures: Failures): Effect.Effect<void, StepError>
}

export class CallScope {
  readonly run: Run
  readonly sequencer: Sequencer
  readonly failures: Failures
  /** The number of calls with each kind and name. */
  readonly #counts = new Map<string, number>()
  /** The names that the calls have taken, including those of nested steps. */
  readonly names: Array<string> = []

  /** `step` is the path of the step that makes this scope's calls, or "" for the job's handler. */
  constructor(run: RunOfScopes, step: string) {
    this.run = run
    this.sequencer = new Sequencer(
      run,
      step,
      Effect.tap(run.timelineOf(step), () => step === "" ? run.rules.onSteps(run) : Effect.void),
      run.rules.courseOf(run, this)
    )
    this.failures = run.rules.failuresOf(run, this.sequencer, step)
  }

  /** Returns the id of the next call with this kind and name. */
  nextId(kind: CallKind, name: string): string {
    const first = pathOf(kind, name)
    const occurrence = (this.#counts.get(first) ?? 0) + 1
    this.#counts.set(first, occurrence)
    return pathOf(kind, name, occurrence)
  }

  /**
   * Records in the history that a call has succeeded. `path` is the call's own record, which holds
   * or identifies its result.
   */
  commitEnd(call: Call, path: string): Effect.Effect<void, StepError> {
    if (this.sequencer.endsAlone(call)) return Effect.void
    const { kind, name, occurrence } = parsePath(path)
    const end = pathOf("end", name)
    const isFirst = occurrence === 1 && (this.run.journal.known(end)?.text ?? kind) === kind
    return this.sequencer.commit(call, isFirst ? { path: end, text: kind } : { path: endedPath(path), text: "" })
  }
}

/**
 * The work of one step, or of one clean-up from `job.defer`. Its `scope` is created only at its
 * first call, because most such work makes none.
 */
export interface StepWork {
  readonly run: Run
  /** The path that identifies the step in the job's history. Empty for a clean-up. */
  readonly path: string
  readonly policy?: RetryPolicy | undefined
  scope?: CallScope
  isOver: boolean
  hasFailed?: boolean
}

/** The step or clean-up that the current fiber runs in. `undefined` in the handler itself. */
export const Within = Context.Reference<StepWork | undefined>("titan/queue/Within", { defaultValue: () => undefined })
