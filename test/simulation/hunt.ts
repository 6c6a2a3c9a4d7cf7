/** Runs one seed of a simulation, to find the bugs that `test/canaries` plants. */
import * as Simulation from "../../src/testing/Simulation.ts"
import * as Run from "../../src/testing/simulation/Run.ts"
import type { Finding } from "../canaries/verdict.ts"
import { coordination } from "./coordination.ts"
import { holds } from "./holds.ts"
import * as JointChanges from "./jointChanges.ts"
import * as Maintenance from "./maintenance/plan.ts"
import { payments } from "./payments.ts"
import { machines, singleKeys } from "./workload.ts"

export const simulationOf = (clients: string) => (seed: number): Finding | undefined => {
  if (clients === "joint") return Run.run(JointChanges.planOf(seed), singleKeys).violation
  if (Maintenance.isTheme(clients)) {
    return Simulation.hunt(singleKeys, { seeds: [seed], shrink: false, overrides: Maintenance.only(clients) }).failure
  }
  const workload = { coordination: coordination(), holds, machines, payments }[clients] ?? singleKeys
  return Simulation.hunt(workload, { seeds: [seed], shrink: false }).failure
}
