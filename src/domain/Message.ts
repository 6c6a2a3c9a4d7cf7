/**
 * The messages between servers (paper Figure 2, thesis §3.10, §6.4, §9.6). `term` is the sender's
 * term unless stated otherwise.
 */
import type { Entry, EntryId, LogIndex, Term } from "./Entry.ts"
import type { NodeId } from "./NodeId.ts"

export interface RequestVote {
  readonly _tag: "RequestVote"
  readonly term: Term
  /** The candidate's last entry (paper: lastLogIndex, lastLogTerm). */
  readonly last: EntryId
  /**
   * True if the leader itself has asked the candidate to stand. Voters then ignore leader
   * stickiness, and may vote although they still hear that leader (thesis §3.10, §4.2.3; rule M7).
   */
  readonly isTransfer: boolean
}

export interface RequestVoteResponse {
  readonly _tag: "RequestVoteResponse"
  readonly term: Term
  readonly voteGranted: boolean
}

export interface RequestPreVote {
  readonly _tag: "RequestPreVote"
  /** The term in which the sender *would* stand for election, usually its own term plus one. */
  readonly term: Term
  readonly last: EntryId
}

export interface RequestPreVoteResponse {
  readonly _tag: "RequestPreVoteResponse"
  /** For a grant, the proposed term; for a denial, the voter's own term (rule V6). */
  readonly term: Term
  readonly voteGranted: boolean
}

/** A member that has been silent for `ms` milliseconds (`Silences.ts`). */
export interface Silence {
  readonly id: NodeId
  readonly ms: number
}

/**
 * Replicates entries. Without entries it is a heartbeat, and a round of heartbeats confirms reads
 * (thesis §6.4).
 */
export interface AppendEntries {
  readonly _tag: "AppendEntries"
  readonly term: Term
  /** The entry before `entries` (paper: prevLogIndex, prevLogTerm). */
  readonly prev: EntryId
  readonly entries: ReadonlyArray<Entry>
  readonly leaderCommit: LogIndex
  /**
   * The number of the leader's latest round of heartbeats. The answer echoes it, so that the leader
   * knows which reads the answer confirms (rule R2).
   */
  readonly round: number
  /**
   * In a heartbeat of a leader with `keepVoters`: the silent members, if there are any. If a
   * transport drops this field, another leader starts its wait for these members anew.
   */
  readonly silences?: ReadonlyArray<Silence>
}

/**
 * Tells the leader where a follower's log differs: the term that the follower holds at `prev`, and
 * the first index of that term (paper §5.3).
 */
export interface Conflict {
  /** `undefined` if the log ends before `prev`. Then `index` is one past the log's end. */
  readonly term: Term | undefined
  readonly index: LogIndex
}

export type AppendEntriesResult =
  /** The follower durably holds the leader's entries up to `matchIndex`. */
  | { readonly _tag: "Matched"; readonly matchIndex: LogIndex }
  /** The follower does not hold `prev`, and has changed nothing. */
  | { readonly _tag: "Rejected"; readonly prevIndex: LogIndex; readonly conflict: Conflict }
  /**
   * The follower's log is complete, but its state machine has lost its state up to `prevIndex`.
   * Only a snapshot that ends at `prevIndex` or later restores the state. The follower can't answer
   * `Rejected` instead, because that would deny entries which it has acknowledged.
   */
  | { readonly _tag: "NeedsSnapshot"; readonly prevIndex: LogIndex }
  /**
   * The request had an outdated term. This answer only tells the old leader the new term, and
   * confirms nothing.
   */
  | { readonly _tag: "Stale" }

export interface AppendEntriesResponse {
  readonly _tag: "AppendEntriesResponse"
  readonly term: Term
  readonly round: number
  readonly result: AppendEntriesResult
}

/**
 * Asks the leader for a read index, which the sender must apply before it answers its own clients'
 * reads (thesis §6.4).
 */
export interface RequestReadIndex {
  readonly _tag: "RequestReadIndex"
  readonly term: Term
  /**
   * The request's number, which increases with every request of a server. A server picks a random
   * first number at startup, so that answers to requests from before a restart are not mistaken for
   * current ones.
   */
  readonly ask: number
}

export interface RequestReadIndexResponse {
  readonly _tag: "RequestReadIndexResponse"
  readonly term: Term
  readonly ask: number
  /** `undefined` if the sender does not lead. */
  readonly readIndex: LogIndex | undefined
}

/**
 * The leader of `term` hands over and tells the receiver to start an election at once (thesis
 * §3.10).
 */
export interface TimeoutNow {
  readonly _tag: "TimeoutNow"
  readonly term: Term
}

/**
 * A message between servers (paper Figure 2, thesis §3.10, §6.4, §9.6). Snapshots travel
 * separately.
 *
 * @category models
 * @since 0.1.0
 */
export type Message =
  | RequestVote
  | RequestVoteResponse
  | RequestPreVote
  | RequestPreVoteResponse
  | AppendEntries
  | AppendEntriesResponse
  | RequestReadIndex
  | RequestReadIndexResponse
  | TimeoutNow
