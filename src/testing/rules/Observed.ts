import type { Command, Send } from "../../domain/Command.ts"
import type { Event } from "../../domain/Event.ts"
import type { NodeState } from "../../domain/NodeState.ts"

/**
 * One step of one node.
 *
 * @category models
 * @since 0.1.0
 */
export interface Observed {
  readonly before: NodeState
  readonly event: Event
  readonly after: NodeState
  readonly commands: ReadonlyArray<Command>
  /** The time on the node's own monotonic clock. */
  readonly nowMs: number
}

/** Returns the messages that a step sends, at once or after a write. */
export const sentBy = (commands: ReadonlyArray<Command>): ReadonlyArray<Send> => {
  const sent: Array<Send> = []
  for (const command of commands) {
    if (command._tag === "Send") sent.push(command)
    else if (command._tag === "Persist") sent.push(...command.then)
  }
  return sent
}
