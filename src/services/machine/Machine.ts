/**
 * The state machine service of a node, and the two typed forms from which `StateMachine.ts` builds
 * it.
 */
import * as Context from "effect/Context"
import type * as Effect from "effect/Effect"
import type * as Stream from "effect/Stream"
import type { EntryId, LogIndex, Term } from "../../domain/Entry.ts"
import type { Renumbering } from "../../domain/Numbering.ts"
import type {
  DiskFull,
  Forbidden,
  Overloaded,
  ProposeError,
  Role,
  SubscriptionFailed,
  TooLarge
} from "../RaftErrors.ts"
import type { Limit } from "../status/LimitAdvice.ts"
import type { MachineStatus } from "../status/MachineStatus.ts"
import type { DiskUse } from "./DiskUse.ts"
import type { EarlyWork, NodeAccess } from "./EarlyWork.ts"
import type { Caller } from "./Rights.ts"
import type { SchemaLayout } from "./SchemaLayout.ts"
import type { Codec } from "./ValueCodec.ts"

/**
 * The refusal of a command, or a function that releases its room, or `undefined` if it needs none.
 * `Overloaded` means that the room is reserved for other commands, and `TooLarge` that the command
 * can never fit.
 */
export type Reservation = DiskFull | Overloaded | TooLarge | (() => void) | undefined

/**
 * A committed command of the log.
 *
 * @category models
 * @since 0.1.0
 */
export interface Committed {
  readonly index: LogIndex
  readonly term: Term
  readonly command: Uint8Array
}

/**
 * Applies a command to the key-value store, and returns the store's reply.
 *
 * @category models
 * @since 0.2.0
 */
export type ApplyToStore = (command: Committed) => Effect.Effect<Uint8Array>

/**
 * The ways in which a client reaches a state machine.
 *
 * @category models
 * @since 0.2.0
 */
export type RequestKind = "command" | "query" | "subscription"

/**
 * A state machine over bytes, to which a node applies committed commands.
 *
 * **When to use**
 *
 * Use this directly only if commands are already bytes. For typed values, use `make` or `protocol`.
 *
 * **Details**
 *
 * `apply` and `query` are deterministic and never fail: errors are part of their results. A defect
 * in `apply` stops the node. Bytes that aren't a valid command must change nothing, and must have
 * the same result on every server.
 *
 * **Gotchas**
 *
 * Don't use a clock or randomness in `apply`: servers whose states differ never become equal again.
 * Put times and random values into the command instead.
 *
 * The commands that `apply` gets are views into a larger block. Copy bytes that you keep, or the
 * whole block stays in memory. Never change them: the log still needs them. The node copies your
 * results and answers, so you may use their memory again.
 *
 * **Example** (A machine that keeps the latest command)
 *
 * ```ts
 * import { Effect, Layer, Stream } from "effect"
 * import { StateMachine } from "titan-raft"
 *
 * const make = () => {
 *   let latest = new Uint8Array()
 *   return StateMachine.StateMachine.of({
 *     apply: (commands) =>
 *       Effect.sync(() =>
 *         commands.map(({ command }) => {
 *           latest = new Uint8Array(command)
 *           return latest
 *         })
 *       ),
 *     query: () => Effect.sync(() => latest),
 *     snapshot: Effect.sync(() => Stream.succeed(latest)),
 *     restore: (content) => Effect.map(Stream.mkUint8Array(content), (bytes) => void (latest = new Uint8Array(bytes)))
 *   })
 * }
 *
 * // Fresh: two nodes must never share a machine.
 * const LatestLive = Layer.fresh(Layer.sync(StateMachine.StateMachine, make))
 * ```
 *
 * @category services
 * @since 0.1.0
 */
