/**
 * The stable storage of a server (paper Figure 2: "updated on stable storage before responding to
 * RPCs").
 *
 * `StorageFile` stores the data in a directory, `StorageMemory` on a simulated disk. To write
 * another implementation, run `StorageContract` of `titan-raft/testing` against it.
 *
 * @since 0.1.0
 */
import * as Context from "effect/Context"
import type * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import type * as Scope from "effect/Scope"
import type * as Stream from "effect/Stream"
import type { HardState, Start, Write } from "../domain/Command.ts"
import type { Configuration } from "../domain/Configuration.ts"
import type { Entry, EntryId, LogIndex } from "../domain/Entry.ts"
import type { NodeId } from "../domain/NodeId.ts"
import type { Snapshot } from "../domain/Snapshot.ts"
import * as ErrorIdentity from "./errors/ErrorIdentity.ts"
import type { Writes } from "./observation/Measures.ts"
import type { PageStorage } from "./snapshot-content/SharedPages.ts"

export type { HardState, Install, Start, Write } from "../domain/Command.ts"
export type { Entry, EntryId, LogIndex, Payload, Term } from "../domain/Entry.ts"
export type { Snapshot } from "../domain/Snapshot.ts"

/**
 * The storage can't guarantee durability, or can't be opened.
 *
 * **Details**
 *
 * The node stops on this error. After a failed sync the contents of the disk are unknown, so
 * nothing is retried. `message` says what happened, where, and what to do.
 *
 * - `Locked`: the storage is already open, in this process or in another one.
 * - `Foreign`: it belongs to another server or cluster.
 * - `Corrupt`: its data is damaged.
 * - `Unsupported`: it was written by another version of this package, or by a program whose state
 *   machine had other schemas.
 * - `DiskFull`: there is no room. If that only prevents a snapshot, the node continues.
 * - `Failed`: any other error while reading or writing.
 *
 * **Example** (Logging the reason why a node stopped)
 *
 * ```ts
 * import { Effect } from "effect"
 * import { RaftNode } from "titan-raft"
 *
 * const program = Effect.flatMap(RaftNode.RaftNode, (node) => node.halted).pipe(
 *   Effect.tapError(({ message, reason }) => Effect.logFatal(`${reason}: ${message}`))
 * )
 * ```
 *
 * @category errors
 * @since 0.1.0
 */
export class StorageError extends Schema.TaggedError<StorageError>()("StorageError", {
  reason: Schema.Literals(["Locked", "Foreign", "Corrupt", "Unsupported", "DiskFull", "Failed"]),
  path: Schema.String,
  message: Schema.String,
  /**
   * The part of `message` that says what is wrong, without the part that says what to do. It is
   * present if the log is unreadable, or if this program is incompatible with the log.
   */
  problem: Schema.optionalKey(Schema.String)
}) {}

ErrorIdentity.share({ StorageError })

/**
 * A permanent, random id of a storage, with 32 hexadecimal digits. If a server appears with another
 * disk id, its first storage was lost.
 *
 * @category models
 * @since 0.1.0
 */
export type DiskId = string

/**
 * The owner and the id of a storage, which are fixed when it is created.
 *
 * @category models
 * @since 0.1.0
 */
export interface Identity {
  readonly clusterId: string
  readonly nodeId: NodeId
  readonly diskId: DiskId
}

/**
 * The disk ids that a server has recorded for the members of its cluster, to detect a member that
 * has lost its data. They are stored beside its log (`decisions/lost-disks.md`).
 *
 * @category models
 * @since 0.1.0
 */
export interface KnownDisks {
  /**
   * True once this server may take part in the cluster with its present disk. It has then asked the
   * other servers, and none of them had recorded another disk for its server id.
   */
  readonly isAdmitted: boolean
  /** The first disk that was seen for each other member. */
  readonly disks: ReadonlyMap<NodeId, DiskId>
  /**
   * A server id can be removed from the cluster, and later be added again for a new member. For
   * each id that was added, possibly including this server's own, this holds the log index since
   * which the id belongs to its present member. A disk that was used under the id before that index
   * belongs to a former member, and is no longer accepted. If a storage drops this field, its
   * server learns the indexes again from the other servers.
   *
   * @since 0.7.0
   */
  readonly since?: ReadonlyMap<NodeId, LogIndex>
}

