/**
 * The counters of a running node, which `RaftNode.measures` returns. `metrics/Metrics.ts` formats
 * them for Prometheus.
 *
 * The code that does the work increments plain numbers in plain objects. The counters never
 * influence what a node does.
 */
import type { Term } from "../../domain/Entry.ts"
import type { NodeId } from "../../domain/NodeId.ts"
import * as Histogram from "./Histogram.ts"

/**
 * The reason why a request was refused. It was not applied. `StoreFull` stands for a `DiskFull`
 * with `isStoreFull`, and `QuotaFull` for a command that found no room in a quota. `Forbidden`
 * counts requests that the caller's token has no right to make.
 */
export type Refused =
  | "NotLeader"
  | "Overloaded"
  | "DiskFull"
  | "StoreFull"
  | "QuotaFull"
  | "TooLarge"
  | "Stopped"
  | "ChangeRefused"
  | "Forbidden"

/** Duration of writes to the log, from the call until they were durable, and their size. */
export interface Writes {
  readonly seconds: Histogram.Histogram
  readonly bytes: Histogram.Histogram
}

/** The traffic with one peer since this server started. */
export interface Traffic {
  readonly peer: NodeId
  /** True while this server is connected to the peer. */
  isConnected: boolean
  /** The number of connections that were established. */
  connections: number
  sentMessages: number
  sentBytes: number
  receivedMessages: number
  receivedBytes: number
}

/** The counters of a node's loops. */
export class Counts {
  /** The time from the call of a command to its result, in seconds. */
  readonly proposalSeconds = Histogram.make(Histogram.secondsBounds)
  readonly refused: Record<Refused, number> = {
    NotLeader: 0,
    Overloaded: 0,
    DiskFull: 0,
    StoreFull: 0,
    QuotaFull: 0,
    TooLarge: 0,
    Stopped: 0,
    ChangeRefused: 0,
    Forbidden: 0
  }
  /** Commands and changes whose callers were told that the outcome is unknown. */
  unknown = 0
  unconfirmedReads = 0
  /** Sessions that were refused because opening them would have evicted an active one. */
  sessionsRefused = 0
  /** The number of changes of the known leader, including the same server in a later term. */
  leaderChanges = 0
  /** Like `leaderChanges`, but without transfers and the first leader since this server started. */
  unplannedLeaderChanges = 0
  #leader = ""
  #ledTerm: Term | undefined
  #transferTerm: Term | undefined
  /** The number of elections in which this server was a candidate. */
  elections = 0
  readonly snapshotSeconds = Histogram.make(Histogram.longSecondsBounds)
  snapshotsFailed = 0
  snapshotsSent = 0
  snapshotsReceived = 0

  /** The counters that are part of the node's status. */
  get reported() {
    const { count: commands, sum: seconds } = Histogram.total(this.proposalSeconds)
    return { sessionsRefused: this.sessionsRefused, answered: { commands, seconds } }
  }

  led(term: Term, leader: NodeId): void {
    const seen = `${term} ${leader}`
    if (seen === this.#leader) return
    this.leaderChanges++
    if (this.#ledTerm !== undefined && term !== this.#transferTerm) this.unplannedLeaderChanges++
    this.#leader = seen
    this.#ledTerm = term
  }

  /** Records that the candidate of `term` stands because its leader has asked it to. */
  transferred(term: Term): void {
    this.#transferTerm = Math.max(term, this.#transferTerm ?? term)
  }

  /** Returns the status field `transfer` for a server in `term`. */
  transferIn(term: Term): { readonly transfer?: "Pending" | "Done" } {
    return term === this.#transferTerm ? { transfer: term === this.#ledTerm ? "Done" : "Pending" } : {}
  }

  refuse<E extends { readonly _tag: Refused; readonly isStoreFull?: boolean; readonly quota?: string }>(
    error: E,
    count = 1
  ): E {
    const reason = error.quota !== undefined ? "QuotaFull" : error.isStoreFull === true ? "StoreFull" : error._tag
    this.refused[reason] += count
    return error
  }
}

/**
 * The counters and histograms of a node, from which its metrics are made.
 *
 * @category models
 * @since 0.5.0
 */
export interface Measures {
  /** The node's own counters. Callers must not change them. */
  readonly counts: Counts
  /** Requests without an answer yet, and the bytes of their commands and queries. */
  readonly waiting: { readonly requests: number; readonly bytes: number }
  readonly sessions: number
  /** The time spent on hashing the state for comparisons. */
  readonly hashingSeconds?: number
  /** The number of open subscriptions, and of messages delivered since the node started. */
  readonly subscriptions: { readonly open: number; readonly messages: number }
  /**
   * Milliseconds since a follower heard from the leader, or a leader from a majority; `undefined`
   * if it hasn't since it started.
   */
  readonly leaderContactAgeMs: number | undefined
  /** `undefined` if the storage doesn't count writes. */
  readonly writes: Writes | undefined
  /** Empty if the transport doesn't count messages. */
  readonly traffic: ReadonlyArray<Traffic>
}
