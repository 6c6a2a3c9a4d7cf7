/** The request methods of a node, and what their implementations need. */
import type * as Effect from "effect/Effect"
import type * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import type * as Tracer from "effect/Tracer"
import type { Change, Configuration } from "../../../domain/Configuration.ts"
import type { LogIndex, Sequenced, SessionId } from "../../../domain/Entry.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import type {
  ChangeError,
  Cut,
  Forbidden,
  OpenError,
  ProposeError,
  ReadError,
  SessionExpired,
  StaleReadError
} from "../../errors/RaftErrors.ts"
import type { Consistency, StaleAnswer } from "../../options/Reads.ts"
import type { FeatureLevels } from "../cluster/FeatureLevels.ts"
import type { HandOvers } from "../cluster/HandOvers.ts"
import type { DiskKeeper } from "../disk/DiskKeeper.ts"
import type { PacedWrites } from "../Fairness.ts"
import type * as TurnLoop from "../loops/TurnLoop.ts"
import type { MemoryKeeper } from "../memory/MemoryKeeper.ts"
import type { NodeBase } from "../NodePart.ts"
import type { OwnEntries } from "../own-entries/OwnEntries.ts"
import type { Compactor } from "../snapshots/Compactor.ts"

/**
 * One of several commands that are proposed together.
 *
 * @category models
 * @since 0.1.0
 */
export interface Asked {
  readonly command: Uint8Array
  /** `undefined` for a command without a session. */
  readonly sequenced: Sequenced | undefined
  /**
   * The span of the request on this server.
   *
   * @internal
   */
  readonly span?: Tracer.AnySpan | undefined
  /**
   * The fiber that has proposed the command, if another one passes it on.
   *
   * @internal
   */
  readonly fiber?: Fiber.Fiber<unknown, unknown> | undefined
}

/**
 * The requests that a node takes: commands, reads, membership changes and leadership transfers.
 *
 * @category models
 * @since 0.1.0
 */
