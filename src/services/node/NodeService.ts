/**
 * The service that a node provides. It is separate from `RaftNode.ts`, so that a client can import
 * it without loading the server's code.
 */
import * as Context from "effect/Context"
import type * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type * as Stream from "effect/Stream"
import type { Sequenced, Term } from "../../domain/Entry.ts"
import type { Snapshot } from "../../domain/Snapshot.ts"
import type { SnapshotFailed, Stopped, SubscriptionFailed } from "../errors/RaftErrors.ts"
import type { Hosted, NodeHooks } from "../machine/interface/NodeHooks.ts"
import type { RoleFor } from "../machine/interface/RequiredRoles.ts"
import type { Measures } from "../observation/Measures.ts"
import type { Status } from "../status/NodeStatus.ts"
import type { Outline } from "../status/Outline.ts"
import type { SnapshotReader, StorageError } from "../Storage.ts"
import type { Watching } from "./Observers.ts"
import type { NodeRequests, OwnedRequests } from "./requests/NodeRequests.ts"

/**
 * The operations of a node.
 *
 * **Details**
 *
 * Every request either succeeds or fails with an error that says whether the command was not
 * applied or its outcome is unknown. A request waits for `Options.requestTimeoutMs` at most.
 * `takeSnapshot` waits until the snapshot is written.
 *
 * @category models
 * @since 0.1.0
 */
export interface Service extends NodeRequests {
  /**
   * Writes a snapshot of the applied state, unless the latest snapshot already covers it. Returns
   * the latest snapshot once it is durable.
   */
  readonly takeSnapshot: Effect.Effect<Snapshot, SnapshotFailed | Stopped>
  /**
   * Opens the latest snapshot on this server's disk, in the format in which servers send it to each
   * other. It stays readable until the scope closes, even if a later snapshot replaces it. Returns
   * `undefined` if there is no snapshot yet.
   */
  readonly openSnapshot: Effect.Effect<SnapshotReader | undefined, StorageError, Scope.Scope>
  readonly status: Effect.Effect<Status>
  /**
   * A subset of the status, for checks that run periodically.
   *
   * @internal
   */
  readonly outline?: Effect.Effect<Outline>
  /** Measurements since the node started. `Metrics.layer` exports them to Prometheus. */
  readonly measures: Effect.Effect<Measures>
  /**
   * The change log of the key-value store, for metrics.
   *
   * @internal
   */
  readonly changes?: unknown
  /**
   * Lets code outside of the node, such as the archiving of the log, follow the state of the Raft
   * core.
   *
   * @internal
   */
  readonly watching?: Watching
  /**
   * Returns true if this server leads, or has applied every entry that its leader has mentioned.
   *
   * @internal
   */
  readonly isCurrent?: () => boolean
  /**
   * Runs `work` while this node leads: once in each term, starting when the node has applied
   * everything that earlier leaders committed. `work` is interrupted when the node stops leading.
   * The effect never succeeds, so fork it; it fails if `work` fails.
   *
   * A process that was paused does not know yet that another server leads, so two servers may run
   * `work` at the same time for a moment. Pass `term` along with everything that `work` changes,
   * and have the change refused where a higher term has been seen (a fencing token).
   *
   * ```ts
   * import { Effect, Schedule } from "effect"
   * import type { RaftNode } from "titan-raft"
   *
   * const invoices = (node: RaftNode.Service, send: (term: number) => Effect.Effect<void>) =>
   *   node.whileLeading((term) => Effect.repeat(send(term), Schedule.spaced("1 hour")))
   * ```
   */
  readonly whileLeading: <A, E, R>(work: (term: Term) => Effect.Effect<A, E, R>) => Effect.Effect<never, E, R>
  /**
   * Answers a request with a stream from this server's own state machine, whether the server leads
   * or not. Its state may be behind the leader's.
   *
   * The stream ends with an error when the node stops, or when it has heard no leader for five
   * election timeouts plus a grace period. The caller can then continue at another server, from the
   * last position that it received. Other streams may emit the same array, so don't change a
   * message.
   *
   * ```ts
   * import { Effect, Stream } from "effect"
   * import type { RaftNode } from "titan-raft"
   *
   * const count = (node: RaftNode.Service, request: Uint8Array) =>
   *   Stream.runForEach(node.subscribe(request), (message) => Effect.logInfo(`${message.length} bytes`))
   * ```
   */
  readonly subscribe: (request: Uint8Array) => Stream.Stream<Uint8Array, SubscriptionFailed>
  /**
   * Returns the role that a client's token needs for a request to the state machine. Check it
   * before you pass on requests of clients with tokens. Nodes always provide it.
   */
  readonly roleFor?: RoleFor
  /**
   * Checks a request against the rights of a *limited token*, one with rights to only some of the
   * data (`NodeHooks.permit`).
   *
   * @internal
   */
  readonly permit?: NodeHooks["permit"]
  /**
   * The state machines of the node.
   *
   * @internal
   */
  readonly hosted?: ReadonlyArray<Hosted>
  /**
   * Returns false if this server has applied a command with these numbers, or lacks their session.
   *
   * @internal
   */
  readonly isNewCommand?: (sequenced: Sequenced) => boolean
  /**
   * Returns the request methods to use for the limited token `name`. Sessions that are opened
   * through them belong to that name.
   *
   * @internal
   */
  readonly ownedBy?: (name: string) => OwnedRequests
  /**
   * Counts a request that was refused because it exceeds the rights of a limited token.
   *
   * @internal
   */
  readonly countForbidden?: () => void
  /**
   * Never succeeds. Fails when a disk failure has stopped the node, and dies when a defect has,
   * such as a broken invariant.
   */
  readonly halted: Effect.Effect<never, StorageError>
}

/**
 * The node of this process.
 *
 * **When to use**
 *
 * Use for requests to this particular node: to read its status or its own state, or to notice when
 * it stops. Only the leader takes commands; other nodes fail with `NotLeader`. A `RaftClient` finds
 * the leader.
 *
 * **Gotchas**
 *
 * Race a program that serves a node against `halted`. A node whose disk has failed has stopped, and
 * the program should end and report the reason.
 *
 * **Example** (Serving for as long as the node runs)
 *
 * ```ts
 * import { Effect } from "effect"
 * import { RaftNode } from "titan-raft"
 *
 * const whileRunning = <A, E, R>(serve: Effect.Effect<A, E, R>) =>
 *   Effect.gen(function*() {
 *     const node = yield* RaftNode.RaftNode
 *     const { leaderId = "nobody", role } = yield* node.status
 *     yield* Effect.logInfo(`this server is a ${role}, and ${leaderId} leads`)
 *     return yield* Effect.raceFirst(serve, node.halted)
 *   })
 * ```
 *
 * @see {@link layer} for building one
 * @category services
 * @since 0.1.0
 */
export class RaftNode extends Context.Service<RaftNode, Service>()("titan/RaftNode") {}
