/**
 * Tells that a cluster is new, and has not committed its first feature level. Its leader waits for
 * every voter, so that the cluster begins at the highest level (`MinimumLevel.ts`). The servers
 * aren't ready meanwhile (`Readiness.ts`).
 *
 * Level 0 alone doesn't show that a cluster is new, because clusters of earlier releases can have
 * data at that level. Those must open while a member is down.
 */
import * as Levels from "../../../domain/Levels.ts"
import * as Log from "../../../domain/Log.ts"
import type { NodeState } from "../../../domain/NodeState.ts"
import { commandIn } from "../../machine/interface/EntryCommand.ts"
import type { Status } from "../../status/NodeStatus.ts"
import type { UpgradeHold } from "./UpgradeHold.ts"

const hasCommands = (log: Log.Log): boolean => {
  for (let index = log.prev.index + 1; index <= log.lastIndex; index++) {
    const entry = Log.entryAt(log, index)
    if (entry !== undefined && commandIn(entry) !== undefined) return true
  }
  return false
}

/**
 * Returns true if the cluster has elected a leader, and has stored neither a command nor a level.
 * Its log may have skipped ahead to its first index (`domain/Bootstrap.ts`).
 */
export const isFounding = ({ commitIndex, levels, log, numbering }: NodeState): boolean =>
  Levels.at(levels, commitIndex) === undefined && log.lastIndex > 0
  && log.prev.index === log.prev.term * numbering.indicesPerTerm && !hasCommands(log)

export const make = (
  { levels }: { readonly levels: { readonly hasLevels: boolean; readonly hold: UpgradeHold } }
): { readonly report: (state: NodeState) => Pick<Status, "isFounding"> } => ({
  // While a member holds upgrades, the leader doesn't wait for the others.
  report: (state) =>
    levels.hasLevels && isFounding(state) && levels.hold.holders(state).length === 0 ? { isFounding: true } : {}
})