/**
 * The known disks of a new storage: none.
 *
 * @category constants
 * @since 0.1.0
 */
export const noKnownDisks: KnownDisks = { isAdmitted: false, disks: new Map() }

/**
 * The contents of a storage when it is opened again, after a stop or a crash.
 *
 * @category models
 * @since 0.1.0
 */
export interface Recovered {
  readonly hardState: HardState
  /**
   * The latest intact snapshot, or `Snapshot.none`. Its last entry is `prev` or one of `entries`;
   * otherwise `damage` gives the reason.
   */
  readonly snapshot: Snapshot
  /** The entry before the first one in `entries`, or index 0 if no entries were dropped. */
  readonly prev: EntryId
  /** The configuration in force at `prev`. */
  readonly configuration: Configuration
  /** Contiguous entries. */
  readonly entries: ReadonlyArray<Entry>
  /**
   * Set if the snapshot is damaged or lost, so that the state at `prev` is missing. The text says
   * what is wrong. Only a snapshot from a leader restores the state.
   */
  readonly damage: string | undefined
  /**
   * The index to which the log must jump after `titan recover`. That command makes a new cluster,
   * whose log must continue at an index that the old cluster never used. Before the server takes
   * requests, it writes a snapshot at this index, and continues its log from there. The storage
   * must keep and return this value for as long as its log begins before this index.
   */
  readonly movesTo?: LogIndex
}

/**
 * A snapshot that is open for reading.
 *
 * @category models
 * @since 0.1.0
 */
export interface SnapshotReader {
  readonly snapshot: Snapshot
  /**
   * The content that `saveSnapshot` received. Each byte is verified before it is returned, and the
   * stream fails with "Corrupt" if the snapshot is damaged. The stream then fails before its first
   * byte, except on a server with SQL databases, where it can fail later.
   */
  readonly content: Stream.Stream<Uint8Array, StorageError>
  /**
   * Reads the encoded snapshot, as it is sent to other servers: `length` bytes from `offset` on, or
   * fewer at its end. The returned bytes are never changed later.
   */
  readonly read: (offset: number, length: number) => Effect.Effect<Uint8Array, StorageError>
}

/**
 * A snapshot that is being received in pieces, in order. If its scope closes before `finish` has
 * returned, the snapshot is discarded.
 *
 * @category models
 * @since 0.1.0
 */
export interface SnapshotWriter {
  readonly write: (bytes: Uint8Array) => Effect.Effect<void, StorageError>
  /**
   * Completes the snapshot. Verifies its checksum, its cluster and its last entry, and makes it
   * durable beside the current snapshot, so that a write with `install` can use it. If the snapshot
   * is not valid, this discards it and returns the reason; otherwise it returns `undefined`.
   */
  readonly finish: Effect.Effect<string | undefined, StorageError>
}

/**
 * The free space of a storage's disk, and the space of its log.
 *
 * @category models
 * @since 0.3.0
 */
export interface Space {
  readonly freeBytes: number
  /** The total size of the log's files, except the one that is being written. */
  readonly oldLogBytes: number
  /** The log grows and shrinks in steps of this size. */
  readonly segmentBytes: number
  /** True if the file for the log's next segment is already allocated. */
  readonly hasNextSegment: boolean
}

