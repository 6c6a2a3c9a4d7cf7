/**
 * Compares generated workflows on Titan with their plain runs. `main.ts` tries more seeds.
 *
 * @module-tag long/seeds
 */
import { assert, beforeAll, describe, it } from "@effect/vitest"
import { allowStepsInWork } from "../features/queue/client/steps/olderWork.ts"
import { featuresOf } from "./generate.ts"
import { checkOperators } from "./operators.ts"
import { report, search, shrink } from "./search.ts"
import type { Subject } from "./Workflow.ts"

/** Choose these seeds anew after a change of the generator. */
const seedsOfWork = {
  "a caught failure that would succeed later": 925,
  "a caught failure before a wait": 786,
  "a race of steps with a line for the log": 8845,
  "a race of waits": 7622,
  "repeated messages with keys, and steps with attempts": 1,
  "a race of a retried step and children in a loop": 10
}

const seedsOfWorkflow = {
  "an error of a listed class, finally, and changed code": 16,
  "a batch behind a limiter, with an error of an unlisted class": 19,
  "a caught failure, and a patch that the job has passed": 12
}

const check = async (subject: Subject, seed: number): Promise<void> => {
  const finding = await search(subject, seed, featuresOf(subject.entry), 1)
  if (finding !== undefined) assert.fail(report(await shrink(finding)))
}

beforeAll(allowStepsInWork)

describe.each(["promise", "effect"] as const)("a job of the %s API behaves like its plain run", (api) => {
  it.each(Object.entries(seedsOfWork))("in work, with %s (seed %i)", (_, seed) => check({ entry: "work", api }, seed))

  it.each(Object.entries(seedsOfWorkflow))(
    "in a workflow, with %s (seed %i)",
    (_, seed) => check({ entry: "workflow", api }, seed)
  )
})

describe("a workflow with Effect's operators takes one path", () => {
  for (let seed = 1; seed <= 60; seed++) {
    it(`seed ${seed}`, { tags: seed <= 6 ? [] : ["long/seeds"] }, () => checkOperators(seed))
  }
})