export class StateMachine extends Context.Service<StateMachine, {
  /**
   * Applies committed commands in order, each exactly once, and returns one result for each. A
   * machine beside the key-value store also gets `store`: see `storeCommandOf`.
   */
  readonly apply: (commands: ReadonlyArray<Committed>, store?: ApplyToStore) => Effect.Effect<ReadonlyArray<Uint8Array>>
  /** Answers a query from the current state without changing it. */
  readonly query: (query: Uint8Array) => Effect.Effect<Uint8Array>
  /**
   * Takes a consistent copy of the current state. No command is applied until this effect ends, so
   * it must be quick. The stream that it returns runs later, at most once, while `apply` continues.
   * The effect can therefore return a reference to an immutable or copy-on-write state, which the
   * stream serializes, or open a view of an external store, which the stream reads. Chunks of about
   * 64 KiB work best, because the process does other work between chunks.
   */
  readonly snapshot: Effect.Effect<Stream.Stream<Uint8Array>>
  /**
   * Replaces the whole state with the content of a snapshot from this server or another one. Chunks
   * have any size, and their checksum has been verified.
   */
  readonly restore: <E>(content: Stream.Stream<Uint8Array, E>) => Effect.Effect<void, E>
  /**
   * Gives entries other numbers in the state. A machine needs this if it stores the indices of
   * commands, and clients use them later, as they use the revisions of the key-value store.
   * Machines of `make` and `protocol` don't have it, but you can add it to their service.
   *
   * The node of a server that `titan recover` has made the only member of a new cluster calls it
   * once: after its old log is applied, and before the first request. The lost servers may have had
   * other commands at the last indices of that log, and their clients may still hold these indices.
   * So replace every index above `after` in the state by the sum of it and `by`. Their order stays
   * the same.
   */
  readonly renumber?: (renumbering: Renumbering) => Effect.Effect<void>
  /**
   * Answers a request with a stream, such as the changes of some keys. Every server serves
   * subscriptions, from the state that it has applied. The stream reads the state only between two
   * batches of commands, and never waits for its reader while it holds up `apply`.
   *
   * The stream fails with the reason `Refused` if the machine can't read the request.
   */
  readonly subscribe?: (
    request: Uint8Array,
    server: SubscriptionContext
  ) => Stream.Stream<Uint8Array, SubscriptionFailed>
  /**
   * Runs while this server leads: once in each term, starting when everything that earlier leaders
   * committed is applied. It is interrupted when this server stops leading. Use it for commands
   * that depend on time, such as the end of a lease. If it dies, the node logs the defect and
   * starts it again after a second.
   */
  readonly whileLeading?: (leader: Leader) => Effect.Effect<never>
  /**
   * Returns true if the leader must refuse this command, because the command needs more room than
   * the limit of the state leaves. The error is `DiskFull` with `isStoreFull`. Called before the
   * command is written to the log, so servers may have different limits. It should be quick,
   * because it is called for every command.
   */
  readonly isFullFor?: (command: Uint8Array) => boolean
  /**
   * Reserves room within the quotas for a command that the leader is about to accept.
   *
   * @internal
   */
  readonly reserveQuota?: (command: Uint8Array) => Reservation
  /**
   * Lets the node keep room on the disk for the machine's snapshots and deletes.
   *
   * @internal
   */
  readonly disk?: DiskUse
  /**
   * Returns the limits of the state that this server keeps, and how much of each is in use, for
   * `titan status`, metrics and the log. It should be quick.
   */
  readonly limits?: () => ReadonlyArray<Limit>
  /** Describes a machine beside the key-value store in the server's status. It should be quick. */
  readonly status?: () => Omit<MachineStatus, "name">
  /**
   * Returns the role that a client's token needs for a request. By default, commands need `write`,
   * and queries and subscriptions need `read`. The machine can only require more, such as `write`
   * for a query that has an effect.
   */
  readonly roleFor?: (kind: RequestKind, request: Uint8Array) => Role | undefined
  /**
   * Decides about a request of a limited token, which needs the role `needed`. Returns the bytes
   * that the machine gets instead, or the refusal. Without it, all such requests are refused.
   *
   * @internal
   */
  readonly permit?: (kind: RequestKind, request: Uint8Array, caller: Caller, needed: Role) => Uint8Array | Forbidden
  /**
   * Returns a command with another command of the store in place of `storeCommandOf(command)`.
   *
   * @internal
   */
  readonly withStoreCommand?: (command: Uint8Array, storeCommand: Uint8Array) => Uint8Array
  /**
   * Returns the command of the key-value store that a command of this machine contains, if any.
   * `apply` may pass it to `store` once, with the index and term of its own command. So both change
   * together.
   */
  readonly storeCommandOf?: (command: Uint8Array) => Uint8Array | undefined
  /**
   * For a machine that keeps its state in files of its own. The node calls it once, before anything
   * else. It returns the last entry that the files contain, and the node takes no snapshot before
   * that entry. If the log lacks the entry, the files may be of another cluster, and it returns 0.
   */
  readonly reopen?: (isInLog: (entry: EntryId) => boolean) => Effect.Effect<LogIndex>
  /**
   * For a machine whose leader runs commands before the log.
   *
   * @internal
   */
  readonly early?: EarlyWork
  /**
   * Called once, when the node has restored the state and begins to run.
   *
   * @internal
   */
  readonly attach?: (node: NodeAccess) => void
  /**
   * Waits while the machine can't take a snapshot. The node goes on applying commands meanwhile.
   *
   * @internal
   */
  readonly canSnapshot?: Effect.Effect<void>
  /** Runs after a snapshot has failed, whose stream may never have begun. */
  readonly onSnapshotFailed?: Effect.Effect<void>
  /** Dies with a `StorageError` once the machine can't trust its files. The node then stops. */
  readonly halted?: Effect.Effect<never>
  /**
   * Returns the time that the present work may take before it counts as stalled, which costs a
   * leader its leadership. The default is two election timeouts.
   */
  readonly patienceMs?: () => number
  /** Coordinates new commands in a cluster that is being upgraded. */
  readonly levels?: Levels
  /**
   * Tells a machine beside the key-value store the feature level of the store. Called like
   * `Levels.onLevel`, also before the machine is open.
   */
  readonly onStoreLevel?: (level: number) => void
  /** Tells a cluster from those whose numbers or id it repeats. */
  readonly timelines?: Timelines
  /** Describes the machines that share the log with this one. Only the key-value store has it. */
  readonly machines?: NamedMachines
  /**
   * Describes the schemas, so that a node detects a new version of the program that can't read its
   * log. `make` and `protocol` provide it.
   */
  readonly format?: Format
  /**
   * Turns on checks of the machine's own functions. `TestCluster` uses it, and `make` provides it.
   * `report` also gets the name of a broken invariant. `observe` sees each command that succeeds.
   */
  readonly audit?: (
    report: (problem: string, invariant?: string) => void,
    observe?: (state: unknown, change: Change) => void
  ) => void
  /** Shows commands and the state in pictures of test runs. `make` provides it. */
  readonly inspect?: Inspection
  /**
   * The change log of the key-value store, for metrics.
   *
   * @internal
   */
  readonly changes?: unknown
}>()("titan/StateMachine") {}

