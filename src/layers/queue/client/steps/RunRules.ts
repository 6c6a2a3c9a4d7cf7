/**
 * The rules in which `workflow` differs from `work`. One engine serves both, and asks the rules of
 * its worker. Those of `work` are in `legacy/ReleasedRules.ts`.
 */
import * as Effect from "effect/Effect"
import type * as Exit from "effect/Exit"
import type { CallScope, RunOfScopes } from "./calls/CallScope.ts"
import type { JobSteps } from "./calls/JobSteps.ts"
import { type Course, strictCourse } from "./order/Course.ts"
import { stopIfEarly } from "./order/EarlyEnd.ts"
import type { WorkerSteps } from "./records/WorkerSteps.ts"
import type { Restore } from "./RunEnd.ts"

export interface RunRules {
  /** Returns the rules by which the calls of a scope follow their history. */
  readonly courseOf: (run: RunOfScopes, scope: CallScope) => Course
  /** Runs when the handler has ended, even if it has made no call. */
  readonly checkEnd?: (run: JobSteps, exit: Exit.Exit<unknown, unknown>, restore: Restore) => Effect.Effect<void>
  /** Runs at the first call of a scope. */
  readonly onSteps: (worker: WorkerSteps) => Effect.Effect<void>
}

export const strictRules: RunRules = {
  courseOf: (run) => strictCourse((expected, actual) => run.stopAt(expected, actual)),
  checkEnd: stopIfEarly,
  onSteps: () => Effect.void
}
