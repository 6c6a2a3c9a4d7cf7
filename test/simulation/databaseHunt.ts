/** Runs one seed with a database, to find the bugs that `test/canaries` plants. */
import * as Simulation from "../../src/testing/Simulation.ts"
import type { Finding } from "../canaries/verdict.ts"
import { overrides, withDatabases } from "./databases.ts"

export const simulationOf = () => (seed: number): Finding | undefined =>
  withDatabases((workload) => Simulation.hunt(workload, { seeds: [seed], overrides, shrink: false })).failure
