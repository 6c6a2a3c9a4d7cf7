/**
 * The rules in which `workflow` differs from `work`. One engine serves both, and asks the rules of
 * its worker. Those of `work` are in `legacy/ReleasedRules.ts`.
 */
import * as Effect from "effect/Effect"
import type * as Exit from "effect/Exit"
import type { StoredOptions } from "../../model/Job.ts"
import { backoffDefault } from "../../model/Limits.ts"
import { policyOf, type RetryPolicy, type StepRetries } from "../RetryBackoff.ts"
import type { CallScope, RunOfScopes } from "./calls/CallScope.ts"
import type { JobSteps } from "./calls/JobSteps.ts"
import { type Course, strictCourse } from "./order/Course.ts"
import { guardFinalizers, stopIfEarly } from "./order/EarlyEnd.ts"
import { type Failures, FinalFailures, type Restore, type RunOfFailures } from "./order/Failures.ts"
import type { Sequencer } from "./order/Sequencer.ts"
import type { WorkerSteps } from "./records/WorkerSteps.ts"

export interface RunRules {
  /** Returns the rules by which the calls of a scope follow their history. */
  readonly courseOf: (run: RunOfScopes, scope: CallScope) => Course
  /** Wraps the handler, inside of its time limit. */
  readonly around?: <A, E, R>(run: JobSteps, handler: Effect.Effect<A, E, R>) => Effect.Effect<A, E, R>
  /** Runs when the handler has ended, even if it has made no call. */
  readonly checkEnd?: (run: JobSteps, exit: Exit.Exit<unknown, unknown>, restore: Restore) => Effect.Effect<void>
  /** Returns the retries of a step, or nothing if the work gets its first error. */
  readonly retriesOf: (own: StepRetries, around: StoredOptions | undefined) => RetryPolicy | undefined
  /** With promises, a job stays in its worker for a step's pause of up to this length. */
  readonly pauseInWorkerMs: number
  readonly failuresOf: (run: RunOfFailures, sequencer: Sequencer, scope: string) => Failures
  /** Runs when a wait begins behind an open one, which may have lost. `refuse` fails the job. */
  readonly onLostWait: (refuse: Effect.Effect<never>) => Effect.Effect<void>
  /** Runs at the first call of a scope. */
  readonly onSteps: (worker: WorkerSteps) => Effect.Effect<void>
}

export const strictRules: RunRules = {
  courseOf: (run) => strictCourse((expected, actual) => run.stopAt(expected, actual)),
  around: guardFinalizers,
  checkEnd: stopIfEarly,
  retriesOf: policyOf,
  pauseInWorkerMs: backoffDefault.longestMs,
  failuresOf: (run, sequencer, scope) => new FinalFailures(run, sequencer, scope),
  onLostWait: (refuse) => refuse,
  onSteps: () => Effect.void
}
