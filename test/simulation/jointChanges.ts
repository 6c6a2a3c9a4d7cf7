/**
 * Runs of the core whose operator mostly moves several voters at once. Such a change needs a
 * learner that has caught up, so few of the ordinary runs reach a joint configuration.
 */
import type { ActKind } from "../../src/testing/simulation/Operator.ts"
import * as Swarm from "../../src/testing/simulation/Swarm.ts"

/** `AddLearner` and `Demote` provide the learner that the next action promotes. */
const kinds: ReadonlyArray<ActKind> = ["AddLearner", "Replace", "Demote", "Replace", "Several"]

export const planOf = (seed: number): Swarm.Plan => {
  const plan = Swarm.plan(seed, { operator: true })
  const { operator } = plan
  if (operator === undefined) return plan
  const acts = operator.acts.map((act, i) => ({ ...act, kind: kinds[i % kinds.length] ?? act.kind }))
  return { ...plan, operator: { ...operator, acts } }
}
