/**
 * Decides when a leader begins a *round*, a comparison of all servers' states (`Comparisons.ts`),
 * and when a follower asks its leader for one.
 */
import type { LogIndex } from "../../../domain/Entry.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import { knownLeader, type NodeState } from "../../../domain/NodeState.ts"
import * as Timer from "../../time/Timer.ts"

/**
 * The milliseconds of pause after each millisecond of hashing, so that hashing takes 0.5 % of one
 * core.
 */
const restPerMs = 200

/**
 * Shorter pauses for a *trial*: the minutes after a server has restarted, perhaps with a new
 * program (`Trial.ts`). A command handler that was changed by mistake is most likely to cause a
 * difference in that time. Hashing then takes 2 % of one core.
 */
const duringTrial = { restPerMs: 50, intervalMs: 250 } as const

/**
 * A follower asks for a comparison of the same state at most this many times, because its leader
 * may have comparisons turned off and never answer.
 */
const asksMax = 5

/**
 * Says whether this server's state needs a comparison. If it is "Compared" already, a round begins
 * only at a follower's request.
 */
export type Need = "NothingToCompare" | "Compared" | "Uncompared"

interface Parts {
  readonly now: () => number
  readonly state: () => NodeState
  readonly need: () => Need
  readonly isBusy: () => boolean
  readonly ask: (leaderId: NodeId) => void
}

export class ComparisonSchedule {
  readonly #parts: Parts
  /**
   * The latest applied index and leader that this server has seen. `asks` counts its requests for a
   * comparison since either changed.
   */
  readonly #seen: { index: LogIndex; leaderId?: NodeId | undefined; asks: number } = { index: -1, asks: 0 }
  #isArmed = false
  #isWanted = false
  #hasTrial = false
  #restUntilMs = -Infinity
  readonly timer: Timer.Timer

  constructor(parts: Parts) {
    this.#parts = parts
    this.timer = Timer.make(parts.now, () => this.#onDue())
  }

  observe(state: NodeState): void {
    const seen = this.#seen
    const leaderId = knownLeader(state)
    if (state.lastApplied === seen.index && leaderId === seen.leaderId) return
    seen.index = state.lastApplied
    seen.leaderId = leaderId
    seen.asks = 0
    if (!this.#isArmed) this.#arm(this.#intervalMs)
  }

  /** Records a follower's request for a comparison. An urgent request ends the current pause. */
  onWanted(isUrgent: boolean): void {
    this.#isWanted = true
    this.#seen.asks = 0
    if (isUrgent) this.#restUntilMs = -Infinity
    if (isUrgent || !this.#isArmed) this.#arm(1)
  }

  onHashed(costMs: number): void {
    this.#restUntilMs = Math.max(this.#restUntilMs, this.#parts.now()) + this.#restPerMs * costMs
  }

  /**
   * Schedules the pause after a round. The pause is proportional to the longest time that any
   * server took to hash its state.
   */
  onEnded(costsMs: ReadonlyArray<number>, hasTrial: boolean): void {
    const begins = hasTrial && !this.#hasTrial
    this.#hasTrial = hasTrial
    const restUntilMs = this.#parts.now() + this.#restPerMs * Math.max(...costsMs)
    this.#restUntilMs = begins ? restUntilMs : Math.max(this.#restUntilMs, restUntilMs)
    if (begins) this.#arm(this.#intervalMs)
  }

  get #restPerMs(): number {
    return this.#hasTrial ? duringTrial.restPerMs : restPerMs
  }

  get #intervalMs(): number {
    return Math.min(this.#parts.state().settings.compareIntervalMs, this.#hasTrial ? duringTrial.intervalMs : Infinity)
  }

  #arm(delayMs: number): void {
    this.#isArmed = true
    this.timer.arm(Math.max(this.#parts.now() + delayMs, this.#restUntilMs))
  }

  #onDue(): void {
    const state = this.#parts.state()
    const leaderId = knownLeader(state)
    const need = this.#parts.need()
    this.#isArmed = false
    if (leaderId === undefined || need === "NothingToCompare" || (need === "Compared" && !this.#isWanted)) return
    if (this.#parts.now() < this.#restUntilMs) return this.#arm(1)
    const isBusy = this.#parts.isBusy()
    if (!isBusy && this.#seen.asks++ >= asksMax) return
    this.#arm(this.#intervalMs)
    if (isBusy) return
    this.#isWanted = false
    this.#parts.ask(leaderId)
  }
}
