/** Lets code outside of the node, such as the archiving of the log, follow the node's state. */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type * as NodeState from "../../domain/NodeState.ts"
import { versionedIn } from "../machine/interface/UpgradeTargets.ts"
import type { StateMachine } from "../StateMachine.ts"
import type { FeatureLevels } from "./cluster/FeatureLevels.ts"

export type Watcher = (latest: NodeState.NodeState) => void

export interface Watching {
  readonly state: () => NodeState.NodeState
  /** Returns the feature level of Titan in the cluster. */
  readonly level: () => number
  readonly hasTimelines: boolean
  /**
   * True if the node runs a user's machine, whose `apply` may compute other results once a new
   * program starts. The results of Titan's built-in machines never change.
   */
  readonly hasOwnMachines: boolean
  /** Returns a number that rises whenever a machine switches to a later version. */
  readonly versionSum: () => number
  /**
   * Calls `watcher` after each turn of the node's main loop, until the scope closes. `watcher` must
   * be quick, and never throw.
   */
  readonly watch: (watcher: Watcher) => Effect.Effect<void, never, Scope.Scope>
}

/**
 * Lets outside work add callbacks to `watchers`, which the node calls after each turn of its main
 * loop.
 */
export const make = (
  machine: StateMachine["Service"],
  state: Watching["state"],
  levels: FeatureLevels,
  watchers: Set<Watcher>
): Watching => ({
  state,
  level: () => levels.titanLevel(state()),
  hasTimelines: machine.timelines !== undefined,
  hasOwnMachines: machine.nodeHooks?.hasFixedRules !== true,
  versionSum: () => versionedIn(machine).reduce((sum, { versions }) => sum + versions.running(), 0),
  watch: (watcher) =>
    Effect.acquireRelease(
      Effect.sync(() => void watchers.add(watcher)),
      () => Effect.sync(() => watchers.delete(watcher))
    )
})
