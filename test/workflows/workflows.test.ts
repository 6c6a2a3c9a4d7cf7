/**
 * Compares generated workflows on Titan with their plain runs. `main.ts` tries more seeds.
 *
 * @module-tag slow
 */
import { assert, describe, it } from "@effect/vitest"
import { allFeatures } from "./generate.ts"
import { report, search, shrink } from "./search.ts"

/** Choose these seeds anew after a change of the generator. */
const seeds = {
  "a caught failure that would succeed later": 925,
  "a caught failure before a wait": 786,
  "a race of steps with a line for the log": 8845,
  "a race of waits": 7622,
  "repeated messages with keys, and steps with attempts": 1,
  "a race of a retried step and children in a loop": 10
}

describe.each(["promise", "effect"] as const)("a job of the %s API behaves like its plain run", (api) => {
  it.each(Object.entries(seeds))("with %s (seed %i)", async (_, seed) => {
    const finding = await search(api, seed, allFeatures, 1)
    if (finding !== undefined) assert.fail(report(await shrink(finding)))
  })
})