/**
 * Stores the term, the vote, the log and the snapshots of a node.
 *
 * **Details**
 *
 * Once `persist` has returned, its data survives `kill -9` and power loss. A storage that can no
 * longer guarantee this fails with `StorageError`, and the node stops.
 *
 * **Example** (Tracing the duration of writes)
 *
 * ```ts
 * import { Effect, Layer } from "effect"
 * import { Storage, StorageFile } from "titan-raft"
 *
 * const Traced = Layer.effect(
 *   Storage.Storage,
 *   Effect.map(Storage.Storage, (storage) =>
 *     Storage.Storage.of({ ...storage, persist: (write) => Effect.withSpan(storage.persist(write), "persist") }))
 * ).pipe(Layer.provide(StorageFile.layer({ directory: "/var/lib/orders", clusterId: "orders", nodeId: "n1" })))
 * ```
 *
 * @category services
 * @since 0.1.0
 */
export class Storage extends Context.Service<Storage, {
  readonly identity: Identity
  /** The value that `rememberDisks` had stored when this storage was opened, or `noKnownDisks`. */
  readonly knownDisks: KnownDisks
  /**
   * Replaces the stored known disks and returns once `known` is durable. If this fails, the old
   * value stays and the storage remains usable. Calls don't overlap each other, but may overlap all
   * other calls, and may come before `recover`.
   */
  readonly rememberDisks: (known: KnownDisks) => Effect.Effect<void, StorageError>
  /**
   * The node's notes on the schemas of its state machine. They let the node detect that a new
   * version of the program can't read the log. Without this optional property a storage works, but
   * the node misses most of these changes.
   */
  readonly machineNotes?: {
    /** Reads the latest notes. Returns `undefined` if nothing was noted. */
    readonly read: Effect.Effect<Uint8Array | undefined, StorageError>
    /**
     * Replaces the notes, and returns once they are durable. Calls come after `recover`, don't
     * overlap each other, and may overlap all other calls.
     */
    readonly write: (notes: Uint8Array) => Effect.Effect<void, StorageError>
  }
  /**
   * Stores whether this server's state was found to differ from the majority's. The rules of
   * `machineNotes` apply. Without this optional property, a diverged server that restarts serves
   * requests until the servers next compare their states.
   */
  readonly verdictNotes?: {
    readonly read: Effect.Effect<Uint8Array | undefined, StorageError>
    readonly write: (notes: Uint8Array) => Effect.Effect<void, StorageError>
  }
  /**
   * Stores which conversions of a state this server is trying. The rules of `machineNotes` apply.
   * Without this optional property, a conversion that exhausts the heap ends the same server again
   * after each restart.
   *
   * @since 0.8.0
   */
  readonly trialNotes?: {
    readonly read: Effect.Effect<Uint8Array | undefined, StorageError>
    readonly write: (notes: Uint8Array) => Effect.Effect<void, StorageError>
  }
  /**
   * Stores checksums, with which a restarted server checks that replaying its log gives the same
   * results as before. The rules of `machineNotes` apply.
   *
   * @internal
   */
  readonly checksumNotes?: {
    /** The file with the checksums. An operator deletes it to accept that a replay differs. */
    readonly path: string
    readonly read: Effect.Effect<Uint8Array | undefined, StorageError>
    readonly write: (notes: Uint8Array) => Effect.Effect<void, StorageError>
  }
  /**
   * Returns false if a stopping node must not write its final snapshot. That is the case for a
   * simulated disk that has crashed, or that waits for the clock of a test.
   *
   * @internal
   */
  readonly canWriteAtStop?: () => boolean
  /**
   * Reads the stored data. Called once, before anything is persisted. In a new storage, this first
   * makes `initial` durable as the configuration. The node keeps the bytes of the returned entries
   * without copying them, so the storage must never change or reuse these bytes.
   */
  readonly recover: (initial: Configuration) => Effect.Effect<Recovered, StorageError>
  /**
   * Replaces the configuration at the beginning of the log, and returns once the new one is
   * durable. Called only while the log is empty and begins at index 0. Without this optional
   * method, the configuration that was passed to the first `recover` stays. A mistake in that
   * configuration can then be corrected only by starting with a new storage.
   */
  readonly begin?: (configuration: Configuration) => Effect.Effect<void, StorageError>
  /**
   * Returns once `write` is durable, so that it survives `kill -9` and power loss. One fiber calls
   * this, with one write at a time. If the first entry of a write is not after the last stored one,
   * the write replaces all stored entries from that index on.
   *
   * A write with `install` installs the received snapshot that ends at `install.snapshot.last`.
   * That snapshot becomes the latest one, unless a later one exists. If `install.keepsLog` is
   * false, the log is then emptied and continues after the snapshot's last entry.
   *
   * The commands in `write` share their memory with the log. Don't change them, and don't transfer
   * them to a worker.
   *
   * An empty write returns at once. On a full disk, a write waits for room, as long as the storage
   * can still keep its guarantees. If it is interrupted during that wait, it has written nothing.
   */
  readonly persist: (write: Write) => Effect.Effect<void, StorageError>
  /** Measurements of the writes by `persist` and `compact`, if the storage collects them. */
  readonly writes?: Writes
  /**
   * Returns false while the disk is known to be nearly full: it has little more room than the
   * current operations need.
   */
  readonly hasRoom: () => boolean
  /**
   * Measures the disk, or returns `undefined` if that fails. With this optional property, the node
   * reserves space for snapshots and for commands that delete data, and compacts the log early when
   * space runs low.
   */
  readonly space?: Effect.Effect<Space | undefined>
  /**
   * Writes `content` as the snapshot of the entries up to `last`, and returns once the snapshot is
   * durable and has become the latest one. If a later snapshot already exists, the later one stays
   * and is returned. May overlap `persist`. If this is interrupted, if `content` dies, or if it
   * fails with "DiskFull", nothing changes and the storage remains usable.
   */
  readonly saveSnapshot: (
    of: Pick<Snapshot, "last" | "configuration" | "level">,
    content: Stream.Stream<Uint8Array>
  ) => Effect.Effect<Snapshot, StorageError>
  /**
   * Writes `content` like `saveSnapshot`, but keeps it beside the current snapshot, so that a write
   * with `install` can use it. A new or recovered cluster uses such a snapshot to move its log to a
   * higher index. Without this optional method, a cluster that this server founds numbers its
   * entries from 1.
   */
  readonly prepareSnapshot?: (
    of: Pick<Snapshot, "last" | "configuration" | "level">,
    content: Stream.Stream<Uint8Array>
  ) => Effect.Effect<Snapshot, StorageError>
  /**
   * Opens the latest snapshot until the scope closes, even if a later one replaces it. Returns
   * `undefined` without a snapshot.
   */
  readonly openSnapshot: Effect.Effect<SnapshotReader | undefined, StorageError, Scope.Scope>
  /**
   * Slowly verifies the latest snapshot, if `recover` has left parts of it unverified. Returns a
   * description of any damage, and keeps returning that description until another snapshot replaces
   * the damaged one. Only a storage whose `recover` skips parts needs this optional property.
   */
  readonly checkSnapshot?: Effect.Effect<string | undefined>
  /**
   * Gives access to the stored pages of SQL databases. A snapshot can refer to these pages instead
   * of containing copies of them. Absent if this storage keeps only whole snapshots.
   *
   * @internal
   */
  readonly pages?: PageStorage
  /**
   * Decodes a block of log entries. A restore from an archive puts such blocks into the snapshot
   * that it writes (`ReplayContent.ts`).
   *
   * @internal
   */
  readonly decodeEntries?: (block: Uint8Array) => ReadonlyArray<Entry>
  /** Receives a snapshot that a leader has announced as `snapshot`. */
  readonly receiveSnapshot: (snapshot: Snapshot) => Effect.Effect<SnapshotWriter, StorageError, Scope.Scope>
  /** Discards a received snapshot that will not be installed. */
  readonly discardSnapshot: (last: EntryId) => Effect.Effect<void, StorageError>
  /**
   * Drops the entries up to `start.prev`, which a durable snapshot must cover. Recovery then
   * returns a log that begins there; after a crash, it may begin earlier. If the log already begins
   * there or later, nothing happens. May overlap `persist`.
   */
  readonly compact: (start: Start) => Effect.Effect<void, StorageError>
}>()("titan/Storage") {}
