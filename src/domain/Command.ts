/**
 * The commands that the pure Raft core (the node) returns from a step. The driver, which is the
 * code that does the I/O, executes them in order. `Interpreter.ts` has one handler for each kind.
 */
import type { Configuration } from "./Configuration.ts"
import type { Entry, EntryId, LogIndex, Term } from "./Entry.ts"
import type { RequestId } from "./Event.ts"
import type { Message } from "./Message.ts"
import type { NodeId } from "./NodeId.ts"
import type { Role } from "./Role.ts"
import type { Snapshot } from "./Snapshot.ts"

/**
 * The current term and the vote (Raft paper, Figure 2), which are stored as one atomic record (rule
 * V1).
 *
 * @category models
 * @since 0.1.0
 */
export interface HardState {
  readonly term: Term
  readonly votedFor: NodeId | undefined
}

/**
 * Replaces this server's snapshot by one from a leader (paper Figure 13). The new snapshot is
 * complete and durable.
 *
 * @category models
 * @since 0.1.0
 */
export interface Install {
  readonly snapshot: Snapshot
  /**
   * True if the log holds the snapshot's last entry, so that the whole log stays. Otherwise the log
   * starts again after that entry.
   */
  readonly keepsLog: boolean
}

/**
 * A change to the data on disk: first the vote, then the snapshot, then the entries.
 *
 * **Details**
 *
 * Entries are contiguous and continue the log. If they overlap the log, they replace everything
 * from their first index on. An empty write is a barrier: it is durable once every earlier write
 * is.
 *
 * @category models
 * @since 0.1.0
 */
export interface Write {
  readonly hardState: HardState | undefined
  /**
   * A received snapshot to install. It is part of a write because it replaces the log, and so must
   * stay in order with the other writes. The follower acknowledges the snapshot only once the write
   * is durable.
   */
  readonly install: Install | undefined
  readonly entries: ReadonlyArray<Entry>
}

export interface Send {
  readonly _tag: "Send"
  readonly to: NodeId
  readonly message: Message
}

export type Refusal =
  /**
   * This server does not lead (any more), and `leaderId` is its best guess at who does. The request
   * had no effect.
   */
  | { readonly _tag: "NotLeader"; readonly leaderId: NodeId | undefined }
  /** The leader holds too many uncommitted bytes (rule L10). The request had no effect. */
  | { readonly _tag: "Overloaded" }
  /** No message could carry the command's entry (`EntryLimit.ts`). The request had no effect. */
  | { readonly _tag: "TooLarge"; readonly sizeBytes: number; readonly limitBytes: number }
  /**
   * The configuration change or the transfer is impossible, at least now, and `message` gives the
   * reason. Nothing was changed.
   */
  | { readonly _tag: "Impossible"; readonly reason: Impossible; readonly message: string }
  /** This server stopped leading before it knew the outcome of the request. */
  | { readonly _tag: "OutcomeUnknown" }

/**
 * The reason why a configuration change or a leadership transfer is refused. The caller can retry
 * later after `NotReady` (a new leader must first commit an entry of its own, rule M1), `Pending`
 * (another change or transfer is in progress) and `NotCaughtUp`. Retrying alone does not help after
 * `QuorumLost` (too few of the remaining voters answer) and `Invalid`.
 */
export type Impossible = "NotReady" | "Pending" | "NotCaughtUp" | "QuorumLost" | "Invalid"

/**
 * The point at which a compacted log begins. The log's first entry follows `prev`, and
 * `configuration` was in force at `prev`. A snapshot holds everything up to there.
 *
 * @category models
 * @since 0.1.0
 */
export interface Start {
  readonly prev: EntryId
  readonly configuration: Configuration
}

/**
 * A command that a node gives its driver.
 *
 * @category models
 * @since 0.1.0
 */
