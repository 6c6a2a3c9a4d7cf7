/**
 * Lets the leader report why a new server gets no data. A new server must first receive a fresh
 * snapshot (`domain/Joining.ts`), and without this report its wait would have no visible cause.
 */
import * as Effect from "effect/Effect"
import * as Joining from "../../../domain/Joining.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import { isLeader, type NodeState } from "../../../domain/NodeState.ts"
import type { NodeBase, NodePart } from "../NodePart.ts"
import type { Compactor, Failure } from "./Compactor.ts"

interface WaitingJoin {
  readonly id: NodeId
  readonly reason: string
}

const causes: Readonly<Record<Failure, string>> = {
  DiskFull: "the leader's disk has no room for one. Free some space there, or let another server lead",
  Unwritable: "the leader's state machine cannot write its state. The leader's log names the value to remove",
  Postponed: "the leader cannot copy its state at the moment, and tries again by itself"
}

export const make = ({ id: node, run }: NodeBase, compactor: Pick<Compactor, "failure">): NodePart => {
  const find = (state: NodeState): ReadonlyArray<WaitingJoin> => {
    const failure = compactor.failure()
    if (failure === undefined || !isLeader(state)) return []
    return Joining.waiting(state).map((id) => ({ id, reason: `it needs a fresh snapshot, but ${causes[failure]}` }))
  }

  let logged: ReadonlyArray<WaitingJoin> = []
  return {
    observe: (state) => {
      const found = find(state)
      for (const { id, reason } of found) {
        if (logged.some((one) => one.id === id && one.reason === reason)) continue
        run(Effect.annotateLogs(Effect.logWarning(`${id} waits to join: ${reason}`), { node, peer: id }))
      }
      logged = found
    },
    report: (state) => {
      const waitingJoins = find(state)
      return waitingJoins.length === 0 ? {} : { waitingJoins }
    }
  }
}
