/** Runs the simulator with an operator's rarer tasks, and checks that they really happen. */
import { assert, it } from "@effect/vitest"
import * as Simulation from "../../../src/testing/Simulation.ts"
import * as Swarm from "../../../src/testing/simulation/Swarm.ts"
import { workload } from "../workload.ts"
import * as Maintenance from "./plan.ts"
import { noOutcomes, type Outcomes } from "./Toolbox.ts"

const wanted: Record<Maintenance.Theme, ReadonlyArray<keyof Outcomes>> = {
  rejoins: ["emptyReturns", "returnsWithLists", "crashesInCatchUp"],
  addresses: ["moves", "swaps", "recordedMoves"],
  releases: ["holds", "downgrades", "changesAmongVersions", "levelRises"],
  deaths: [
    "replacedVoters",
    "removedLearners",
    "replicasAdded",
    "returnsAfterRemoval",
    "failingSpares",
    "pausedReplacements"
  ]
}

const outcomesOf = (theme: Maintenance.Theme, seeds: ReadonlyArray<number>): Outcomes => {
  const outcomes = noOutcomes()
  const { failure } = Simulation.hunt(workload, { seeds, overrides: Maintenance.only(theme, outcomes) })
  if (failure === undefined) return outcomes
  return assert.fail(Simulation.format(failure, { replay: `this test, with seed ${failure.seed}` }))
}

it.each(Maintenance.allThemes)("runs with %s break no property", { tags: "long/seeds", timeout: 120_000 }, (theme) => {
  const outcomes = outcomesOf(theme, Array.from({ length: 12 }, (_, i) => 1 + i))
  assert.deepStrictEqual(wanted[theme].filter((name) => outcomes[name] === 0), [])
})

it("servers return with empty disks under faults", { tags: "long/seeds" }, () => {
  assert.isAbove(outcomesOf("rejoins", [2, 3]).emptyReturns, 0)
})

it("a leader may answer a joiner after its voters have changed", { tags: "long/seeds" }, () => {
  assert.isUndefined(
    Simulation.hunt(workload, { seeds: [532], overrides: Maintenance.always(), shrink: false }).failure
  )
})

it("tasks leave the faults and actions of a seed as they are, and can be left out by their numbers", () => {
  const usual = Swarm.plan(1, { operator: true })
  const { maintenance, ...rest } = Swarm.plan(1, Maintenance.only("rejoins"))
  assert.deepStrictEqual(rest, usual)
  const last = maintenance?.tasks.at(-1) ?? assert.fail("no tasks")
  assert.notInclude(Swarm.numbersOf(usual), last.number)
  const kept = Swarm.plan(1, { ...Maintenance.only("rejoins"), keep: [last.number] })
  assert.deepStrictEqual([kept.maintenance?.tasks, Swarm.numbersOf(kept)], [[last], [last.number]])
})
