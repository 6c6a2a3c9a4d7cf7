/** Lets tests make jobs that have begun their steps in `queue.work`, as Titan 0.7.0 left them. */
import * as Effect from "effect/Effect"
import { releasedRules } from "../../../../../src/features/queue/client/steps/legacy/ReleasedRules.ts"

/** Makes `work` accept the steps of new jobs. Returns a function that undoes this. */
export const allowStepsInWork = (): () => void => {
  const { onSteps } = releasedRules
  Object.assign(releasedRules, { onSteps: () => Effect.void })
  return () => void Object.assign(releasedRules, { onSteps })
}
