/** The roles of a server (paper §5.1, Figure 4), each with the state that only it needs. */
import type { LogIndex } from "./Entry.ts"
import type { RequestId, Troubles } from "./Event.ts"
import type { NodeId } from "./NodeId.ts"
import type { Progress } from "./Progress.ts"

export type Votes = ReadonlyMap<NodeId, boolean>

export interface Follower {
  readonly _tag: "Follower"
  readonly leaderId: NodeId | undefined
}

/**
 * A server that asks the voters whether it could win an election, before it raises its term (thesis
 * §9.6).
 */
export interface PreCandidate {
  readonly _tag: "PreCandidate"
  readonly votes: Votes
}

export interface Candidate {
  readonly _tag: "Candidate"
  readonly votes: Votes
  /** True if the leader has asked this server to stand for election (thesis §3.10). */
  readonly isTransfer: boolean
}

/**
 * The current catch-up round of a learner. Each round replicates what the leader's log held when
 * the round began (thesis §4.2.1). A round also waits for the answer to a heartbeat sent after its
 * start, so it measures a round trip even if there is nothing to replicate.
 */
export interface CatchUp {
  /**
   * The round ends when the learner has this entry and has acknowledged the heartbeat round
   * `round`.
   */
  readonly target: LogIndex
  readonly round: number
  readonly beganMs: number
  /**
   * True if the previous round took less than an election timeout; `undefined` during the first
   * round.
   */
  readonly hasKeptUp: boolean | undefined
  /** When the learner was last reported as lagging, or else when it was first seen. */
  readonly reportedMs: number
}

/** A leadership transfer in progress (thesis §3.10). */
export interface Transfer {
  readonly to: NodeId
  readonly requestId: RequestId
  readonly deadlineMs: number
  /** True once `to` had the complete log and was told to stand for election. */
  readonly isSent: boolean
}

/** Measures how long entries wait for one server's disk (`DiskWaits.ts`). */
export interface DiskWait {
  /** The entry that is being timed. */
  readonly index: LogIndex
  /**
   * When the timing of that entry began. It is `undefined` while the server has stored all entries,
   * so that none is being timed.
   */
  readonly sinceMs: number | undefined
  /** How long the previous timed entry waited until the server had stored it. */
  readonly tookMs: number
  /** True if more entries were already waiting when the server stored the previous timed entry. */
  readonly hasBacklog: boolean
}

/**
 * A period in which a majority of the other servers has stored most entries much sooner than the
 * leader.
 */
export interface SlowSpell {
  readonly beganMs: number
  readonly writes: number
  readonly slowWrites: number
  /** True if the leader has worked on a snapshot in this time. */
  readonly hasSnapshot: boolean
  /**
   * True if the period has lasted too long to be a passing delay, and the leader's latest write was
   * slow too.
   */
  readonly hasLasted: boolean
}

/** Another server's request for a read index (`RequestReadIndex`). */
export interface Ask {
  readonly from: NodeId
  readonly ask: number
}

/** Reads that wait for a round of heartbeats, and the index that they must see (thesis §6.4). */
export interface PendingRead {
  readonly requestIds: ReadonlyArray<RequestId>
  readonly asks: ReadonlyArray<Ask>
  readonly round: number
  readonly readIndex: LogIndex
}

/** Tracks which followers get the rounds of heartbeats that confirm reads (`ReadTargets.ts`). */
export type ReadTargets =
  | { readonly _tag: "AskedAll"; readonly sentMs: number }
  | { readonly _tag: "Chosen"; readonly followers: ReadonlyArray<NodeId> }
  | { readonly _tag: "AskedSome"; readonly followers: ReadonlyArray<NodeId>; readonly lateMs: number }

/**
 * The leader's state: the "volatile state on leaders" of the paper's Figure 2, and the state for
 * reads, back-pressure, membership changes and leadership transfers.
 */
export interface Leader {
  readonly _tag: "Leader"
  /**
   * One value for every member, this server included: a leader counts its own log only as far as it
   * is durable, like a peer's (rule L6). Removed servers stay here until they have heard of their
   * removal.
   */
  readonly progress: ReadonlyMap<NodeId, Progress>
  /**
   * The index of the no-op that this leader appended when it was elected. Until the no-op is
   * committed, the leader doesn't know which earlier entries are committed, even if a majority
   * stores them (rules L1, R1).
   */
  readonly termStartIndex: LogIndex
  /**
   * The number of the latest round of heartbeats that this leader has sent. A majority's answers to
   * a round confirm reads (`ReadIndex.ts`).
   */
  readonly round: number
  /** Reads whose round has been sent but not confirmed yet, in ascending order of `round`. */
  readonly pendingReads: ReadonlyArray<PendingRead>
  /** Reads that arrived after the latest round was sent. They wait for the next round (rule R2). */
  readonly waitingReads: ReadonlyArray<RequestId>
  readonly waitingAsks: ReadonlyArray<Ask>
  /** The followers to which the rounds for reads go. Absent if the next round goes to all. */
  readonly readTargets?: ReadTargets | undefined
  /**
   * Send times of the rounds that no majority has acknowledged yet, ascending. Kept only if leases
   * are enabled.
   */
  readonly sentRounds: ReadonlyArray<{ readonly round: number; readonly sentMs: number }>
  /**
   * Until this time no other server can have become leader, if clocks drift by at most
   * `clockDriftPercentMax` (rule R3).
   */
  readonly readLeaseUntilMs: number
  /**
   * Memory size of this leadership's own uncommitted entries. Entries of earlier leaders don't
   * count against `uncommittedBytesMax` (rule L10).
   */
  readonly uncommittedBytes: number
  /**
   * When to send the followers the latest commit index. `Infinity` if they have all been sent a
   * message since the latest commit, because every AppendEntries carries that index.
   */
  readonly announceMs: number
  /** Local requests that wait for the configuration change in progress. */
  readonly reconfiguring: ReadonlyArray<RequestId>
  /** The catch-up rounds of the learners. */
  readonly catchUps: ReadonlyMap<NodeId, CatchUp>
  /**
   * The latest request of each empty server that waits to be added, and the index of the no-op that
   * the leader appended for it (`Joining.ts`).
   */
  readonly joinAsks?: ReadonlyMap<NodeId, { readonly ask: number; readonly index: LogIndex }> | undefined
  /** The progress and the log's end when the silences were last measured (`Silences.ts`). */
  readonly measured?: { readonly progress: ReadonlyMap<NodeId, Progress>; readonly lastIndex: LogIndex } | undefined
  readonly troubles?: Troubles | undefined
  readonly diskWaits?: ReadonlyMap<NodeId, DiskWait> | undefined
  readonly slowSpell?: SlowSpell | undefined
  readonly transfer: Transfer | undefined
  /**
   * True once this leader has told a successor to stand for election. The successor may do so at
   * any later time, so no lease is valid for the rest of this leadership (rule M7).
   */
  readonly hasHandedOver: boolean
}

export type Role = Follower | PreCandidate | Candidate | Leader