export type Command =
  /**
   * Makes `write` durable. Once this and all earlier writes are durable, sends the messages in
   * `then`.
   */
  | { readonly _tag: "Persist"; readonly write: Write; readonly then: ReadonlyArray<Send> }
  | Send
  /**
   * Passes the committed entries `from`..`to` (inclusive) to the state machine, once every earlier
   * write is durable.
   */
  | { readonly _tag: "Apply"; readonly from: LogIndex; readonly to: LogIndex }
  /**
   * Restores the state machine from the installed snapshot, which ends at `last`, once every
   * earlier write is durable.
   */
  | { readonly _tag: "Restore"; readonly last: EntryId }
  /**
   * Takes a snapshot of the state machine. `SnapshotTaken` reports when it is durable.
   *
   * `standsFor` is set when the log of a new or recovered cluster skips ahead to its first index
   * (`Bootstrap.ts`). The snapshot then records `standsFor` as its last entry, and is stored like a
   * snapshot from a leader. The driver reports that it is durable with `SnapshotReceived`, and
   * names this server as the sender.
   */
  | { readonly _tag: "TakeSnapshot"; readonly standsFor?: EntryId }
  /**
   * Sends the latest snapshot to `to`, for as long as the leader wants `to` to have it
   * (`Compaction.isSnapshotWanted`).
   */
  | { readonly _tag: "SendSnapshot"; readonly to: NodeId }
  /** Deletes a received snapshot that is not needed. */
  | { readonly _tag: "DiscardSnapshot"; readonly last: EntryId }
  /** Deletes the log before `start` from the disk, because a durable snapshot replaces it. */
  | { readonly _tag: "Compact"; readonly start: Start }
  /**
   * The proposals became entries, one for each and in order, starting with `first`. The driver
   * answers a proposal when exactly its entry, with this term and index, is applied.
   */
  | { readonly _tag: "Accept"; readonly requestIds: ReadonlyArray<RequestId>; readonly first: EntryId }
  /** The reads are confirmed. Answers each read once the state machine has applied `index`. */
  | { readonly _tag: "ServeRead"; readonly requestIds: ReadonlyArray<RequestId>; readonly index: LogIndex }
  | { readonly _tag: "Refuse"; readonly requestIds: ReadonlyArray<RequestId>; readonly refusal: Refusal }
  /** The requested configuration change or transfer is complete. */
  | { readonly _tag: "Complete"; readonly requestId: RequestId }
  /**
   * The leadership ended after a successor was told to stand for election. The transfer has
   * succeeded if that successor leads next.
   */
  | { readonly _tag: "HandedOver"; readonly requestId: RequestId }
  /**
   * A learner that should be promoted has not caught up for a long time, and lacks `missing`
   * entries. Either it does not run, or the log grows faster than the learner stores it.
   */
  | { readonly _tag: "ReportLearner"; readonly id: NodeId; readonly missing: number }
  /**
   * The member `id` has acknowledged the log up to `matchIndex`, but has since lost some of those
   * entries. The cluster must refuse that member's disk from now on, because commits may have
   * relied on the acknowledgement (rule L11).
   */
  | { readonly _tag: "RefuseDisk"; readonly id: NodeId; readonly matchIndex: LogIndex }
  /**
   * Another configuration is in force. `committed` is the latest configuration that is known to be
   * committed.
   */
  | {
    readonly _tag: "AnnounceConfiguration"
    readonly configuration: Configuration
    readonly index: LogIndex
    readonly committed: Configuration
    /** True if this server was a member of the previous configuration. */
    readonly wasMember: boolean
    /**
     * The servers that have been members without interruption since the previous configuration, as
     * far as the log shows. An id that was removed and added again is not among them.
     */
    readonly stayed: ReadonlyArray<NodeId>
  }
  /** The role, the term or the known leader has changed. */
  | {
    readonly _tag: "AnnounceRole"
    readonly role: Role["_tag"]
    readonly term: Term
    readonly leaderId: NodeId | undefined
  }

export const emptyWrite: Write = { hardState: undefined, install: undefined, entries: [] }

export const isEmptyWrite = (write: Write): boolean =>
  write.hardState === undefined && write.install === undefined && write.entries.length === 0

/**
 * Merges writes into one that leaves the same data on disk as `writes` in their order. Entries
 * replace everything from their first index on, so the later of two overlapping writes wins. Only
 * the first of `writes` may install a snapshot.
 */
export const mergeWrites = (writes: ReadonlyArray<Write>): Write => {
  if (writes.length === 1) return writes[0] as Write
  const withEntries = writes.filter((write) => write.entries.length > 0)
  const hardState = writes.findLast((write) => write.hardState !== undefined)?.hardState
  const install = writes[0]?.install
  const [only] = withEntries
  if (only === undefined || withEntries.length === 1) return { hardState, install, entries: only?.entries ?? [] }
  const entries: Array<Entry> = []
  for (const write of withEntries) {
    const start = write.entries[0]?.index ?? 0
    while (entries.length > 0 && (entries[entries.length - 1]?.index ?? 0) >= start) entries.pop()
    for (const entry of write.entries) entries.push(entry)
  }
  return { hardState, install, entries }
}
