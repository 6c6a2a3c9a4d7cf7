/** The rules of steps inside of `work`, on which programs for 0.2 and 0.3 rely. */
import type { RunRules } from "../RunRules.ts"
import { GuessedCourse } from "./GuessedCourse.ts"

export const releasedRules: RunRules = {
  courseOf: (run, scope) =>
    new GuessedCourse(run.limitAtMs, (missing, hasNewCall) => run.onJump(scope.failures, missing, hasNewCall)),
  onSteps: (worker) =>
    worker.logOnce(
      "Info",
      "has steps inside of work, which can take another path after an error or a deployment; replace queue.work with queue.workflow"
    )
}
