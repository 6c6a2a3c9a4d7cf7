/**
 * Refuses writes while the log is full and a machine's state can't be stored. Waiting doesn't end
 * that condition, so the error names the value and the way out.
 */
import { isLeader } from "../../../domain/NodeState.ts"
import { Overloaded } from "../../errors/RaftErrors.ts"
import { hostedBy } from "../../machine/interface/HostedMachines.ts"
import { stuckLogAdvice } from "../../status/UnfitState.ts"
import type { Parts } from "./NodeRequests.ts"

const problemsOf = ({ machine }: Parts): ReadonlyArray<string> =>
  hostedBy(machine).all.flatMap(({ machine: { nodeHooks }, name }) =>
    (nodeHooks?.unfitStates?.() ?? []).filter(({ isStorable }) => !isStorable).map(({ problem }) =>
      name === "" ? ` (${problem})` : ` (${name}: ${problem})`
    )
  )

/** `seesAll` is false for a limited token, because a path may show the data of others. */
export const refusal = (parts: Parts, seesAll: boolean): Overloaded | undefined => {
  const { compactor, turns } = parts
  if (compactor.failure() !== "Unwritable" || !compactor.isLogStuck() || !isLeader(turns.state())) return undefined
  const problems = seesAll ? problemsOf(parts).join("") : ""
  return new Overloaded({
    detail: `the log is full, because the state of a state machine cannot be stored${problems}; ${stuckLogAdvice}`
  })
}
