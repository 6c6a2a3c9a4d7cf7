/** Runs one seed with programs, to find the bugs that `test/canaries` plants. */
import { kinds } from "../../../src/testing/programs/plan.ts"
import type { Finding } from "../../canaries/verdict.ts"
import { runSeed } from "./campaign.ts"

/** `clients` is `programs/FEATURE` or `programs/FEATURE/FAULT`. */
export const simulationOf = (clients: string) => (seed: number): Finding | undefined => {
  const [, feature = "", fault] = clients.split("/")
  return runSeed(seed, { features: [feature], kinds: kinds.filter((kind) => kind === (fault ?? kind)) }).violation
}
