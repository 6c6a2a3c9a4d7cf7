/**
 * Computes the *grace*, the extra time that a server adds to its timeouts
 * (`domain/AdaptiveTimeouts.ts`), from the delays that it observes. A server watches how late its
 * own timer fires. A follower also watches the gaps between the leader's heartbeats, and a leader
 * the gaps between the answers of a majority.
 *
 * Grace rises at once and falls slowly, because the delays of a busy host come in bursts, and the
 * longest are many times as long as the usual ones. A *pause* is a delay that is long enough to
 * cause an election. After a pause, the grace doesn't fall for a while, so that it covers another
 * one of that length.
 */
import type { Event } from "../../../domain/Event.ts"
import { isLeader, type NodeState } from "../../../domain/NodeState.ts"
import { quorumContactMs } from "../../../domain/Replication.ts"
import type { Settings } from "../../../domain/Settings.ts"

/**
 * Delays up to this share of the shortest election timeout count as normal, such as those of the
 * garbage collector. Each further millisecond of delay adds `gracePerDelay` milliseconds of grace.
 */
const normalShare = 1 / 5
const gracePerDelay = 20

/** Without further delays, grace falls from its maximum to 0 in this many milliseconds. */
const fadeMs = 30_000

/**
 * A safety margin: the grace that is kept after a pause covers a pause that is longer by this
 * factor.
 */
const pauseMargin = 1.25

/** Pauses that are at most this far apart count as recurring, like those of a scheduled job. */
const recurringMsMax = 180_000

/** Grace changes in steps of this many milliseconds, so that the core rarely has to be told. */
const stepMs = 20

const none: ReadonlyArray<Event> = []

export class DelayMonitor {
  readonly #settings: Required<Settings>
  /** The time at which the grace will have fallen to 0. */
  #calmAtMs = -Infinity
  /**
   * The grace that is kept because of recent pauses. `atMs` is the time of the latest pause, and
   * the grace stays at `graceMs` or more until `untilMs`.
   */
  #bridge = { graceMs: 0, atMs: -Infinity, untilMs: -Infinity }
  /** The latest contact with the leader or with a majority, and the term in which it was. */
  #contactMs: number | undefined
  #term = 0
  readonly #plannedMs: (nowMs: number) => number

  /**
   * `plannedMs` returns the grace for a pause that the servers expect, as when they convert a
   * machine's state to a new version. Unlike the grace for observed delays, it is not limited by
   * `electionGraceMsMax`.
   */
  constructor(settings: Required<Settings>, plannedMs: (nowMs: number) => number = () => 0) {
    this.#plannedMs = plannedMs
    this.#settings = settings
  }

  /** Returns a `GraceChanged` event for the core if the grace differs from the one in `state`. */
  eventsFor(state: NodeState, nowMs: number): ReadonlyArray<Event> {
    // A leader also counts how overdue its own heartbeat is. The timer's lateness alone would miss
    // a delay that began while the node was handling events.
    if (isLeader(state)) this.late(nowMs - state.deadlineMs, nowMs)
    const graceMs = this.graceMs(nowMs)
    return graceMs === state.graceMs ? none : [{ _tag: "GraceChanged", graceMs }]
  }

  graceMs(nowMs: number): number {
    return Math.max(this.#plannedMs(nowMs), this.#observedMs(nowMs))
  }

  #observedMs(nowMs: number): number {
    const bridgeMs = this.#bridgeMs(nowMs)
    if (nowMs >= this.#calmAtMs && bridgeMs === 0) return 0
    const { electionGraceMsMax } = this.#settings
    const graceMs = Math.max(bridgeMs, electionGraceMsMax * Math.max(0, this.#calmAtMs - nowMs) / fadeMs)
    return Math.min(electionGraceMsMax, Math.round(graceMs / stepMs) * stepMs)
  }

  /**
   * Records that something came `lateMs` late. Ignores a delay that even the largest grace wouldn't
   * have covered, as after the host was suspended, because it says nothing about the load.
   */
  late(lateMs: number, nowMs: number): void {
    const { electionGraceMsMax, electionTimeoutMsMax, electionTimeoutMsMin } = this.#settings
    const wantedMs = gracePerDelay * (lateMs - normalShare * electionTimeoutMsMin)
    if (wantedMs <= 0 || lateMs > electionTimeoutMsMax + electionGraceMsMax) return
    this.#calmAtMs = Math.max(this.#calmAtMs, nowMs + fadeMs * Math.min(1, wantedMs / electionGraceMsMax))
    this.#notePause(lateMs, nowMs)
  }

  #bridgeMs(nowMs: number): number {
    return nowMs < this.#bridge.untilMs ? this.#bridge.graceMs : 0
  }

  /**
   * Records a pause, and keeps enough grace for `fadeMs` to survive another one of that length. If
   * pauses recur, the grace is kept for at least twice the interval between them.
   */
  #notePause(pauseMs: number, nowMs: number): void {
    const { electionGraceMsMax, electionTimeoutMsMax, electionTimeoutMsMin, heartbeatIntervalMs } = this.#settings
    if (pauseMs + heartbeatIntervalMs < electionTimeoutMsMin) return
    // Compute the grace with which even the shortest election timeout outlasts such a pause. The
    // longest timeout gets the whole grace, and shorter ones only a proportional share
    // (`domain/AdaptiveTimeouts.ts`).
    const timeouts = (pauseMargin * pauseMs + heartbeatIntervalMs) / electionTimeoutMsMin
    const neededMs = Math.min(electionGraceMsMax, (timeouts - 1) * electionTimeoutMsMax)
    const keptMs = this.#bridgeMs(nowMs)
    // Ignore a pause that needs less than half of the grace that is being kept. Otherwise short
    // pauses would keep renewing the large grace of one long pause.
    if (neededMs < keptMs / 2) return
    const intervalMs = nowMs - this.#bridge.atMs
    const keepMs = Math.max(fadeMs, intervalMs <= recurringMsMax ? 2 * intervalMs : 0)
    const untilMs = Math.max(this.#bridge.untilMs, nowMs + keepMs)
    this.#bridge = { graceMs: Math.max(neededMs, keptMs), atMs: nowMs, untilMs }
  }

  /**
   * Measures the gaps in contact after a turn. Only a silence that has ended counts as a delay.
   * Otherwise the silence of a dead server would keep raising the grace, and so keep postponing the
   * election.
   */
  observe(state: NodeState, hasTicked: boolean, nowMs: number): void {
    const isLeading = isLeader(state)
    // A leader measures only when its timer has fired, because computing its last contact with a
    // majority costs too much to do in every turn.
    if (isLeading && !hasTicked) return
    const contactMs = isLeading ? quorumContactMs(state, nowMs) : state.leaderContactMs
    if (contactMs === undefined || contactMs === this.#contactMs) return
    const { electionTimeoutMsMax, heartbeatIntervalMs } = this.#settings
    const silenceMs = contactMs - (this.#contactMs ?? -Infinity)
    // If the leader kept its term through a silence longer than this server's timeout, the other
    // servers must have heard it. So the leader was not slow, and the silence doesn't count as a
    // delay.
    const isDelay = state.term === this.#term && silenceMs <= electionTimeoutMsMax + state.graceMs
    if (isDelay) this.late(silenceMs - heartbeatIntervalMs, nowMs)
    this.#contactMs = contactMs
    this.#term = state.term
  }
}
