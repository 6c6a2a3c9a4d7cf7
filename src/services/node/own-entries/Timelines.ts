/**
 * Begins the timeline of a cluster (`StateMachine.Timelines`). A timeline is a random id that the
 * cluster gets anew when it is created, restored or recovered. It lets clients notice that the
 * cluster's history has changed. The leader *begins* the timeline by writing that id into the log,
 * and requests wait until it has.
 *
 * Requests also wait until the minimum feature level is applied (`MinimumLevel.ts`), with or
 * without a timeline. If a user's machine needs a level of its own for the command that writes the
 * id, and that level can't rise, requests go on without a timeline.
 */
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import * as Stream from "effect/Stream"
import type { ReadBy } from "../../../domain/Event.ts"
import * as Levels from "../../../domain/Levels.ts"
import { isLeader, knownLeader, mustMove, type NodeState } from "../../../domain/NodeState.ts"
import { lostIndicesMax } from "../../../domain/Numbering.ts"
import * as Reply from "../../machine/encoding/Reply.ts"
import type { Status } from "../../status/NodeStatus.ts"
import type { FeatureLevels } from "../cluster/FeatureLevels.ts"
import { foundingMsMax } from "../cluster/MinimumLevel.ts"
import type { NodeBase } from "../NodePart.ts"
import { type Parts as WaitingParts, StateWaiters } from "../waiting/StateWaiters.ts"
import type { OwnEntry, Source } from "./OwnEntries.ts"

/** The longest time that a request waits, in milliseconds. The leader then refuses it. */
const waitMsMax = foundingMsMax + 1000

/**
 * The limits on the number of waiting requests, and on the total size of their commands. Further
 * requests don't wait, and the leader refuses their commands.
 */
const waitingMax = 10_000
const waitingBytesMax = 64 << 20

/** Returns 16 random hexadecimal digits. */
export const newId: Effect.Effect<string> = Effect.map(
  Effect.all([Random.nextIntBetween(0, 2 ** 32), Random.nextIntBetween(0, 2 ** 32)]),
  (halves) => halves.map((half) => half.toString(16).padStart(8, "0")).join("")
)

export interface Parts extends WaitingParts, Pick<NodeBase, "clock" | "clusterId" | "machine" | "now"> {
  /** The id of a timeline that this server begins. */
  readonly id: string
  readonly levels: FeatureLevels
}

const knowsLeader = (state: NodeState): boolean => isLeader(state) || knownLeader(state) !== undefined

/**
 * Returns a test of whether a server would accept a read. It must be the leader or, for a read that
 * followers may answer, know the leader.
 */
export const isReader = (isForFollowers: boolean): (state: NodeState) => boolean =>
  isForFollowers ? knowsLeader : isLeader

export class Timelines implements Source {
  readonly #parts: Parts
  readonly #requests: StateWaiters
  readonly #subscriptions: StateWaiters
  /** The size of the commands that wait. */
  #waitingBytes = 0
  /** The feature level that the command which begins the timeline needs. */
  readonly #level: number
  /** True once the timeline has begun in the local state, or if it never will. */
  #hasBegun: boolean
  /** True once no request will ever have to wait again. */
  #isOpen: boolean
  #firstSession = 0
  #command: Uint8Array | undefined
  /** The term in which this leader has appended the command that begins the timeline. */
  #appendedTerm = 0

  constructor(parts: Parts) {
    this.#parts = parts
    this.#requests = new StateWaiters(parts, (state) => this.#mustWait(state))
    this.#subscriptions = new StateWaiters(parts, (state) => this.#mustWait(state))
    const { clusterId, id, machine: { levels, timelines } } = parts
    const command = timelines?.begin({ id, clusterId, timeMs: 0 })
    this.#level = command === undefined ? 0 : levels?.neededFor(command) ?? 0
    this.#hasBegun = command === undefined || this.#level > (levels?.supported ?? 0)
    this.#isOpen = this.#hasBegun && parts.levels.minimum.isApplied(parts.state())
  }

  /** Returns the id of the present timeline. */
  readonly id = (): string | undefined => this.#parts.machine.timelines?.idIn(this.#parts.clusterId)

  /** Sessions with a lower id are from an earlier timeline. */
  readonly firstSession = (): number => this.#firstSession

  /**
   * Refuses a client's command that would begin a timeline, which only the leader may do. Returns
   * `undefined` for any other command.
   */
  readonly refusalOf = (command: Uint8Array): Uint8Array | undefined =>
    this.#parts.machine.timelines?.isBeginning(command) === true ? Reply.unreadable : undefined

  report(): Pick<Status, "timeline"> {
    return { timeline: this.id() }
  }

