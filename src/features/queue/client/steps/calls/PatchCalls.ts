/**
 * Implements `job.patched`, with which a handler chooses between its old and its new steps after a
 * code change. It returns false for a job that the old code has already run past that point.
 */
import * as Effect from "effect/Effect"
import { nameProblem } from "../../OptionChecks.ts"
import type { StepError } from "../records/StepJournal.ts"
import { Within } from "./CallScope.ts"
import type { JobSteps } from "./JobSteps.ts"

const passed = "gets false from job.patched, as jobs of earlier code should; "
  + "if it began with this code, call patched at the start of the handler too"

/**
 * Warns that `patched` may wrongly have returned false. That can happen to a job that began with
 * the new code: it was suspended while its handler was still awaiting something outside of steps,
 * and had not reached `patched`. The job's history then has no answer for the patch, just as if the
 * old code had written it.
 */
const warnIfInferred = (run: JobSteps, name: string): Effect.Effect<void> =>
  run.root.sequencer.timeline?.patches.has(name)
    ? Effect.void
    : Effect.annotateLogs(run.worker.steps.warnOnce(passed), { job: run.job.id, patch: name })

export const patched = (run: JobSteps, name: string): Effect.Effect<boolean, StepError> =>
  Effect.withFiber((fiber) => {
    const problem = fiber.getRef(Within)?.run === run
      ? "a step or clean-up can't call job.patched; call it before, in the handler"
      : nameProblem("a patch", name)
    if (problem !== undefined) return run.refuse(problem)
    return Effect.tap(
      run.root.sequencer.patched(name),
      (isPatched) => isPatched ? Effect.void : warnIfInferred(run, name)
    )
  })
