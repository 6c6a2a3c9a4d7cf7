/** Gets jobs stuck by a change of their workflow. */
import * as Effect from "effect/Effect"
import type * as JobQueue from "../../../src/features/queue/JobQueue.ts"

export const mismatch: JobQueue.Mismatch = { expected: "step \"ship\"", actual: "step \"pack\"" }

/** Returns a workflow whose step is renamed after a job's first run, until a rollback. */
export const renamedStep = () => {
  const runs: Array<string> = []
  const code = { isRolledBack: false }
  const perform = Effect.fnUntraced(function*(_: string, job: JobQueue.JobWithSteps) {
    const name = runs.includes(job.id) && !code.isRolledBack ? "pack" : "ship"
    runs.push(job.id)
    yield* job.step(name, Effect.void)
    yield* job.sleep("night", "1 second")
    return name
  })
  return { code, perform, runs }
}
