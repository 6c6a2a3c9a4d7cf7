/**
 * Starts a server with an empty log, which does not know its cluster yet. If new servers stood for
 * election at once, with their own list of voters, they could replace an existing cluster by an
 * empty one.
 */
import * as Configuration from "./Configuration.ts"
import * as ConfigurationHistory from "./ConfigurationHistory.ts"
import { type NodeState, withElectionDeadline } from "./NodeState.ts"
import type * as Turn from "./Turn.ts"

/** Returns true if this server has no entries, and no configuration but the one it started with. */
export const isEmpty = ({ configuration, log }: NodeState): boolean =>
  log.lastIndex === 0 && configuration.latestIndex === 0

export const onAwaitBeginning = (state: NodeState): NodeState =>
  isEmpty(state) ? { ...state, awaitsBeginning: true, deadlineMs: Infinity } : state

/**
 * Sets the first configuration. If the log has entries, this changes nothing, because the entries
 * determine the members.
 */
export const onBegins = (state: NodeState, first: Configuration.Configuration, turn: Turn.Turn): NodeState => {
  if (!isEmpty(state)) return state
  const { latest } = state.configuration
  const configuration = Configuration.isSame(latest, first)
    ? state.configuration
    : ConfigurationHistory.beginning({ index: 0, configuration: first })
  return withElectionDeadline({ ...state, awaitsBeginning: false, configuration }, turn.nowMs)
}
