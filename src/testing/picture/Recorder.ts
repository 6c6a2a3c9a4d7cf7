/**
 * Collects what happens in a test cluster, as a list of `Happening`s. The recorder only keeps
 * references to immutable values, and runs no effects. So it costs little and does not change the
 * run. `RunRecording.ts` turns the list into the recording from which the run's picture is drawn.
 */
import * as Context from "effect/Context"
import type { NodeId } from "../../domain/NodeId.ts"
import type { Passage } from "../../layers/peer/TransportMemory.ts"
import type { Committed, Inspection, StateMachine } from "../../services/StateMachine.ts"
import type { PeerMessage } from "../../services/Transport.ts"
import type { Observed } from "../rules/Observed.ts"
import type { Violation } from "../rules/Violation.ts"
import type { Mark, RecordedCall } from "./Recording.ts"

/** A captured state. Calling it returns the state machine's state at the time of the capture. */
type Captured = ReturnType<Inspection["state"]>

/**
 * The field with which a `Happening` holds a captured state of the user's state machine. The
 * recorder clears this field in the oldest happenings, because each state may hold a copy of all
 * the user's data.
 */
export interface WithState {
  state: Captured | undefined
}

export interface OfNode {
  readonly node: NodeId
}

export type Happening =
  | ({ readonly _tag: "Step"; readonly observed: Observed } & OfNode & WithState)
  /** The core threw an error. */
  | ({ readonly _tag: "FailedStep"; readonly event: Observed["event"] } & OfNode)
  | ({ readonly _tag: "Sent"; readonly to: NodeId; readonly message: PeerMessage } & OfNode)
  | { readonly _tag: "Passed"; readonly passage: Passage }
  /** The state machine begins to apply commands. */
  | ({ readonly _tag: "Applies"; readonly commands: ReadonlyArray<Committed> } & OfNode)
  | ({ readonly _tag: "Applied"; readonly commands: ReadonlyArray<Committed> } & OfNode & WithState)
  /** Anything else that happened to a node, such as a crash. */
  | ({ readonly _tag: "Note"; readonly text: string; readonly mark: Mark } & OfNode)
  | {
    readonly _tag: "FaultBegins" | "FaultEnds"
    readonly kind: string
    readonly text: string
    readonly nodes: ReadonlyArray<NodeId>
  }
  | { readonly _tag: "Violated"; readonly violation: Violation; readonly node: NodeId | undefined }

export interface Timed {
  readonly atMs: number
  readonly happening: Happening
}

/** Limits on what a recorder keeps in memory. */
export interface Limits {
  /** The number of recent happenings that are always kept. The list may grow to twice this size. */
  readonly happenings: number
  /** The number of recent state machine states that are kept. */
  readonly states: number
  /**
   * The most bytes of snapshots in recorded messages. Beyond this limit, the older half of the
   * happenings is dropped.
   */
  readonly snapshotBytes: number
}

const snapshotBytes = (happening: Happening): number =>
  happening._tag === "Sent" && happening.message._tag === "InstallSnapshot" ? happening.message.bytes.length : 0

export class Recorder {
  /** The nodes of the cluster. */
  ids: ReadonlyArray<NodeId> = []
  readonly nowMs: () => number
  readonly #limits: Limits
  #list: Array<Timed> = []
  #snapshotBytes = 0
  /** A ring buffer of the happenings that still hold a state. `#nextState` is its next slot. */
  readonly #withStates: Array<WithState> = []
  #nextState = 0
  readonly #inspections = new Map<NodeId, Inspection>()
  /** Decodes commands for display. One is enough, because all nodes have the same state machine. */
  inspection: Inspection | undefined
  /**
   * Nodes whose state must be captured again, because a start or a restored snapshot has changed it
   * without any command.
   */
  readonly #uncaptured = new Set<NodeId>()
  readonly #down = new Set<NodeId>()

  constructor(nowMs: () => number, limits: Limits) {
    this.nowMs = nowMs
    this.#limits = limits
  }

  get list(): ReadonlyArray<Timed> {
    return this.#list
  }

  readonly saw = (happening: Happening): void => {
    this.#list.push({ atMs: this.nowMs(), happening })
    if (happening._tag === "Sent") this.#snapshotBytes += snapshotBytes(happening)
    if (this.#list.length >= 2 * this.#limits.happenings) this.#keep(this.#limits.happenings)
    else if (this.#snapshotBytes > this.#limits.snapshotBytes) this.#keep(Math.ceil(this.#list.length / 2))
  }

  /** Drops all but the last `count` happenings. */
  #keep(count: number): void {
    this.#list = this.#list.slice(-count)
    this.#snapshotBytes = this.#list.reduce((bytes, { happening }) => bytes + snapshotBytes(happening), 0)
  }

  /**
   * Records a happening that may hold a state. If `Limits.states` states are held already, the
   * oldest happening that has one loses its state.
   */
  #sawState(happening: Happening & WithState): void {
    if (happening.state !== undefined) {
      const oldest = this.#withStates[this.#nextState]
      if (oldest !== undefined) oldest.state = undefined
      this.#withStates[this.#nextState] = happening
      this.#nextState = (this.#nextState + 1) % this.#limits.states
    }
    this.saw(happening)
  }

  step(observed: Observed): void {
    const node = observed.after.id
    const state = this.#uncaptured.has(node) ? this.#capture(node) : undefined
    this.#sawState({ _tag: "Step", node, observed, state })
  }

  applied(node: NodeId, commands: ReadonlyArray<Committed>): void {
    this.#uncaptured.delete(node)
    this.#sawState({ _tag: "Applied", node, commands, state: this.#capture(node) })
  }

  #capture(node: NodeId): Captured | undefined {
    return this.#inspections.get(node)?.state()
  }

  /** Remembers how to inspect the state machine that a node has just built. */
  machine(node: NodeId, { inspect }: StateMachine["Service"]): void {
    if (inspect === undefined) return
    this.inspection = inspect
    this.#inspections.set(node, inspect)
  }

  /**
   * Notes that a node's state machine restores a snapshot, so that the node's following steps
   * capture its state again.
   */
  restores(node: NodeId): void {
    this.#uncaptured.add(node)
  }

  started(node: NodeId): void {
    this.#down.delete(node)
    this.#uncaptured.add(node)
    this.saw({ _tag: "Note", node, text: "starts", mark: "Start" })
  }

  /** Returns a function that records the beginnings and ends of pauses. */
  readonly pauses = (node: NodeId) => (isPaused: boolean): void => {
    if (this.#down.has(node)) return
    this.saw(
      isPaused
        ? { _tag: "Note", node, text: "is paused", mark: "Pause" }
        : { _tag: "Note", node, text: "continues", mark: "Resume" }
    )
  }

  /**
   * Records that a node has crashed, or has stopped by itself. Further reports are ignored until
   * the node starts again.
   */
  stopped(node: NodeId, text: string): void {
    if (this.#down.has(node)) return
    this.#down.add(node)
    this.saw({ _tag: "Note", node, text, mark: "Crash" })
  }
}

/** Everything that is known about a run. */
export interface RecordedRun {
  readonly recorder: Recorder
  readonly calls: ReadonlyArray<RecordedCall>
}

/**
 * A simulation sets this to pass its recorder to the clusters that it makes. The value `{ recorder:
 * undefined }` turns recording off. With the default value, `undefined`, each `TestCluster` creates
 * its own recorder.
 */
export const CurrentRecorder = Context.Reference<{ readonly recorder: Recorder | undefined } | undefined>(
  "titan/testing/CurrentRecorder",
  { defaultValue: () => undefined }
)
