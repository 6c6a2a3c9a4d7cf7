/**
 * Begins the timeline of a cluster (`StateMachine.Timelines`). A timeline is a random id that the
 * cluster gets anew when it is created, restored or recovered. It lets clients notice that the
 * cluster's history has changed. The leader *begins* the timeline by writing that id into the log,
 * and requests wait until it has.
 *
 * The command that writes the id needs a feature level, which rises when all members are connected.
 * If a member runs an earlier program, or does not connect in time, requests go on without a
 * timeline. Subscriptions have no such time limit, and wait for as long as a member is missing.
 *
 * Once the level is high enough, the log gets no command of a client before the timeline begins.
 */
import * as Effect from "effect/Effect"
import * as Random from "effect/Random"
import * as Stream from "effect/Stream"
import { members } from "../../../domain/Configuration.ts"
import type { ReadBy } from "../../../domain/Event.ts"
import * as Levels from "../../../domain/Levels.ts"
import { isLeader, knownLeader, mustMove, type NodeState } from "../../../domain/NodeState.ts"
import { lostIndicesMax } from "../../../domain/Numbering.ts"
import * as Reply from "../../machine/encoding/Reply.ts"
import type { Status } from "../../status/NodeStatus.ts"
import type { FeatureLevels } from "../cluster/FeatureLevels.ts"
import type { NodeBase } from "../NodePart.ts"
import { type Parts as WaitingParts, StateWaiters } from "../waiting/StateWaiters.ts"
import { type OwnEntry, retryMs, type Source } from "./OwnEntries.ts"

