/** The rules for steps in `queue.work`. Programs written for Titan 0.2 and 0.3 rely on them. */
import * as Effect from "effect/Effect"
import { hasRetries, policyOf } from "../../RetryBackoff.ts"
import type { RunRules } from "../RunRules.ts"
import { GuessedCourse } from "./GuessedCourse.ts"
import { ReopenedFailures } from "./ReopenedFailures.ts"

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
  onSteps: (worker) =>
    worker.logOnce(
      "Info",
      "has steps inside of work, which can take another path after an error or a deployment; replace queue.work with queue.workflow"
    )
}
