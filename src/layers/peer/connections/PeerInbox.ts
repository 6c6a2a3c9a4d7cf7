/**
 * The service through which the routes at `/raft` hand incoming calls and messages to the
 * transport. Also defines the errors that keep this server from taking part in its cluster.
 */
import * as Context from "effect/Context"
import * as Data from "effect/Data"
import type * as Effect from "effect/Effect"
import type { NodeId } from "../../../domain/NodeId.ts"
import * as ErrorIdentity from "../../../services/errors/ErrorIdentity.ts"
import type { DiskId } from "../../../services/Storage.ts"
import type { Inbound } from "../../../services/Transport.ts"
import type { Greeting, MemberState, Refused, Welcome } from "./PeerRpc.ts"

/**
 * This server may not take part in the cluster, because the others know its id with another disk or
 * process. `message` explains why, and what to do.
 *
 * @see `TransportHttp.diskRefused`, which fails with it
 * @category errors
 * @since 0.1.0
 */
export class DiskRefused extends Data.TaggedError("DiskRefused")<{
  readonly message: string
  /**
   * True if the server's data directory is a copy. Either the original is still running, or the
   * original had log entries that this copy lacks.
   */
  readonly isCopy?: boolean
}> {}

ErrorIdentity.share({ DiskRefused })

/** An existing cluster that a new server has found. `member` is the peer that reported it. */
export interface OtherCluster {
  readonly clusterId: string
  readonly member: NodeId
  /**
   * True if the cluster already has a member with this server's id. This server may then be that
   * member, after losing its data.
   */
  readonly isMember: boolean
  /** The cluster's members, as `ID=URL`. Earlier versions don't report them. */
  readonly servers?: ReadonlyArray<string> | undefined
}

/**
 * The service through which the route `/raft` hands incoming connections and their messages to the
 * transport. The transport's layer provides it.
 *
 * **When to use**
 *
 * Use it only as a type, among the services of a layer that provides a node and its transport.
 * `RaftHttp.layer` requires this service.
 *
 * **Example** (What the routes of a server need)
 *
 * ```ts
 * import type { Layer } from "effect"
 * import type { RaftNode, TransportHttp } from "titan-raft"
 *
 * type Server<E> = Layer.Layer<RaftNode.RaftNode | TransportHttp.PeerInbox, E>
 * ```
 *
 * @category services
 * @since 0.1.0
 */
export class PeerInbox extends Context.Service<PeerInbox, {
  readonly id: NodeId
  readonly clusterId: string
  /** True if callers must show a certificate that names them (`Tls.ts`). */
  readonly isCertified: boolean
  /** Returns whether this server is new, waits to be added, or is a member. */
  readonly standing?: () => MemberState
  /** Returns true if `id` is neither a member nor listed in the transport's option `urls`. */
  readonly isStranger: (id: NodeId) => boolean
  readonly isMember?: (id: NodeId) => boolean
  /** Returns the members as `ID=URL`. A new server returns the voters that it was started with. */
  readonly servers?: () => ReadonlyArray<string>
  /**
   * Handles a call from a server of this cluster. Returns once the caller's messages may be
   * accepted. `diskId` comes from its `Hello`.
   */
  readonly greet: (hello: Greeting, diskId: DiskId) => Effect.Effect<Welcome, Refused>
  /**
   * Returns the refusal for a caller that has the same id as this server, and that meant to call a
   * different server.
   */
  readonly refuseOwnId?: (hello: Greeting) => Refused
  /**
   * Returns a check that must succeed before messages from `from` with that disk are accepted, or
   * `undefined` if none is needed. A check is needed if, since its `Hello`, `from` has become a
   * member, has shown up with another disk, or no longer supports the cluster's feature level.
   * `level` and `url` are the feature level and the address in that `Hello`. The effect may also
   * start a call back to `from`.
   */
  readonly beforeHearing: (
    from: NodeId,
    diskId: DiskId,
    level?: number,
    url?: string
  ) => Effect.Effect<void, Refused> | undefined
  /** Counts messages of `from` that have arrived, and their bytes. */
  readonly heard?: (from: NodeId, messages: number, bytes: number) => void
  /**
   * Returns true if a refusal, such as for another cluster id, has shown that the server at `id`'s
   * address can't serve this cluster, and no call to `id` has succeeded since. Clients must not be
   * redirected there.
   */
  readonly isRefusedBy: (id: NodeId) => boolean
  /** Returns the current address of `id`, for redirects of clients. */
  readonly urlOf?: (id: NodeId) => string | undefined
  /**
   * Hands `event` to the node's receiver, synchronously. The event is lost if there is no receiver.
   */
  readonly deliver: (event: Inbound) => void
  /**
   * Never succeeds, and fails when this process must stop. That is the case if:
   *
   * - another server knows a different disk under this server's id, and this server's disk was new
   *   when the process began. If the disk has taken part in the cluster before, the server only
   *   logs a warning every minute;
   * - this server's data directory is a copy of one that is in use, or lacks log entries that this
   *   server once acknowledged;
   * - this server is new, and listens at the address that its list of peers gives for another
   *   server.
   */
  readonly diskRefused: Effect.Effect<never, DiskRefused>
  /**
   * Waits until this server, while it is new, finds that a server on its list of peers already
   * belongs to a cluster with another id. Returns that cluster.
   */
  readonly otherCluster?: Effect.Effect<OtherCluster>
}>()("titan/layers/PeerRpc/PeerInbox") {}
