/**
 * Delivers messages to other servers. Raft asks for little (paper §5.5): messages may be lost,
 * delayed, duplicated and reordered, but they must not be altered or come from another cluster.
 *
 * `TransportHttp` and `TransportSocket` connect processes; `TransportMemory` works within one
 * process. A transport of your own must pass `TransportContract` of `titan-raft/testing`.
 *
 * @since 0.1.0
 */
import * as Context from "effect/Context"
import type * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { Configuration, InForce } from "../domain/Configuration.ts"
import type { EntryId, LogIndex, Term } from "../domain/Entry.ts"
import type { Event } from "../domain/Event.ts"
import type { Message } from "../domain/Message.ts"
import type { NodeId } from "../domain/NodeId.ts"
import type { Settings } from "../domain/Settings.ts"
import type { Snapshot } from "../domain/Snapshot.ts"
import type { LevelPlace } from "../support/Features.ts"
import type { Traffic } from "./observation/Measures.ts"

export type { Message } from "../domain/Message.ts"

/**
 * A piece of a snapshot. The leader sends it to a server that is too far behind for the leader's
 * log (paper Figure 13).
 *
 * @category models
 * @since 0.1.0
 */
export interface InstallSnapshot {
  readonly _tag: "InstallSnapshot"
  /** The leader's term. */
  readonly term: Term
  readonly snapshot: Snapshot
  /** The position of `bytes` in the snapshot file, in bytes. */
  readonly offset: number
  /** The file's content from `offset` on. An empty array only asks how much has arrived. */
  readonly bytes: Uint8Array
}

/**
 * The progress of a snapshot at its receiver.
 *
 * @category models
 * @since 0.1.0
 */
export type InstallSnapshotResult =
  /** Everything before `offset` has arrived. Continue there. */
  | { readonly _tag: "Expects"; readonly offset: number }
  /** The whole snapshot has arrived intact. */
  | { readonly _tag: "Received" }
  /** The whole snapshot has arrived, but it is damaged. */
  | { readonly _tag: "Damaged" }

/**
 * The answer to a piece of the snapshot whose last entry is `last`.
 *
 * @category models
 * @since 0.1.0
 */
export interface InstallSnapshotResponse {
  readonly _tag: "InstallSnapshotResponse"
  /** The term of the request. */
  readonly term: Term
  readonly last: EntryId
  readonly result: InstallSnapshotResult
  /**
   * Text from one node to another that is no part of Raft, and only uses this message as a carrier.
   * The other fields then match no snapshot transfer, so earlier versions ignore the message. A
   * transport must deliver the note unchanged.
   */
  readonly note?: string
}

/**
 * A message between servers.
 *
 * @category models
 * @since 0.1.0
 */
export type PeerMessage = Message | InstallSnapshot | InstallSnapshotResponse

/**
 * An event that a transport reports to its node.
 *
 * @category models
 * @since 0.1.0
 */
export type Inbound =
  | { readonly _tag: "Received"; readonly from: NodeId; readonly message: PeerMessage }
  | Extract<Event, { readonly _tag: "PeerLost" | "Begins" }>

/**
 * The reason why a server cannot be reached.
 *
 * @category models
 * @since 0.1.0
 */
export type ContactProblem =
  /** The server's address refuses connections. */
  | "ConnectionRefused"
  /** No answer arrives. */
  | "Silent"
  /** The server answers, but does not accept this one as a peer. */
  | "Unwanted"
  /** The server's address is unknown. */
  | "NoAddress"
  | "Unreachable"

/**
 * The state of the connection to another member.
 *
 * @category models
 * @since 0.1.0
 */
