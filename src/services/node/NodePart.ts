/**
 * Defines the hooks through which a node calls its parts, and `NodeBase`, which holds the services
 * that every part may use.
 */
import type * as Clock from "effect/Clock"
import type * as Effect from "effect/Effect"
import type { Event } from "../../domain/Event.ts"
import type { NodeId } from "../../domain/NodeId.ts"
import type { NodeState } from "../../domain/NodeState.ts"
import type * as NodeMachine from "../adapters/NodeMachine.ts"
import type * as NodeStorage from "../adapters/NodeStorage.ts"
import type { Status } from "../status/NodeStatus.ts"
import type { StorageError } from "../Storage.ts"
import type * as Applier from "./apply/Applier.ts"
import type * as LevelExchange from "./cluster/LevelExchange.ts"
import type { Topics } from "./cluster/PeerNotes.ts"
import type * as NodeOptions from "./NodeOptions.ts"
import type { ApplyMonitor } from "./stalls/ApplyMonitor.ts"
import type * as CommandTraces from "./waiting/CommandTraces.ts"
import type { PendingRequests } from "./waiting/PendingRequests.ts"

/**
 * The hooks that a part may have. The node calls each hook on all parts, in the order of
 * `partList`.
 */
export interface NodePart extends Applier.Listener {
  /**
   * Called after each turn of the node's main loop, except for turns in which a leader has only
   * handled messages and reads, and has neither appended nor committed an entry (see `isRoutine` in
   * `loops/TurnLoop.ts`).
   */
  readonly observe?: (state: NodeState, nowMs: number) => void
  readonly topics?: Topics
  /** Background loops that run as long as the node does. The node stops if one of them fails. */
  readonly loops?: ReadonlyArray<Effect.Effect<never, StorageError>>
  /** Returns true while the part may have a copy of the state in the heap. */
  readonly holdsCopy?: () => boolean
  /** Returns the optional fields of the status that this part owns. */
  readonly report?: (state: NodeState, nowMs: number) => Partial<Status>
}

export interface NodeBase {
  readonly state: () => NodeState
  readonly offer: (event: Event) => void
  readonly id: NodeId
  readonly clusterId: string
  readonly options: NodeOptions.Checked
  readonly clock: Clock.Clock
  /** Monotonic milliseconds. */
  readonly now: () => number
  /** Runs work in the background. */
  readonly run: (work: Effect.Effect<void>) => void
  readonly storage: NodeStorage.NodeStorage
  /** Returns false while the disk is known to be nearly full. */
  readonly hasRoom: () => boolean
  readonly transport: LevelExchange.Announcing
  readonly machine: NodeMachine.NodeMachine
  readonly applyMonitor: ApplyMonitor
  readonly isStopped: () => boolean
  readonly requests: PendingRequests
  /** `undefined` if tracing is off. */
  readonly traces: CommandTraces.CommandTraces | undefined
  readonly applier: Applier.Applier
  /** Empty at first. It is filled with the parts of `NodeParts.list` before any loop runs. */
  readonly partList: Array<NodePart>
}
