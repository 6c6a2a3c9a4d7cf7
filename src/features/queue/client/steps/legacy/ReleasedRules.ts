/**
 * The rules for steps in `queue.work`. They can run a failed step again after its compensation, so
 * they only finish jobs whose steps have already begun.
 *
 * This folder serves stored data. Earlier releases began such jobs, and a job can wait for years.
 */
import * as Effect from "effect/Effect"
import { hasRetries, policyOf } from "../../RetryBackoff.ts"
import type { RunRules } from "../RunRules.ts"
import { GuessedCourse } from "./GuessedCourse.ts"
import { ReopenedFailures } from "./ReopenedFailures.ts"

const needsWorkflow = "queue.work runs no steps, sleeps or waits of a new job; "
  + "replace queue.work with queue.workflow, and retry the job if it has failed"

export const releasedRules: RunRules = {
  courseOf: (run, scope) => new GuessedCourse(run, scope),
  retriesOf: (own) => hasRetries(own) ? policyOf(own) : undefined,
  hidesOwnErrors: false,
  pauseInWorkerMs: 0,
  failuresOf: (run, sequencer, scope) => new ReopenedFailures(run, sequencer, scope),
  // A `waitFor` that has lost a race stays open, but does no harm until it takes a message that was
  // meant for a later wait. `queue.work` fails the job only at that point (`WaitCalls.ts`), so
  // there is nothing to do when the later wait begins.
  onLostWait: () => Effect.void,
  onSteps: (run) =>
    run.journal.hasCalls
      ? Effect.void
      : Effect.andThen(run.worker.steps.warnOnce(`was declined: ${needsWorkflow}`), run.decline(needsWorkflow))
}