export interface Contact {
  readonly id: NodeId
  /** `undefined` if messages to the server arrive, as far as is known. */
  readonly problem: ContactProblem | undefined
  /** The complete last error message of the network, for operators. */
  readonly reason: string | undefined
  /**
   * The cause of a refusal, if code needs it: `SameClusterId` if the server belongs to another
   * cluster with the same id, or `StillJoining` if the refusal ends by itself.
   */
  readonly diagnosis?: string | undefined
  /**
   * Time since the server was last reached, in milliseconds: 0 while it is reachable, `undefined`
   * if it has not been reached since this server started.
   */
  readonly ageMs: number | undefined
  /** The median of recent round trips in milliseconds; `undefined` if it was not measured. */
  readonly roundTripMs: number | undefined
  /**
   * A lower bound on how far that server's wall clock is ahead of this server's, in milliseconds.
   * It is negative if that clock is behind. Missing if the server isn't connected or doesn't tell
   * its time.
   */
  readonly clockAheadMs?: number | undefined
  /** The version of the server's program, if the server is connected and has announced it. */
  readonly version?: string | undefined
  /** The id of the disk that this server has on record for that member. */
  readonly diskId?: string | undefined
  /** The URL at which the server serves etcd's API, if the server has announced one. */
  readonly etcdUrl?: string | undefined
  /**
   * Present if two processes have recently run as this member, because its disk was copied. `url`
   * is the address of the copy, or `undefined` if the copy reports the original's address.
   */
  readonly copy?: { readonly originalUrl: string; readonly url: string | undefined; readonly ageMs: number }
}

/**
 * The parts of a node's state that its transport needs to judge what other servers report about the
 * members, for example that this server was removed.
 *
 * @category models
 * @since 0.7.0
 */
export interface NodeView {
  readonly configurations: InForce
  /** The last index that the latest snapshot covers, or 0 without a snapshot. */
  readonly snapshotIndex: LogIndex
  readonly commitIndex: LogIndex
  readonly lastIndex: LogIndex
  readonly leaderId: NodeId | undefined
}

/**
 * Sends messages to the other nodes and receives theirs.
 *
 * **Example** (Losing one message in a hundred)
 *
 * ```ts
 * import { Effect, Layer, Random } from "effect"
 * import { Transport } from "titan-raft"
 *
 * const Lossy = Layer.effect(
 *   Transport.Transport,
 *   Effect.map(Transport.Transport, (transport) =>
 *     Transport.Transport.of({
 *       ...transport,
 *       send: (to, message) =>
 *         Effect.flatMap(Random.next, (drawn) => drawn < 0.01 ? Effect.void : transport.send(to, message))
 *     }))
 * )
 * ```
 *
 * @category services
 * @since 0.1.0
 */
