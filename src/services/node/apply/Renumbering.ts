/**
 * After `titan recover`, gives new, unused indices to the last entries of the old log, wherever the
 * state refers to them. The lost servers may have had other entries at the old indices, and clients
 * may still hold those indices as revisions or ids (`domain/Bootstrap.ts`).
 */
import * as Effect from "effect/Effect"
import type { LogIndex } from "../../../domain/Entry.ts"
import type { Renumbering } from "../../../domain/Numbering.ts"
import type { Sessions } from "../../../domain/Session.ts"
import type { NodeMachine } from "../../adapters/NodeMachine.ts"
import type { ApplyMonitor } from "../stalls/ApplyMonitor.ts"

interface Parts {
  readonly stateMachine: NodeMachine
  readonly sessions: () => Sessions
  readonly applyMonitor: ApplyMonitor
}

/**
 * Returns a function that renumbers the state as it is after entry `lastApplied`. Only its first
 * run changes the state.
 */
export const make = ({ sessions, stateMachine, applyMonitor }: Parts) => {
  let isDone = false
  return (renumbering: Renumbering, lastApplied: LogIndex): Effect.Effect<void> =>
    Effect.suspend(() => {
      if (isDone) return Effect.void
      isDone = true
      sessions().dropAfter(renumbering.after)
      const renumbered = stateMachine.renumber(renumbering)
      return applyMonitor.during({ work: "Apply", from: lastApplied, to: lastApplied }, renumbered)
    })
}