  /**
   * Notices that the timeline has begun, and lets waiting requests go on. Called after each turn of
   * the node's main loop.
   */
  observe(state: NodeState): void {
    if (this.#isOpen) return
    if (!this.#hasBegun && this.id() !== undefined) {
      this.#hasBegun = true
      const beganAt = this.#parts.machine.timelines?.beganAt?.(this.#parts.clusterId) ?? 0
      // A session's id is a log index. Sessions with an id below `#firstSession` count as being
      // from an earlier timeline. Set it somewhat before the timeline's first entry, because a
      // leader may have opened sessions before it could write that entry. The sessions that a
      // restore brings back from a backup have far lower ids, so they stay below it.
      this.#firstSession = Math.max(0, beganAt - lostIndicesMax)
    }
    this.#isOpen = this.#hasBegun && this.#parts.levels.minimum.isApplied(state)
    // Resume the subscriptions first, so that they see the writes that have been waiting too.
    this.#subscriptions.observe()
    this.#requests.observe()
  }

  /** Returns true if this leader can append the command that begins the timeline now. */
  needsBatch(state: NodeState): boolean {
    return !this.#hasBegun && state.term !== this.#appendedTerm && Levels.latest(state.levels) >= this.#level
      && !mustMove(state)
  }

  /**
   * Returns the entry that begins the timeline. Refuses commands that should have waited for it,
   * but arrived before this server led, such as in the turn in which it was elected.
   */
  entriesDue(state: NodeState): ReadonlyArray<OwnEntry> | "TooEarly" {
    const { clock, clusterId, id, levels, machine: { timelines } } = this.#parts
    if (!levels.minimum.isApplied(state)) return "TooEarly"
    if (this.#hasBegun || timelines === undefined || this.#appendedTerm === state.term) return []
    if (!this.needsBatch(state)) return this.#mustWait(state) ? "TooEarly" : []
    this.#command ??= timelines.begin({ id, clusterId, timeMs: Math.max(0, clock.currentTimeMillisUnsafe()) })
    return [{ bytes: this.#command }]
  }

  onAppended({ term }: NodeState): void {
    this.#appendedTerm = term
  }

  refusesReads(state: NodeState, by: ReadBy): boolean {
    return !this.#isOpen && isReader(by === "Leader")(state) && this.#mustWait(state)
  }

  /** Returns true while requests wait for the minimum level or for the timeline. */
  #mustWait(state: NodeState): boolean {
    const { levels } = this.#parts
    if (!levels.minimum.isApplied(state)) return true
    if (this.#hasBegun) return false
    if (Levels.latest(state.levels) >= this.#level) return true
    // The first leader of a cluster is about to raise the level, unless a member stands in the way.
    return isLeader(state) && levels.hold.isFounder && levels.obstacleTo(state, this.#level) === undefined
  }

  #wait(bytes: number): Effect.Effect<void> {
    return Effect.suspend(() => {
      const isFull = this.#requests.size >= waitingMax || this.#waitingBytes >= waitingBytesMax
      if (isFull || !this.#requests.isNeeded) return Effect.void
      this.#waitingBytes += bytes
      this.#parts.levels.minimum.onRequest()
      return Effect.ensuring(
        Effect.asVoid(Effect.timeoutOption(this.#requests.ended, waitMsMax)),
        Effect.sync(() => void (this.#waitingBytes -= bytes))
      )
    })
  }

  /**
   * Returns a stream that ends when a subscription need not wait for the timeline any longer
   * (`SubscriptionContext.timeline`). If it has to wait, the stream first emits an empty message,
   * which tells the client that its subscription is open.
   */
  readonly awaited = (): Stream.Stream<Uint8Array> =>
    Stream.suspend(() => {
      const waiting = this.#subscriptions
      return waiting.isNeeded
        ? Stream.concat(Stream.succeed(new Uint8Array()), Stream.fromEffectDrain(waiting.ended))
        : Stream.empty
    })

  /**
   * Delays a request until the timeline has begun, if this server would take it (`isTaken`). Any
   * other request goes on at once, and is refused as usual.
   */
  readonly held = <A, E>(
    request: Effect.Effect<A, E>,
    isTaken: (state: NodeState) => boolean,
    bytes = 0
  ): Effect.Effect<A, E> => this.#isOpen ? request : this.#afterWait(request, isTaken, bytes)

  #afterWait<A, E>(
    request: Effect.Effect<A, E>,
    isTaken: (state: NodeState) => boolean,
    bytes: number
  ): Effect.Effect<A, E> {
    return Effect.suspend(() => isTaken(this.#parts.state()) ? Effect.andThen(this.#wait(bytes), request) : request)
  }
}
