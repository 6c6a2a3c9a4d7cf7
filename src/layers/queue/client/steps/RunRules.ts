/**
 * The rules in which `workflow` differs from `work`. One engine serves both, and asks the rules of
 * its worker. Those of `work` are in `legacy/ReleasedRules.ts`.
 */
import * as Effect from "effect/Effect"
import type { WorkerSteps } from "./records/WorkerSteps.ts"

export interface RunRules {
  /** Runs at the first call of a scope. */
  readonly onSteps: (worker: WorkerSteps) => Effect.Effect<void>
}

export const strictRules: RunRules = {
  onSteps: () => Effect.void
}
