/**
 * Runs the simulation of the key-value store, seed after seed, to find the bugs that
 * `test/canaries` plants.
 */
import * as Simulation from "../../src/testing/Simulation.ts"
import * as Run from "../../src/testing/simulation/Run.ts"
import { coordination } from "./coordination.ts"
import { overrides, withDatabases } from "./databases.ts"
import { holds } from "./holds.ts"
import * as JointChanges from "./jointChanges.ts"
import { machines, singleKeys } from "./workload.ts"

export interface Found {
  readonly seed: number
  readonly property: string
  readonly detail: string
}

export interface Hunted {
  readonly runs: number
  readonly found?: Found
}

const huntJointChanges = (seeds: ReadonlyArray<number>): Hunted => {
  for (const [i, seed] of seeds.entries()) {
    const { violation } = Run.run(JointChanges.planOf(seed), singleKeys)
    if (violation !== undefined) return { runs: i + 1, found: { ...violation, seed } }
  }
  return { runs: seeds.length }
}

/** Runs seeds until one breaks a property. */
export const hunt = (
  options: { readonly firstSeed: number; readonly seeds: number; readonly clients: string | undefined }
): Hunted => {
  const seeds = Array.from({ length: options.seeds }, (_, i) => options.firstSeed + i)
  if (options.clients === "joint") return huntJointChanges(seeds)
  const workload = options.clients === "coordination"
    ? coordination()
    : options.clients === "machines"
    ? machines
    : options.clients === "holds"
    ? holds
    : singleKeys
  const { failure, runs } = options.clients === "databases"
    ? withDatabases((clients) => Simulation.hunt(clients, { seeds, overrides, shrink: false }))
    : Simulation.hunt(workload, { seeds, shrink: false })
  if (failure === undefined) return { runs }
  const { detail, property, seed } = failure
  return { runs, found: { seed, property, detail } }
}
