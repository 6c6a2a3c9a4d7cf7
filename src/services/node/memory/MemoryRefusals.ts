/**
 * Builds the errors for commands that are refused for lack of memory. If the caller's token has
 * limited rights, the errors don't name the data that fills the memory, because that data may
 * belong to others.
 */
import { DiskFull } from "../../errors/RaftErrors.ts"
import { storeFullText } from "../../errors/Refusal.ts"
import { describeAs, type Limit, statesAdvice, statesWords, withParts } from "../../status/Limit.ts"
import type { Origin } from "../Fairness.ts"
import type { NodeBase } from "../NodePart.ts"
import { heapStatesOf } from "./HeapStates.ts"

/**
 * Returns the error for a command that is refused because its state machine reports that it is full
 * (`StateMachine.isFullFor`).
 */
export const ofMachine = (
  { machine, state }: Pick<NodeBase, "machine" | "state">,
  command: Uint8Array,
  origin: Origin
): DiskFull => {
  const user = heapStatesOf(machine, state).claimOf(command)?.user
  const parts = origin === undefined ? user?.parts?.() ?? [] : []
  if (parts.length === 0) return new DiskFull({ isStoreFull: true })
  return new DiskFull({ isStoreFull: true, detail: withParts(storeFullText, parts) })
}

export const ofHeap = (limit: Limit, origin: Origin): DiskFull => {
  const use = describeAs(statesWords, limit)
  const advice = withParts(statesAdvice(limit), origin === undefined ? limit.parts : [])
  return new DiskFull({ isStoreFull: true, detail: `the command has no room, because ${use}; ${advice}` })
}
