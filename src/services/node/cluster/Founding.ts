/**
 * Reports that a cluster is new, and has not committed its first feature level. The level needs
 * every member, so the servers aren't ready while one is absent (`Readiness.ts`).
 *
 * Level 0 alone doesn't show that a cluster is new, because clusters of earlier releases can have
 * data at that level. Those must stay ready while a member is down.
 */
import * as Levels from "../../../domain/Levels.ts"
import * as Log from "../../../domain/Log.ts"
import type { NodeState } from "../../../domain/NodeState.ts"
import type { Status } from "../../status/NodeStatus.ts"
import type { FeatureLevels } from "./FeatureLevels.ts"

/**
 * Returns true if the cluster has elected a leader, and has stored nothing else. Its log may have
 * skipped ahead to its first index (`domain/Bootstrap.ts`).
 */
const isUnused = ({ log, numbering }: NodeState): boolean =>
  log.lastIndex > 0 && log.prev.index === log.prev.term * numbering.indicesPerTerm && Log.hasOnlyNoops(log)

export const make = (
  { levels, state }: { readonly levels: FeatureLevels; readonly state: () => NodeState }
): { readonly report: (state: NodeState) => Pick<Status, "isFounding"> } => {
  const wasUnused = isUnused(state())
  return {
    report: (current) => {
      const isNew = wasUnused || levels.hold.isFounder
      const lacksLevel = levels.hasLevels && Levels.at(current.levels, current.commitIndex) === undefined
      // While a member holds upgrades, the level stays away even if all members are present.
      return isNew && lacksLevel && levels.hold.holders(current).length === 0 ? { isFounding: true } : {}
    }
  }
}
