/** Runs one seed with programs, to find the bugs that `test/canaries` plants. */
import { kinds } from "../../../src/testing/programs/plan.ts"
import type { Finding } from "../../canaries/verdict.ts"
import { runSeed } from "./campaign.ts"

/** `clients` is `programs/FEATURE` or `programs/FEATURE/FAULT`. */
export const simulationOf = (clients: string) => (seed: number): Finding | undefined => {
  const [, feature = "", fault] = clients.split("/")
  const chosen = kinds.filter((kind) => kind === (fault ?? kind))
  // A change of members counts as a fault, and so would hide some of these bugs.
  return runSeed(seed, { features: [feature], kinds: chosen, keepsMembers: true }).violation
}
