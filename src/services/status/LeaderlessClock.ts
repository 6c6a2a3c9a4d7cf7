/** Measures how long a server has known no leader. Such a period is called a *gap*. */
import type { NodeId } from "../../domain/NodeId.ts"
import type { NodeState } from "../../domain/NodeState.ts"
import * as Quorum from "../../domain/Quorum.ts"

export interface Gap {
  readonly forMs: number
  /**
   * True if the server has known a leader since it started. The gap may then be an ordinary
   * election, which is short.
   */
  readonly wasLed: boolean
  /**
   * The milliseconds by which the elections of this gap may take longer because of *grace*, the
   * time that servers add to their timeouts after they have seen delays. Absent if there is none.
   */
  readonly graceMs?: number
}

/**
 * A gap may last this many times the grace longer before it counts as too long. The grace can delay
 * each election once, so 3 allows for two failed elections and a successful one.
 */
const gracesMax = 3

/**
 * Returns true if a gap has lasted for `timeouts` times the longest election timeout, plus the
 * gap's `graceMs`.
 */
export const hasLasted = (gap: Gap | undefined, timeouts: number, electionTimeoutMsMax: number): boolean =>
  gap !== undefined && gap.forMs >= timeouts * electionTimeoutMsMax + (gap.graceMs ?? 0)

/** Returns true if a majority has answered this server's pre-vote, whatever the answers were. */
const isAnswered = ({ configuration, role }: NodeState, wasAsking: boolean): boolean =>
  role._tag === "PreCandidate"
    ? Quorum.reachedByQuorum(configuration.latest, (id) => role.votes.has(id) ? 1 : 0) === 1
    : wasAsking

export class LeaderlessClock {
  readonly #now: () => number
  #sinceMs: number | undefined
  #wasLed = false
  #graceMs = 0
  #wasAsking = false

  /** `now` returns monotonic milliseconds. */
  constructor(now: () => number) {
    this.#now = now
    this.#sinceMs = now()
  }

  /** Records the known leader; `undefined` means no leader. */
  led(leader: NodeId | undefined): void {
    this.#sinceMs = leader === undefined ? this.#sinceMs ?? this.#now() : undefined
    this.#wasLed ||= leader !== undefined
  }

  /**
   * Updates the time by which grace may prolong the current gap. Call it whenever the node has
   * processed a batch of events. A server without grace may still have to wait for the grace of
   * others. So once a majority has answered its pre-vote, this method assumes the largest grace
   * that the settings allow.
   */
  observe(state: NodeState): void {
    const othersMs = isAnswered(state, this.#wasAsking) ? state.settings.electionGraceMsMax : 0
    this.#wasAsking = state.role._tag === "PreCandidate"
    this.#graceMs = this.#sinceMs === undefined ? 0 : Math.max(this.#graceMs, gracesMax * state.graceMs, othersMs)
  }

  /** Returns `undefined` while a leader is known. */
  gap(): Gap | undefined {
    if (this.#sinceMs === undefined) return undefined
    const gap = { forMs: this.#now() - this.#sinceMs, wasLed: this.#wasLed }
    return this.#graceMs === 0 ? gap : { ...gap, graceMs: this.#graceMs }
  }
}