/**
 * A command that a state machine has applied, with its result and the state before it.
 *
 * @category models
 * @since 0.2.0
 */
export interface Change<S = unknown, C = unknown, R = unknown> {
  readonly before: S
  readonly command: C
  readonly result: R
  /** The command's place in the log. */
  readonly index: LogIndex
}

/**
 * Shows the content of a state machine to people, as values for JSON. Its functions may throw, for
 * example for bytes that are not a command.
 *
 * @category models
 * @since 0.2.0
 */
export interface Inspection {
  readonly command: (command: Uint8Array) => unknown
  readonly result?: (result: Uint8Array) => unknown
  /**
   * Captures the present state, which should take no time. The result returns it, and may be called
   * after later commands.
   */
  readonly state: () => () => unknown
}

/**
 * Describes how a node got a query.
 *
 * @category models
 * @since 0.2.0
 */
export interface ReadContext {
  /**
   * The arrival of the query, in monotonic milliseconds as in `Leader.now`. Queries that were
   * confirmed together have the time of the last one.
   */
  readonly arrivedMs: number
  /**
   * True if the answer is linearizable: a majority has confirmed the leader after the query
   * arrived. False for `RaftNode.readStale`.
   */
  readonly isConfirmed: boolean
  /**
   * Lets the node apply commands while a long query goes on. Otherwise, all writes wait for its
   * answer. The node calls `copy` between two batches of commands, at once or when earlier long
   * queries have ended. Afterwards the query must not use the state, but only what `copy` has taken
   * from it. If the caller gives up, the query is interrupted. Call it from the fiber of the query.
   *
   * Only a few queries go on at the same time. Those that say `isBrief` don't wait for the others,
   * and should take at most about 100 ms. One that turns out to take longer calls `detach` again
   * without it, and must then give up its first copy.
   */
  readonly detach?: (copy: () => void, isBrief?: boolean) => Effect.Effect<void>
  /**
   * Does the same for a query that needs no copy, because it may see a later state. Any number of
   * them go on at the same time.
   */
  readonly leave?: Effect.Effect<void>
}

