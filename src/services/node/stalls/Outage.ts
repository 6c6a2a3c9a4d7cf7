/** Tells whether a server still learns about new commands. */
import { isUnknown } from "../../../domain/Configuration.ts"
import { isEmpty } from "../../../domain/NewServer.ts"
import * as NodeState from "../../../domain/NodeState.ts"
import type { NodeTransport } from "../../adapters/NodeTransport.ts"
import { hasLasted, type LeaderlessClock } from "../../status/LeaderlessClock.ts"
import { electionsMax } from "../../status/Readiness.ts"
import { divergedText } from "../../status/StateComparison.ts"

export const isCutOff = ({ settings }: NodeState.NodeState, leaderless: LeaderlessClock): boolean =>
  hasLasted(leaderless.gap(), electionsMax, settings.electionTimeoutMsMax)

/**
 * Returns why a server learns about no new commands, or `undefined` if it does, or if its cluster
 * has not begun yet.
 */
export const findOutage = (
  state: NodeState.NodeState,
  leaderless: LeaderlessClock,
  { isWaiting }: Pick<NodeTransport, "isWaiting">,
  isDiskHung: boolean
): string | undefined => {
  if (NodeState.needsSnapshot(state)) return "this server has lost its state and waits for a snapshot"
  if (NodeState.hasDiverged(state)) return divergedText
  if (isDiskHung && state.commitIndex > state.lastApplied) return "the disk of this server hangs"
  // Report no outage for an empty server whose cluster has not begun. Only a server in term 0 can
  // assume that. An empty server that knows a term may have been removed from the cluster before it
  // got its first entry.
  if (isEmpty(state) && state.term === 0 && !(isWaiting?.() ?? isUnknown(state.configuration.latest))) return undefined
  return isCutOff(state, leaderless) ? "this server hears no leader" : undefined
}
