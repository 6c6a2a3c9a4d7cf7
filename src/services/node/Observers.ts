/**
 * The parts of a node that notice when it begins or ceases to lead, or to hear a leader, and when
 * the feature level or the timeline changes.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { isUnknown } from "../../domain/Configuration.ts"
import { isEmpty } from "../../domain/NewServer.ts"
import * as NodeState from "../../domain/NodeState.ts"
import { databaseOf } from "../machine/MachineNames.ts"
import type { StateMachine } from "../StateMachine.ts"
import { hasLasted, LeaderlessClock } from "../status/LeaderlessClock.ts"
import type { LogProgress } from "../status/LogProgress.ts"
import { electionsMax } from "../status/Readiness.ts"
import { divergedText } from "../status/StateComparison.ts"
import type { Transport } from "../Transport.ts"
import { Comparisons } from "./Comparisons.ts"
import type { FeatureLevels } from "./FeatureLevels.ts"
import { Leadership } from "./Leadership.ts"
import { MachineClocks } from "./MachineClocks.ts"
import { MachineOpenings } from "./MachineOpenings.ts"
import type { OwnVerdict } from "./OwnVerdict.ts"
import type { PendingRequests } from "./PendingRequests.ts"
import { Subscriptions } from "./Subscriptions.ts"
import { newId, Timelines } from "./Timelines.ts"
import { WritePacing } from "./WritePacing.ts"

const isCutOff = ({ settings }: NodeState.NodeState, leaderless: LeaderlessClock): boolean =>
  hasLasted(leaderless.gap(), electionsMax, settings.electionTimeoutMsMax)

/**
 * Returns why a server learns about no new commands, or `undefined` if it does, or if its cluster
 * has not begun yet.
 */
const findOutage = (
  state: NodeState.NodeState,
  leaderless: LeaderlessClock,
  { isWaiting }: Pick<Transport["Service"], "isWaiting">
): string | undefined => {
  if (NodeState.needsSnapshot(state)) return "this server has lost its state and waits for a snapshot"
  if (NodeState.hasDiverged(state)) return divergedText
  // An empty server that knows a term may have been removed before its first entry.
  if (isEmpty(state) && state.term === 0 && !(isWaiting?.() ?? isUnknown(state.configuration.latest))) return undefined
  return isCutOff(state, leaderless) ? "this server hears no leader" : undefined
}

/** Lets work outside of the node follow its state. */
export interface Watching {
  readonly state: () => NodeState.NodeState
  readonly hasTimelines: boolean
  /** True if a restart may change the rules of a machine, unlike those of Titan's machines. */
  readonly hasOwnMachines: boolean
  /** Calls `watcher` after each turn until the scope closes. It must be quick, and never throw. */
  readonly watch: (watcher: (latest: NodeState.NodeState) => void) => Effect.Effect<void, never, Scope.Scope>
}

export const make = Effect.fnUntraced(function*(
  served: Omit<ConstructorParameters<typeof Subscriptions>[0], "outage" | "query" | "timeline" | "run">,
  machine: StateMachine["Service"],
  levels: FeatureLevels,
  transport: Transport["Service"],
  node: Pick<ConstructorParameters<typeof Timelines>[0], "now" | "state" | "offer"> & { readonly verdict: OwnVerdict },
  requests: PendingRequests,
  progress: LogProgress
) {
  const { clusterId } = served
  const run = Effect.runForkWith(yield* Effect.context<never>())
  const id = yield* newId
  const clock = yield* Clock.Clock
  const timelines = new Timelines({ ...node, machine, clusterId, levels, id, clock, run })
  const leaderless = new LeaderlessClock(node.now)
  const outage = () => findOutage(node.state(), leaderless, transport)
  const subscriptions = new Subscriptions({ ...served, query: machine.query, timeline: timelines.awaited, outage, run })
  const leadership = new Leadership()
  const openings = new MachineOpenings({ ...node, machine, levels, transport })
  const clocks = new MachineClocks({ ...node, machine, levels, clock })
  const windows = new WritePacing({ ...node, requests, run })
  const comparisons = new Comparisons({ ...node, transport, hashing: machine.stateHashing })
  const watchers = new Set<(latest: NodeState.NodeState) => void>()
  const onTurn = (latest: NodeState.NodeState, nowMs: number): void => {
    transport.useGrace?.(latest.graceMs)
    leaderless.observe(latest)
    progress.observe(latest, isCutOff(latest, leaderless), nowMs)
    leadership.observe(latest)
    subscriptions.observe()
    levels.observe(latest)
    timelines.observe(latest)
    openings.observe(latest)
    clocks.observe(latest)
    windows.observe(latest)
    comparisons.observe(latest)
    for (const watcher of watchers) watcher(latest)
  }
  const watching: Watching = {
    state: node.state,
    hasTimelines: machine.timelines !== undefined,
    hasOwnMachines: machine.timelines === undefined ||
      Object.keys(machine.machines?.supported ?? {}).some((name) => databaseOf(name) === undefined),
    watch: (watcher) =>
      Effect.acquireRelease(
        Effect.sync(() => void watchers.add(watcher)),
        () => Effect.sync(() => watchers.delete(watcher))
      )
  }
  return {
    clocks,
    comparisons,
    leadership,
    leaderless,
    levels,
    openings,
    progress,
    subscriptions,
    timelines,
    watching,
    windows,
    onTurn
  }
})