/**
 * Tells `query` of a state machine how the node got the query. It is `undefined` outside of a node.
 *
 * **When to use**
 *
 * Use it for answers that depend on it, such as those that only the leader may give. Most machines
 * don't need it.
 *
 * **Example** (An answer that tells whether it may be old)
 *
 * ```ts
 * import { Effect } from "effect"
 * import { StateMachine } from "titan-raft"
 *
 * const query = () =>
 *   Effect.map(StateMachine.CurrentRead, (read) => Uint8Array.of(read?.isConfirmed === true ? 1 : 0))
 * ```
 *
 * @category services
 * @since 0.2.0
 */
export const CurrentRead = Context.Reference<ReadContext | undefined>("titan/CurrentRead", {
  defaultValue: () => undefined
})

/**
 * Describes the node that serves a subscription.
 *
 * @category models
 * @since 0.2.0
 */
export interface SubscriptionContext {
  /** The id of this server's cluster, in which alone a position in the stream has a meaning. */
  readonly clusterId: string
  /**
   * Returns a stream that ends when the timeline of this cluster has begun in the state of this
   * server, or when a connected member has to be upgraded first. If `isNeeded` is false, it does
   * not wait in a cluster that was upgraded from a version without timelines. If it has to wait, it
   * first emits an empty message, so that the client learns that its subscription is open. Nodes
   * always provide it.
   */
  readonly timeline?: (isNeeded: boolean) => Stream.Stream<Uint8Array>
}

/**
 * Gives a state machine access to the node that leads.
 *
 * @category models
 * @since 0.2.0
 */
export interface Leader {
  /** Replicates a command, as `RaftNode.propose` does. */
  readonly propose: (command: Uint8Array) => Effect.Effect<Uint8Array, ProposeError>
  /** The id of this server's cluster. Nodes always provide it. */
  readonly clusterId?: string
  /** Monotonic milliseconds. */
  readonly now: () => number
  /** `Settings.clockDriftPercentMax` of this server. */
  readonly clockDriftPercentMax: number
}

/**
 * The feature levels of a state machine. A new version of a program that adds commands raises
 * `supported` by one. The cluster uses the new commands only once all its servers support them.
 *
 * **Details**
 *
 * Each server tells the others which level it supports. The leader raises the level in force by an
 * entry of the log, once every member supports a higher one. The level never falls. A server that
 * supports less than the level in force refuses to start, and the others refuse its connections.
 *
 * @category models
 * @since 0.2.0
 */
export interface Levels {
  /** The highest level that this version of the program supports, from 0. */
  readonly supported: number
  /**
   * Returns the level that a command needs. Commands of the first version need 0. If the level in
   * force is lower, every server answers the command with `Malformed`, and it changes nothing.
   *
   * Such a command can still be in the log. So earlier versions of the machine must refuse its
   * bytes, and not only ignore a part of them.
   */
  readonly neededFor: (command: Uint8Array) => number
  /**
   * Called when entry `index` has raised the level, between the commands before and after it. After
   * each `restore` of a state with a level above 0, called again with the level in force there and
   * the same `index`.
   *
   * So the machine need not store the level. But if it changes its state here, it must be able to
   * see in the state that the change is already made. Otherwise servers that start from a snapshot
   * make it twice.
   */
  readonly onLevel?: (level: number, index: LogIndex) => void
}

/**
 * Gives each creation, restore and recovery of a cluster an id of its own, in the state of the
 * machine.
 *
 * **Details**
 *
 * A leader that finds no timeline of its cluster writes the command `begin` before the first
 * command of a client, once the feature level allows it. The requests of a new or restored cluster
 * wait until then, but at most for some seconds if the level can't rise. Subscriptions wait only if
 * the machine uses `SubscriptionContext.timeline`.
 *
 * @category models
 * @since 0.2.0
 */
