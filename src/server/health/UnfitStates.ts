/** Finds the users' state machines whose state doesn't fit its schema, or can't be stored. */
import type { ServerStatus } from "../../services/status/ServerStatus.ts"
import { type Finding, finding } from "./Problems.ts"

/** Returns one finding for each distinct problem, with all servers that report it. */
export const unfitStates = (statuses: ReadonlyArray<ServerStatus>): ReadonlyArray<Finding> => {
  const all = statuses.flatMap(({ id, unfitStates = [] }) =>
    unfitStates.map((state) => ({ id, state, key: JSON.stringify(state) }))
  )
  const distinct = new Map(all.map(({ key, state }) => [key, state]))
  return Array.from(distinct, ([key, { isStorable, machine = "the state machine", problem }]) => {
    const ids = all.filter((one) => one.key === key).map(({ id }) => id)
    return finding(isStorable ? "stateUnfit" : "stateUnstorable", ids, { machine, detail: ` (${problem})` })
  })
}
