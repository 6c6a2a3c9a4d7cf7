/** The call that tells changed code whether a job may take its new steps. */
import * as Effect from "effect/Effect"
import { nameProblem } from "../../OptionChecks.ts"
import type { StepError } from "../records/StepJournal.ts"
import { Within } from "./CallScope.ts"
import type { JobSteps } from "./JobSteps.ts"

export const patched = (run: JobSteps, name: string): Effect.Effect<boolean, StepError> =>
  Effect.withFiber((fiber) => {
    const problem = fiber.getRef(Within)?.run === run
      ? "a step or clean-up can't call job.patched; call it before, in the handler"
      : nameProblem("a patch", name)
    return problem === undefined ? run.root.sequencer.patched(name) : run.refuse(problem)
  })