export interface Timelines {
  /** Returns the id of the present timeline, or `undefined` if it has not begun in this cluster. */
  readonly idIn: (clusterId: string) => string | undefined
  /**
   * Returns the index of the command that began the present timeline, or 0 if the cluster was
   * upgraded. Sessions that were opened before it have ended.
   */
  readonly beganAt?: (clusterId: string) => LogIndex
  /**
   * Returns the command that begins a timeline. It must change nothing if the timeline of this
   * cluster has begun, because several leaders may write it.
   */
  readonly begin: (timeline: { readonly id: string; readonly clusterId: string; readonly timeMs: number }) => Uint8Array
  /** Returns true for such a command. Nodes refuse it from clients. */
  readonly isBeginning: (command: Uint8Array) => boolean
  /**
   * Returns true if the state at entry `index` comes from an earlier version of the program in the
   * same cluster, which was upgraded. Requests don't wait then.
   */
  readonly isUpgraded: (index: LogIndex) => boolean
}

/**
 * The state machines that share the log with the key-value store, by name.
 *
 * **Details**
 *
 * A server can't skip the commands of a machine that it doesn't have. So each server tells the
 * others which machines it has, and the leader opens a machine by an entry of the log once every
 * member has it. A machine takes no commands before, and stays open.
 *
 * @category models
 * @since 0.2.0
 */
export interface NamedMachines {
  /** The machines of this program, and the highest feature level that it supports for each. */
  readonly supported: Readonly<Record<string, number>>
  /**
   * Returns the machine that a command is for, if it is not for the store, and the feature level
   * that the machine needs. `isReady` is false if the command would have no effect now, or could be
   * misread.
   */
  readonly neededFor: (
    command: Uint8Array
  ) => { readonly name: string; readonly level: number; readonly isReady: boolean } | undefined
  /** Returns the reply to a command that a leader must not append for a client. */
  readonly refusalOf: (command: Uint8Array) => Uint8Array | undefined
  /**
   * Returns a command that opens a machine, raises its level or declares its schema, if this is
   * due. `members` returns what each member supports.
   */
  readonly opening: (members: () => ReadonlyArray<Readonly<Record<string, number>>>) => Uint8Array | undefined
  /**
   * Returns the reason why this program would lose or misread one of these commands after the
   * present state. Throws a `StorageError` if it lacks a machine.
   */
  readonly problemWith: (commands: ReadonlyArray<Pick<Committed, "index" | "command">>) => string | undefined
  /** True if a machine could misread commands from before the present state. */
  readonly mayMisread: () => boolean
  /** Returns the status of each machine that reports one. */
  readonly statuses?: () => ReadonlyArray<MachineStatus>
}

/**
 * Describes the schemas of a state machine. Nodes compare it with the schemas of the program that
 * wrote the log.
 *
 * @category models
 * @since 0.1.0
 */
export interface Format {
  /**
   * Must be the `apply` of the same machine. Nodes ignore a format whose `apply` differs, because a
   * wrapper may change commands.
   */
  readonly apply: StateMachine["Service"]["apply"]
  readonly command: SchemaLayout
  /** Returns whether the schema accepts a command. */
  readonly isReadable: (command: Uint8Array) => boolean
  /** Decodes a command and encodes it again. Returns `undefined` if the schema refuses it. */
  readonly reread: (command: Uint8Array) => Uint8Array | undefined
  /** `undefined` if the machine writes snapshots in its own format. */
  readonly state?: SchemaLayout
  /**
   * The state before the first command. The node replaces it with the one that the log began with.
   */
  readonly initial?: {
    /** Returns `undefined` if the schema refuses the state. */
    readonly encoded: () => Uint8Array | undefined
    readonly replace: (encoded: Uint8Array) => void
  }
}