export interface NodeRequests {
  /**
   * Replicates a command. Resolves with its result once the command is committed and applied here.
   * Only the leader takes it. The bytes are copied. Interrupting the effect ends the wait; the
   * command may still be applied.
   */
  readonly propose: (command: Uint8Array) => Effect.Effect<Uint8Array, ProposeError>
  /**
   * Replicates a command as part of a session. If it is sent again under the same number, it is
   * applied once and gets the first answer, even from another leader, after a snapshot or after a
   * restart (thesis §6.3).
   *
   * Fails with `OutcomeUnknown` if this attempt was refused, but an earlier one may be in the log.
   * `NotLeader` only tells where to send the command.
   *
   * `timeline` is the cluster's `Status.timeline` at the time when the session was opened. It
   * changes when the cluster is restored or recovered. The session then counts as expired, even if
   * a new session has the same id. Without `timeline`, only the session's id is checked.
   *
   * ```ts
   * import { Effect } from "effect"
   * import type { RaftNode } from "titan-raft"
   *
   * const once = Effect.fnUntraced(function*(node: RaftNode.Service, command: Uint8Array) {
   *   const session = yield* node.openSession
   *   return yield* node.proposeInSession(command, { session, sequence: 1, firstUnanswered: 1 })
   * })
   * ```
   */
  readonly proposeInSession: (
    command: Uint8Array,
    sequenced: Sequenced,
    timeline?: string
  ) => Effect.Effect<Uint8Array, ProposeError | SessionExpired>
  /**
   * Replicates several commands in this order, as one batch of the log if there is room. Each has
   * its own answer. The effect resolves when the last answer is known. This is cheaper than
   * separate calls, because the whole batch needs only one fiber and one step of the Raft core.
   *
   * A refusal, such as `Overloaded`, concerns only this attempt. The caller has to remember whether
   * an earlier one had an unknown outcome.
   *
   * With `sharesMemory`, the log may keep the commands without copying them, so the caller must
   * never change their bytes again, and answers may be views on memory that others use too. That is
   * faster for commands that arrived in one message.
   */
  readonly proposeAll: (
    commands: ReadonlyArray<Asked>,
    options?: { readonly sharesMemory?: boolean }
  ) => Effect.Effect<ReadonlyArray<Exit.Exit<Uint8Array, ProposeError | SessionExpired>>>
  /**
   * Opens a session in the replicated state. The session expires when it is not used for
   * `Settings.sessionTimeoutMs`, or when too many others are used. Fails with `Overloaded` while
   * `Settings.sessionsMax` others are active.
   */
  readonly openSession: Effect.Effect<SessionId, OpenError>
  /** Answers a query linearizably. Only the leader takes it, unless `consistency` is "follower". */
  readonly read: (
    query: Uint8Array,
    options?: { readonly consistency?: Consistency }
  ) => Effect.Effect<Uint8Array, ReadError>
  /**
   * Answers several queries, with one confirmation of the leadership for all of them. Each has its
   * own answer. The effect resolves when the last answer is known. Once the answers total more than
   * `bytesMax`, the remaining queries fail with `Cut`. The answer that crosses the limit is still
   * returned. With `sharesMemory`, answers may be views on memory that others use too. That is
   * faster if you copy them at once anyway, for example into a message.
   */
  readonly readAll: (
    queries: ReadonlyArray<Uint8Array>,
    options?: { readonly consistency?: Consistency; readonly bytesMax?: number; readonly sharesMemory?: boolean }
  ) => Effect.Effect<ReadonlyArray<Exit.Exit<Uint8Array, ReadError | Cut>>>
  /**
   * Answers a query at once from the applied state of this server, which may be stale. With
   * `minIndex`, it waits until this server has applied that index, such as the index of the
   * caller's last write.
   */
  readonly readStale: (
    query: Uint8Array,
    options?: { readonly minIndex?: LogIndex }
  ) => Effect.Effect<StaleAnswer, StaleReadError>
  /**
   * Makes all of `changes` to the membership at once, by joint consensus if more than one voter is
   * added or removed (paper §6, thesis §4). Resolves once the new configuration is committed. Only
   * the leader takes it. A change that is already in force succeeds. A server that is added is a
   * learner at first; one that `becomes` a voter is promoted later, when it has caught up.
   *
   * ```ts
   * import type { RaftNode } from "titan-raft"
   *
   * const replaced = (node: RaftNode.Service) =>
   *   node.reconfigure([{ _tag: "Promote", id: "n4" }, { _tag: "Remove", id: "n2" }])
   * ```
   */
  readonly reconfigure: (changes: ReadonlyArray<Change>) => Effect.Effect<Configuration, ChangeError>
  /**
   * Returns the configuration that `reconfigure` would lead to now, or fails as it would. Changes
   * nothing.
   */
  readonly previewReconfigure: (changes: ReadonlyArray<Change>) => Effect.Effect<Configuration, ChangeError>
  /**
   * Transfers leadership to `to`, or to the voter that is best suited (thesis §3.10). Resolves when
   * this server has stepped down in favor of that voter. First, SQL transactions finish and large
   * databases are checked, for up to 3 seconds, while commands go on. During the transfer itself,
   * this server takes no commands, and it gives up after an election timeout.
   *
   * After the transfer, the option `leaderPriority` is ignored for ten minutes, so that it can't
   * move the leadership back. That period ends early if this server stops or the leader changes
   * again.
   */
  readonly transferLeadership: (to?: NodeId) => Effect.Effect<void, ChangeError>
  /**
   * Call this before a planned stop. A leader transfers its leadership to another server if one can
   * take over within an election timeout. Never fails.
   */
  readonly handOver: Effect.Effect<void>
}

/**
 * The requests as the node uses them internally. A typed client puts a header that names its
 * schemas before each request (`Envelope.ts`). A caller in the same process may pass that header
 * separately, as `head`. The answer is then not copied.
 */
export interface InnerRequests extends NodeRequests {
  readonly propose: (command: Uint8Array, head?: Uint8Array) => Effect.Effect<Uint8Array, ProposeError>
  readonly read: (
    query: Uint8Array,
    options?: { readonly consistency?: Consistency },
    head?: Uint8Array
  ) => Effect.Effect<Uint8Array, ReadError>
}

/** The requests of a caller that may use only its own sessions. */
export interface OwnedRequests extends Pick<NodeRequests, "proposeInSession" | "proposeAll"> {
  readonly openSession: Effect.Effect<SessionId, OpenError | Forbidden>
}

/**
 * The parts of a node that its request methods use. A request waits in `NodeBase.requests` until
 * the apply loop, the core or its deadline ends it.
 */
export interface Parts extends NodeBase {
  readonly turns: TurnLoop.TurnLoop
  readonly ownEntries: OwnEntries
  readonly pacedWrites: PacedWrites
  readonly compactor: Pick<Compactor, "failure" | "isLogStuck" | "take">
  readonly memory: MemoryKeeper | undefined
  readonly fork: (effect: Effect.Effect<void>) => unknown
  readonly upgrades: { holdsCommand(command: Uint8Array): boolean }
  readonly disk: DiskKeeper
  readonly handOvers: HandOvers
  readonly levels: Pick<FeatureLevels, "minimum" | "refusalOf" | "titanLevel">
}
