/** The optional members of a state machine, by their purpose. */
import type * as Effect from "effect/Effect"
import type * as Stream from "effect/Stream"
import type { EntryId, LogIndex } from "../../../domain/Entry.ts"
import type { Renumbering } from "../../../domain/Numbering.ts"
import type { ProposeError, Role, SubscriptionFailed } from "../../errors/RaftErrors.ts"
import type { Limit } from "../../status/Limit.ts"
import type { MachineStatus } from "../../status/MachineStatus.ts"
import type { SchemaLayout } from "../encoding/SchemaLayout.ts"
import type { CommandChecks, Gate, LenientReading } from "./CommandChecks.ts"
import type { WordsFor } from "./MachineNames.ts"
import type { ApplyToStore, Committed, RequestKind } from "./Requests.ts"
import type { StateHashing } from "./StateHashing.ts"

/**
 * All optional members of a state machine. A node works without them.
 *
 * @category models
 * @since 0.3.0
 */
export interface Extensions extends BackgroundWork, Admission, OwnFiles, SharedLog, Upgrades, Diagnostics {}

/**
 * Optional members for work that outlasts a request.
 *
 * @category models
 * @since 0.3.0
 */
export interface BackgroundWork {
  /**
   * Answers a request with a stream, such as the changes of some keys. Every server serves
   * subscriptions, from the state that it has applied. The stream reads the state only between two
   * batches of commands. It must never keep `apply` waiting while it waits for the subscriber.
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
}

/**
 * Optional members that refuse requests before they reach the log.
 *
 * @category models
 * @since 0.3.0
 */
export interface Admission {
  /**
   * Returns the role that a client's token needs for a request. By default, commands need `write`,
   * and queries and subscriptions need `read`. The machine can only require more, such as `write`
   * for a query that has an effect.
   */
  readonly roleFor?: (kind: RequestKind, request: Uint8Array) => Role | undefined
  /**
   * Returns true if the leader must refuse this command, because the command needs more room than
   * the limit of the state leaves. The error is `DiskFull` with `isStoreFull`. Called before the
   * command is written to the log, so servers may have different limits. It should be quick,
   * because it is called for every command.
   */
  readonly isFullFor?: (command: Uint8Array) => boolean
  /**
   * Returns true for a command that doesn't make the state larger. The leader accepts such a
   * command even when the memory is full.
   */
  readonly shrinks?: (command: Uint8Array) => boolean
}

/**
 * Optional members for a machine that keeps its state on disk.
 *
 * @category models
 * @since 0.3.0
 */
export interface OwnFiles {
  /**
   * Opens the files of a machine that keeps its state on disk. The node calls it once, before
   * anything else. It returns the index of the last entry that the files contain, and the node
   * takes no snapshot before that entry. If `isInLog` returns false for that entry, the files may
   * belong to another cluster, and `reopen` must return 0.
   */
  readonly reopen?: (isInLog: (entry: EntryId) => boolean) => Effect.Effect<LogIndex>
  /** Runs after a snapshot has failed. The snapshot's stream may never have started. */
  readonly onSnapshotFailed?: Effect.Effect<void>
  /** Dies with a `StorageError` once the machine can't trust its files. The node then stops. */
  readonly halted?: Effect.Effect<never>
  /**
   * Returns how long the machine's current work may take before the node treats it as stalled. A
   * leader whose machine has stalled gives up its leadership. The default is two election timeouts.
   */
  readonly patienceMs?: () => number
}

/**
 * Optional members for the key-value store and the machines beside it.
 *
 * @category models
 * @since 0.3.0
 */
export interface SharedLog {
  /** Describes the machines that share the log with this one. Only the key-value store has it. */
  readonly machines?: NamedMachines
  /**
   * Returns the store command that a command of this machine contains, if any. `apply` may pass it
   * once to its argument `store`, with the index and term of the outer command. The machine and the
   * key-value store then change atomically.
   */
  readonly storeCommandOf?: (command: Uint8Array) => Uint8Array | undefined
  /**
   * Tells a machine beside the key-value store the feature level of the store. It is called at the
   * same times as `Levels.onLevel`, even before the cluster has opened the machine (see
   * `NamedMachines`).
   */
  readonly onStoreLevel?: (level: number) => void
}

/**
 * Optional members that carry a state into a new version of the program, or into a new cluster.
 *
 * @category models
 * @since 0.3.0
 */
export interface Upgrades {
  /** Coordinates new commands in a cluster that is being upgraded. */
  readonly levels?: Levels
  /**
   * Describes the schemas, so that a node detects a new version of the program that can't read its
   * log. `make` and `protocol` provide it.
   */
  readonly format?: Format
  /**
   * Distinguishes this cluster from an earlier one with the same id or the same log indices, as
   * after a restore.
   */
  readonly timelines?: Timelines
  /**
   * Changes the log indices that the state contains. A machine needs this if it stores the indices
   * of commands, and clients use them later, as they use the revisions of the key-value store. A
   * machine from `StateMachine.make` renumbers only its events, but you can decorate its service.
   *
   * After the other servers are lost, `titan recover` makes one server the only member of a new
   * cluster. That server calls this function once: after its old log is applied, and before the
   * first request. The lost servers may have had other commands at the last indices of that log,
   * and their clients may still hold these indices. So add `by` to every index in the state that is
   * above `after`. The order of the indices stays the same.
   */
  readonly renumber?: (renumbering: Renumbering) => Effect.Effect<void>
}

/**
 * Optional members that show the state to operators and tests.
 *
 * @category models
 * @since 0.3.0
 */
export interface Diagnostics {
  /** Describes a machine beside the key-value store in the server's status. It should be quick. */
  readonly status?: () => Omit<MachineStatus, "name">
  /**
   * Returns the limits of the state that this server keeps, and how much of each is in use, for
   * `titan status`, metrics and the log. It should be quick.
   */
  readonly limits?: () => ReadonlyArray<Limit>
  /**
   * Turns on checks of the machine's own functions. `TestCluster` uses it, and `make` provides it.
   * `report` gets each problem and, if an invariant is broken, the invariant's name. `observe` sees
   * each command that succeeds. Servers that pass the same `cluster` object compare what `apply`
   * returns for each command.
   */
  readonly audit?: (
    report: (problem: string, invariant?: string) => void,
    observe?: (state: unknown, change: Change) => void,
    cluster?: object
  ) => void
  /** Describes commands and the state for the visualization of a test run. `make` provides it. */
  readonly inspect?: Inspection
  /** Lets the servers notice that their states differ. `make` provides it. */
  readonly stateHashing?: StateHashing
}

/**
 * Describes the node that serves a subscription.
 *
 * @category models
 * @since 0.2.0
 */
export interface SubscriptionContext {
  /** The `query` of this machine with all its decorators. Nodes always provide it. */
  readonly query?: ((query: Uint8Array) => Effect.Effect<Uint8Array>) | undefined
  /** The id of this server's cluster. A position in the stream is valid only in this cluster. */
  readonly clusterId: string
  /**
   * Returns a stream with which a subscription waits for the cluster's timeline (see `Timelines`).
   * It ends when the timeline has begun in the state of this server, or when it can't begin until a
   * member is upgraded. If it has to wait, it first emits an empty message, so that the client
   * learns that its subscription is open. Nodes always provide it.
   */
  readonly timeline?: () => Stream.Stream<Uint8Array>
  /**
   * Returns the index at which the cluster's timeline began, or 0 if it has not begun. Machines
   * beside the store get it.
   *
   * @since 0.8.0
   */
  readonly timelineStart?: () => LogIndex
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
 * The state machines that share the log with the key-value store, by name.
 *
 * **Details**
 *
 * A server can't skip the commands of a machine that it doesn't have. So each server tells the
 * others which machines it has, and the leader opens a machine by an entry of the log once every
 * member has it. A machine takes no commands before that entry, and none after an entry with which
 * an operator has dropped it.
 *
 * @category models
 * @since 0.2.0
 */
export interface NamedMachines {
  /** The machines of this program, and the highest feature level that it supports for each. */
  readonly supported: Readonly<Record<string, number>>
  /**
   * Returns the name of the machine that a command is for, and the feature level of that machine
   * which the command needs. Returns `undefined` for a command to the store. `isReady` is false if
   * the command would have no effect now, or could be misread.
   */
  readonly neededFor: (
    command: Uint8Array
  ) => {
    readonly name: string
    readonly level: number
    readonly isReady: boolean
    /** True if the machine is open at this level, even if its schema has yet to be declared. */
    readonly isInForce?: boolean
    /**
     * The reason to refuse the command, whatever the members support.
     *
     * @internal
     */
    readonly problem?: string | undefined
  } | undefined
  /**
   * Returns the placeholder that the log gets instead of a session's command with a `problem`.
   *
   * @internal
   */
  readonly voided?: (command: Uint8Array) => Uint8Array
  /** Returns the reply to a command that a leader must not append for a client. */
  readonly refusalOf: (command: Uint8Array) => Uint8Array | undefined
  /**
   * Returns a command that opens a machine, raises its feature level or declares its schema, if one
   * of these is due. `members` returns the `supported` of each member. `demanded` maps the name of
   * a machine to the level that its commands have asked for.
   */
  readonly opening: (
    members: () => ReadonlyArray<Readonly<Record<string, number>>>,
    demanded?: ReadonlyMap<string, number>
  ) => Uint8Array | undefined
  /**
   * Checks the commands in the log that are not yet applied. Returns the reason why this program
   * would lose or misread one of them, if any. Throws a `StorageError` if the program lacks a
   * machine. After the index `trustedFrom`, a command may fail this program's schema checks,
   * because the leader that appended it has checked it.
   */
  readonly problemWith: (
    commands: ReadonlyArray<Pick<Committed, "index" | "command">>,
    trustedFrom?: LogIndex
  ) => string | undefined
  /**
   * Like `problemWith`, for machines whose `apply` the program has wrapped.
   *
   * @internal
   */
  readonly rehearse?: (commands: ReadonlyArray<Committed>) => Effect.Effect<string | undefined>
  /** @internal */
  readonly wordsFor?: WordsFor
  /**
   * Returns true if a machine of this program could misread commands that are already applied,
   * because they were written with another schema.
   */
  readonly mayMisread: () => boolean
  /** Returns the status of each machine that reports one. */
  readonly statuses?: () => ReadonlyArray<MachineStatus>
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
   * If true, the leader raises the level only when a command needs it, so that a rollback to the
   * previous program stays possible until then. A new cluster still starts at the highest level.
   */
  readonly risesOnDemand?: boolean
  /**
   * Called when entry `index` has raised the level, between the commands before and after it. It is
   * also called after each `restore` of a state whose level is above 0, with that level and the
   * index of the entry that raised it.
   *
   * So the machine need not store the level. But if it changes its state here, it must be able to
   * see in the state that the change is already made. Otherwise servers that start from a snapshot
   * make it twice.
   */
  readonly onLevel?: (level: number, index: LogIndex) => void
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
   * The `apply` that reads these commands. Nodes compare it with the machine's `apply` to detect a
   * wrapper. If the wrapped machine comes from `make` or `protocol`, they check the commands that
   * the wrapper passes on. For any other wrapped machine, they ignore this format.
   */
  readonly apply: (commands: ReadonlyArray<Committed>, store?: ApplyToStore) => Effect.Effect<ReadonlyArray<Uint8Array>>
  /** @internal */
  readonly gate?: Gate
  /** @internal */
  readonly checks?: CommandChecks
  readonly command: SchemaLayout
  /** Returns whether the schema accepts a command. */
  readonly isReadable: (command: Uint8Array) => boolean
  /** Decodes a command and encodes it again. Returns `undefined` if the schema refuses it. */
  readonly reread: (command: Uint8Array) => Uint8Array | undefined
  /** @internal */
  readonly lenient?: LenientReading
  /** `undefined` if the machine writes snapshots in its own format. */
  readonly state?: SchemaLayout
  /**
   * The state before the first command. The node calls `replace` with the initial state that the
   * log began with, because this program's `initial` may differ from it.
   */
  readonly initial?: {
    /** Returns `undefined` if the schema refuses the state. */
    readonly encoded: () => Uint8Array | undefined
    readonly replace: (encoded: Uint8Array) => void
    /**
     * Like `encoded`, but also for a state that the schema refuses. Servers of low feature levels
     * can't read the result, so it is only for this server's own disk.
     *
     * @internal
     */
    readonly encodedEvenIfUnfit?: () => Uint8Array | undefined
    /**
     * Dies if this program can't read the state, or would drop data of the `LostPart`. It doesn't
     * change the machine.
     *
     * @internal
     */
    readonly tryReading?: (encoded: Uint8Array) => Effect.Effect<void>
  }
}

/**
 * Gives a cluster a new *timeline* each time that it is created, restored or recovered. A timeline
 * has an id of its own, which is kept in the state of the machine.
 *
 * **Details**
 *
 * A leader that finds no timeline of its cluster writes the command `begin` before the first
 * command of a client, once the feature level allows it. Requests wait until then, unless that
 * level can't rise. Subscriptions wait only if the machine uses `SubscriptionContext.timeline`.
 *
 * @category models
 * @since 0.2.0
 */
export interface Timelines {
  /** Returns the id of the present timeline, or `undefined` if it has not begun in this cluster. */
  readonly idIn: (clusterId: string) => string | undefined
  /**
   * Returns the index of the command that began the present timeline, or 0 if the cluster was
   * upgraded from a version without timelines. Client sessions from an earlier timeline have ended.
   */
  readonly beganAt?: (clusterId: string) => LogIndex
  /**
   * Returns the command that begins a timeline. It must change nothing if the timeline of this
   * cluster has begun, because several leaders may write it.
   */
  readonly begin: (timeline: { readonly id: string; readonly clusterId: string; readonly timeMs: number }) => Uint8Array
  /** Returns true for a command that `begin` has made. Nodes refuse such commands from clients. */
  readonly isBeginning: (command: Uint8Array) => boolean
}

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
   * Captures the present state, and must be quick. The returned function gives that state, even if
   * it is called after later commands.
   */
  readonly state: () => () => unknown
}
