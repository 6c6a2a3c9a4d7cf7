/**
 * The rules for steps in `queue.workflow`. It shares its code for steps with `queue.work`, and that
 * code consults a `RunRules` object wherever the two differ. The rules for `queue.work` are in
 * `legacy/ReleasedRules.ts`.
 */
import * as Effect from "effect/Effect"
import { backoffDefault } from "../../model/Limits.ts"
import { policyOf } from "../RetryBackoff.ts"
import type { RunRules } from "./calls/JobSteps.ts"
import { runHandler, stopIfEarly } from "./EarlyEnd.ts"
import { strictCourse } from "./order/Course.ts"
import { FinalFailures } from "./order/Failures.ts"

export type { RunRules } from "./calls/JobSteps.ts"

export const strictRules: RunRules = {
  courseOf: (run) => strictCourse((expected, actual) => run.stopAt(expected, actual)),
  around: runHandler,
  hidesOwnErrors: true,
  checkEnd: stopIfEarly,
  retriesOf: policyOf,
  pauseInWorkerMs: backoffDefault.longestMs,
  failuresOf: (run, sequencer, scope) => new FinalFailures(run, sequencer, scope),
  onLostWait: (refuse) => refuse,
  onSteps: () => Effect.void
}