/**
 * A typed state machine that manages its own state.
 *
 * **When to use**
 *
 * Use this if `make` doesn't fit: because the state is so large that encoding it at once would
 * block the process, or because it is in an external store.
 *
 * **Details**
 *
 * `snapshot` quickly takes a consistent copy and returns a stream that writes it later. So it keeps
 * a reference to an immutable or copy-on-write value, or opens a view of an external store that
 * doesn't change with later writes.
 *
 * **Example** (A set of names with its own snapshot format)
 *
 * ```ts
 * import { Effect, Layer, Schema, Stream } from "effect"
 * import { StateMachine } from "titan-raft"
 *
 * const Names = StateMachine.protocol({
 *   command: Schema.String,
 *   result: Schema.Boolean,
 *   query: Schema.Void,
 *   answer: Schema.Int
 * })
 *
 * const make = () => {
 *   let names: ReadonlySet<string> = new Set()
 *   return Names.serve({
 *     apply: (name) => {
 *       const isNew = !names.has(name)
 *       if (isNew) names = new Set([...names, name])
 *       return isNew
 *     },
 *     respond: () => names.size,
 *     snapshot: Effect.sync(() => {
 *       const copy = names
 *       return Stream.suspend(() => Stream.succeed(new TextEncoder().encode(JSON.stringify([...copy]))))
 *     }),
 *     restore: (content) =>
 *       Effect.map(Stream.mkUint8Array(content), (bytes) => {
 *         names = new Set(JSON.parse(new TextDecoder().decode(bytes)))
 *       })
 *   })
 * }
 *
 * // Fresh: two nodes must never share a machine.
 * const NamesLive = Layer.fresh(Layer.sync(StateMachine.StateMachine, make))
 * ```
 *
 * @see {@link protocol} whose `serve` turns it into the machine over bytes
 * @category models
 * @since 0.1.0
 */
export interface Typed<C, R, Q, A> {
  readonly apply: (command: C, at: { readonly index: LogIndex; readonly term: Term }) => R
  readonly respond: (query: Q) => A
  /**
   * Like `StateMachine.snapshot`: runs between two commands and must be quick. Its stream runs
   * later, at most once, while commands continue.
   */
  readonly snapshot: Effect.Effect<Stream.Stream<Uint8Array>>
  /**
   * Like `StateMachine.restore`: replaces the whole state. It dies with a defect if it can't read
   * the content, and should then leave the state unchanged.
   */
  readonly restore: <E>(content: Stream.Stream<Uint8Array, E>) => Effect.Effect<void, E>
}

/**
 * The commands that later versions of a program have added to its state machine.
 *
 * **When to use**
 *
 * Use this to upgrade a running cluster server by server. New commands, and commands with new
 * fields, then take effect only once all servers know them. Until then they fail with `Malformed`,
 * whose `servers` names the servers to upgrade.
 *
 * **Details**
 *
 * Clients mark these commands, so that servers without them refuse them, even if only a field is
 * new. So clients and servers must both have the new `levels` before they use the commands.
 *
 * **Example** (A counter whose second version can be reset)
 *
 * ```ts
 * import { Schema } from "effect"
 * import { StateMachine } from "titan-raft"
 *
 * const Counter = StateMachine.reducer({
 *   command: Schema.TaggedUnion({ Add: { by: Schema.Int }, Reset: {} }),
 *   state: Schema.Int,
 *   initial: 0,
 *   apply: (total, command) => command._tag === "Add" ? total + command.by : 0,
 *   levels: [({ _tag }) => _tag === "Reset"]
 * })
 * ```
 *
 * @see {@link Levels} for state machines over bytes
 * @category options
 * @since 0.2.0
 */
export interface AddedCommands<C> {
  /**
   * One function for each version that has added commands, the oldest first. It returns true for
   * the commands that this version has added. Later versions keep the functions and append theirs.
   */
  readonly levels?: ReadonlyArray<(command: C) => boolean>
}

/**
 * The codecs for the four types of a state machine's protocol.
 *
 * @category models
 * @since 0.1.0
 */
export interface Codecs<C, R, Q, A> {
  readonly command: Codec<C>
  readonly result: Codec<R>
  readonly query: Codec<Q>
  readonly answer: Codec<A>
}

/**
 * A state machine as a pure function of its state.
 *
 * @category models
 * @since 0.1.0
 */
export interface Reducer<S, C, R, Q, A> {
  readonly initial: S
  /** Must depend only on its arguments: no clock and no randomness. */
  readonly apply: (
    state: S,
    command: C,
    at: { readonly index: LogIndex; readonly term: Term }
  ) => { readonly state: S; readonly result: R }
  readonly respond: (state: S, query: Q) => A
}
