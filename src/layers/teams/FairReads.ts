/**
 * Schedules reads that are ready to be answered, fairly between teams. A team is all clients that
 * use the same token with rights to only parts of the data (`Teams.ts`). In each *round*, every
 * team gets one *slice* of a few milliseconds for its reads. The node's apply loop runs the rounds,
 * and applies commands between them. So one team delays the others by only one slice, however many
 * reads it has. After slow commands, rounds continue for as long as the commands took, because
 * reads would otherwise starve.
 */
import type { ReadTurns, ReadyRead } from "../../services/node/Fairness.ts"
import { LinkedSet } from "../../support/LinkedMap.ts"
import type { Team } from "./Teams.ts"

/** A slice ends after this time, in milliseconds, unless the apply loop ends it earlier. */
const sliceMs = 5

export class FairReads implements ReadTurns {
  readonly #queues = new Map<Team, LinkedSet<ReadyRead>>()
  readonly #now: () => number
  #dueUntilMs = -Infinity

  constructor(now: () => number) {
    this.#now = now
  }

  get isEmpty(): boolean {
    return this.#queues.size === 0
  }

  /** True if another round must follow before commands are applied. */
  get isDue(): boolean {
    return !this.isEmpty && this.#now() < this.#dueUntilMs
  }

  /**
   * Records that the apply loop has done other work since `sinceMs`. Rounds of reads now continue
   * for the same length of time.
   */
  waitedSince(sinceMs: number): void {
    const nowMs = this.#now()
    this.#dueUntilMs = nowMs + (nowMs - sinceMs)
  }

  add(read: ReadyRead): void {
    const queue = this.#queues.get(read.origin?.name) ?? new LinkedSet<ReadyRead>()
    this.#queues.set(read.origin?.name, queue.add(read))
  }

  /**
   * Returns one slice for each team: an iterable that yields the team's reads until its time is up.
   * Each read is removed from its queue when it is yielded.
   */
  round(): ReadonlyArray<Iterable<ReadyRead>> {
    return Array.from(this.#queues, ([team, queue]) => this.#slice(team, queue))
  }

  *#slice(team: Team, queue: LinkedSet<ReadyRead>): Iterable<ReadyRead> {
    const endMs = this.#now() + sliceMs
    for (let { first } = queue; first !== undefined; { first } = queue) {
      queue.delete(first)
      if (queue.size === 0) this.#queues.delete(team)
      yield first
      if (this.#now() >= endMs) return
    }
  }
}