/** The longest time that requests wait for members that don't connect, in milliseconds. */
const waitMsMax = 3000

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
  /**
   * The waiting subscriptions. Those in `needing` require a timeline, so they wait even in a
   * cluster that was upgraded from a release without timelines. Those in `any` don't wait in such a
   * cluster.
   */
  readonly #subscriptions: { readonly any: StateWaiters; readonly needing: StateWaiters }
  /** The size of the commands that wait. */
  #waitingBytes = 0
  /** The feature level that the command which begins the timeline needs. */
  readonly #level: number
  /** True once the timeline has begun in the local state, or if it never will. */
  #hasBegun: boolean
  #firstSession = 0
  #command: Uint8Array | undefined
  /** The term in which this leader has appended the command that begins the timeline. */
  #appendedTerm = 0
  /**
   * The time at which requests stop waiting for members. The wait starts with the first request and
   * not with this server, because servers may be started long after each other, and clients after
   * the last one.
   */
  #untilMs = Infinity

  constructor(parts: Parts) {
    this.#parts = parts
    this.#requests = new StateWaiters(parts, (state) => this.#mustWait(state))
    this.#subscriptions = {
      any: new StateWaiters(parts, (state) => !this.#isUpgraded(state) && this.#isComing(state)),
      needing: new StateWaiters(parts, (state) => this.#isComing(state))
    }
    const { clusterId, id, machine: { levels, timelines } } = parts
    const command = timelines?.begin({ id, clusterId, timeMs: 0 })
    this.#level = command === undefined ? 0 : levels?.neededFor(command) ?? 0
    this.#hasBegun = command === undefined || this.#level > (levels?.supported ?? 0)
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
  observe(): void {
    if (this.#hasBegun) return
    this.#hasBegun = this.id() !== undefined
    if (this.#hasBegun) {
      const beganAt = this.#parts.machine.timelines?.beganAt?.(this.#parts.clusterId) ?? 0
      // A session's id is a log index. Sessions with an id below `#firstSession` count as being
      // from an earlier timeline. Set it somewhat before the timeline's first entry: while a member
      // is missing, the leader can't write that entry yet, but already opens sessions. The sessions
      // that a restore brings back from a backup have far lower ids, so they stay below it.
      this.#firstSession = Math.max(0, beganAt - lostIndicesMax)
    }
    // Resume the subscriptions first, so that they see the writes that have been waiting too.
    this.#subscriptions.any.observe()
    this.#subscriptions.needing.observe()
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
    const { clock, clusterId, id, machine: { timelines } } = this.#parts
    if (this.#hasBegun || timelines === undefined || this.#appendedTerm === state.term) return []
    if (!this.needsBatch(state)) return this.#mustWait(state) ? "TooEarly" : []
    this.#command ??= timelines.begin({ id, clusterId, timeMs: Math.max(0, clock.currentTimeMillisUnsafe()) })
    return [{ bytes: this.#command }]
  }

  onAppended({ term }: NodeState): void {
    this.#appendedTerm = term
  }

  refusesReads(state: NodeState, by: ReadBy): boolean {
    return !this.#hasBegun && isReader(by === "Leader")(state) && this.#mustWait(state)
  }

  /**
   * Returns true if the cluster was upgraded from a release without timelines. Its requests don't
   * wait for one.
   */
  #isUpgraded(state: NodeState): boolean {
    // A new cluster's log jumps ahead to its first index (`domain/Bootstrap.ts`). Right after that
    // jump, `lastApplied` may still be lower than the start of the log.
    const index = Math.max(state.lastApplied, state.log.prev.index)
    return !mustMove(state) && this.#parts.machine.timelines?.isUpgraded(index) === true
  }

  /**
   * Returns true if the timeline is yet to begin, and no known obstacle prevents it: neither a
   * connected member that lacks the feature level, nor a member with the option `holdUpgrades`.
   */
  #isComing(state: NodeState): boolean {
    if (this.#hasBegun) return false
    // The cluster has the needed level already, so the timeline begins at once.
    if (Levels.latest(state.levels) >= this.#level) return true
    const { announced, hold } = this.#parts.levels
    if (hold.holders(state).length > 0) return false
    return members(state.configuration.latest).every((id) => (announced.get(id) ?? this.#level) >= this.#level)
  }

  /** Returns true while requests wait for the timeline. */
  #mustWait(state: NodeState): boolean {
    const { now } = this.#parts
    if (this.#hasBegun || this.#isUpgraded(state)) return false
    if (Levels.latest(state.levels) >= this.#level) return true
    if (this.#untilMs === Infinity && knownLeader(state) !== undefined) this.#untilMs = now() + waitMsMax
    return now() < this.#untilMs && this.#isComing(state)
  }

  #wait(bytes: number): Effect.Effect<void> {
    return Effect.suspend(() => {
      const isFull = this.#requests.size >= waitingMax || this.#waitingBytes >= waitingBytesMax
      if (isFull || !this.#requests.isNeeded) return Effect.void
      this.#waitingBytes += bytes
      // Wait a little longer than the node waits for missing members. If the command stopped
      // waiting first, the leader would refuse it for coming before the timeline.
      return Effect.ensuring(
        Effect.asVoid(Effect.timeoutOption(this.#requests.ended, waitMsMax + retryMs)),
        Effect.sync(() => void (this.#waitingBytes -= bytes))
      )
    })
  }

  /**
   * Returns a stream that ends when a subscription need not wait for the timeline any longer
   * (`SubscriptionContext.timeline`). If it has to wait, the stream first emits an empty message,
   * which tells the client that its subscription is open.
   */
  readonly awaited = (isNeeded: boolean): Stream.Stream<Uint8Array> =>
    Stream.suspend(() => {
      const waiting = isNeeded ? this.#subscriptions.needing : this.#subscriptions.any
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
  ): Effect.Effect<A, E> => this.#hasBegun ? request : this.#afterWait(request, isTaken, bytes)

  #afterWait<A, E>(
    request: Effect.Effect<A, E>,
    isTaken: (state: NodeState) => boolean,
    bytes: number
  ): Effect.Effect<A, E> {
    return Effect.suspend(() => isTaken(this.#parts.state()) ? Effect.andThen(this.#wait(bytes), request) : request)
  }
}