export class Transport extends Context.Service<Transport, {
  /**
   * The server id that receivers see as `from`. The node checks that its storage has the same id.
   */
  readonly sendsAs?: NodeId
  /**
   * Called first, with the settings of the node, because time limits between servers depend on the
   * election timeout.
   */
  readonly configure?: (settings: Settings) => void
  /**
   * Called after every iteration of the node's main loop. `graceMs` is the time that the node adds
   * to its timeouts because it observes delays. The transport must add the same time before it
   * gives up a connection.
   */
  readonly useGrace?: (graceMs: number) => void
  /**
   * Queues `message` for delivery and returns at once. The message must not change afterwards.
   * Never fails: a lost message causes no error, and `PeerLost` is only a hint.
   */
  readonly send: (to: NodeId, message: PeerMessage) => Effect.Effect<void>
  /**
   * Sets the servers and their addresses. It is called before anything is sent, and whenever they
   * change. From then on, each member is reached at its address in the configuration, unless the
   * transport itself was given another address.
   *
   * The transport also accepts messages from servers that are not members, because such a server
   * may belong to a later or an earlier configuration (rule V4 in `docs/PROOF.md`). Once the
   * transport has heard from such a server, it also delivers messages to that server.
   *
   * `committed` is the latest configuration that is known to be committed; by default, it is
   * `configuration`. The removal of a server that is only in `committed` isn't committed yet, and
   * may be rolled back. That server is then still the same member, not a new one with the same id.
   *
   * `stayed` lists the members that were not removed since the previous configuration. Treat each
   * of them as the same server, even if its address has changed.
   *
   * A server with an empty log sets `isEmpty` in its first call. The transport may then ask the
   * other servers which cluster this one belongs to. If it does, `isNew` returns true, and the
   * transport delivers `Begins` once it has the answer.
   */
  readonly reconfigure: (
    configuration: Configuration,
    committed?: Configuration,
    stayed?: ReadonlyArray<NodeId>,
    isEmpty?: boolean
  ) => Effect.Effect<void>
  /**
   * Called on the leader when the member `id` has forgotten entries that it had acknowledged.
   * Returns at once. The transport then keeps that server out of the cluster until it is removed.
   * Without this method, the current leader ignores that server, but the other members don't.
   */
  readonly refuseDisk?: (id: NodeId) => Effect.Effect<void>
  /** Called before the first `reconfigure`, with a function that reads the node's state. */
  readonly useView?: (view: () => NodeView) => void
  /** Returns the members whose latest connection attempt was refused, by them or by this server. */
  readonly refusedPeers?: () => ReadonlyArray<NodeId>
  /**
   * If the cluster has removed this server, but this server's log doesn't show the removal yet,
   * returns the server that has reported the removal.
   */
  readonly removedBy?: () => NodeId | undefined
  /**
   * Returns true while the transport is still asking the other servers which cluster this new
   * server belongs to, and so has yet to deliver the event `Begins` with the answer. A transport
   * that never asks leaves this method out.
   */
  readonly isNew?: () => boolean
  /** Returns true if this new server has found an existing cluster, and waits to be added to it. */
  readonly isWaiting?: () => boolean
  /**
   * Returns the new addresses of members that have moved, possibly including this server. A member
   * has moved if it is reached at an address that differs from the one in the current
   * configuration, and the member itself confirms the new address. The leader writes the new
   * addresses into the log.
   */
  readonly moved?: () => ReadonlyMap<NodeId, string>
  /**
   * Called before the first `reconfigure` and whenever the cluster's feature level changes.
   * `inForce` is that level, and `supported` is the highest level that this server can run. The
   * transport announces `supported` to the other servers, and exchanges no messages with members
   * that support less than `inForce`.
   */
  readonly useLevels?: (levels: {
    readonly supported: number
    readonly inForce: number
    /**
     * The feature level of each named state machine of this server. The other servers see it in
     * their `supportedMachines`.
     */
    readonly machines?: Readonly<Record<string, number>>
    /**
     * Says where peers announce Titan's level. It is plain data like the other fields, because a
     * transport may clone them.
     *
     * @internal
     */
    readonly place?: LevelPlace | undefined
  }) => void
  /**
   * Returns the feature levels that the connected servers have announced. Without this method, the
   * nodes ask each other in messages with a `note`.
   */
  readonly supportedLevels?: () => ReadonlyMap<NodeId, number>
  /**
   * Returns the named state machines that the connected servers have announced, and the feature
   * level of each. Without this method, the nodes ask each other in messages with a `note`.
   */
  readonly supportedMachines?: () => ReadonlyMap<NodeId, Readonly<Record<string, number>>>
  /**
   * Calls `deliver` synchronously for every incoming event until the scope closes. Allows one
   * receiver at a time. Messages and reports such as `PeerLost` come in only here. The node's log
   * keeps the bytes of a message without copying them, so the transport must never change or reuse
   * these bytes.
   */
  readonly inbound: (deliver: (event: Inbound) => void) => Effect.Effect<void, never, Scope.Scope>
  /**
   * The connection to each other member, in the order of the configuration. This is for operators:
   * Raft does not depend on it. Never suspends.
   */
  readonly contacts: Effect.Effect<ReadonlyArray<Contact>>
  /** The traffic to and from each server, if the transport counts it. */
  readonly traffic?: () => ReadonlyArray<Traffic>
}>()("titan/Transport") {}
