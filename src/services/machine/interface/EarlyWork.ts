/**
 * The interfaces for *early work*: a leader runs a command, such as a write to a SQL database,
 * before it appends anything to the log. The log then gets the effect of the command instead of the
 * command.
 */
import * as Effect from "effect/Effect"
import type * as Exit from "effect/Exit"
import type * as Stream from "effect/Stream"
import type { LogIndex, Term } from "../../../domain/Entry.ts"
import type { ProposeError, ReadError, SessionExpired } from "../../errors/RaftErrors.ts"
import type { StorageError } from "../../Storage.ts"
import type { DiskAccess } from "./DiskUse.ts"

export type Ending = Exit.Exit<Uint8Array, ProposeError | SessionExpired>

/** A client's command. The machine ends it by one call of `append` or `answer`. */
export interface EarlyCommand {
  readonly command: Uint8Array
  /**
   * Tells the node that the client can poll for the result. If the command takes long, the node may
   * then answer `Reply.running`, and the client sends the command again.
   */
  readonly allowPolling: () => void
  /**
   * Returns false if the client's last request for this command is so long ago that the client has
   * probably given up.
   */
  readonly isAwaited: () => boolean
  /**
   * Appends `entry` to the log instead of the command, under the command's session. The result of
   * the entry is the client's answer. Entries reach the log in the order of these calls.
   */
  readonly append: (entry: Uint8Array, onEnd: () => void) => void
  /** Answers without the log. The command must have had no effect, because it may arrive again. */
  readonly answer: (ending: Ending) => void
}

/**
 * Above this length, a command counts as large. The node then checks its size with `sizesOf`, and
 * allows such commands only a part of its memory for early work.
 */
export const smallBytesMax = 1 << 20

export interface EarlyWork {
  /** Returns false if a command has no early work, and goes into the log unchanged. */
  readonly isEarly: (command: Uint8Array) => boolean
  /**
   * Returns a placeholder to append instead of a refused command. It is addressed to the same
   * machine, but no version of the machine can read it.
   */
  readonly voided: (command: Uint8Array) => Uint8Array
  /**
   * Returns the size of the command's part that goes into the log unchanged (`loggedBytes`), and
   * the size limit for the rest (`bytesMax`).
   */
  readonly sizesOf?: (command: Uint8Array) => { readonly bytesMax: number; readonly loggedBytes: number } | undefined
  /**
   * Returns true if a command continues work for which other commands may be waiting, such as an
   * open transaction. The node doesn't count such a command as large (see `smallBytesMax`).
   */
  readonly isContinuation?: (command: Uint8Array) => boolean
  /**
   * Runs a command. If a client repeats a command whose answer its session has kept, the node
   * doesn't call this again.
   */
  readonly run: (command: EarlyCommand) => void
  /**
   * Returns an effect that prepares the followers for a planned transfer of leadership, or
   * `undefined` if they need no preparation.
   */
  readonly beforeTransfer: () => Effect.Effect<unknown> | undefined
  /**
   * Stops new transactions until `resume`. Returns an effect that waits for the open transactions
   * to end, or `undefined` if there are none.
   */
  readonly drain: () => Effect.Effect<unknown> | undefined
  readonly resume: (afterMs: number) => void
}

/** Runs the given waits at the same time. Returns `undefined` without any wait. */
export const together = (
  waits: ReadonlyArray<Effect.Effect<unknown> | undefined>
): Effect.Effect<unknown> | undefined => {
  const all = waits.filter((wait) => wait !== undefined)
  return all.length === 0 ? undefined : Effect.all(all, { concurrency: "unbounded" })
}

/**
 * The longest wait for `beforeTransfer` and `drain`. It is shorter than the default deadline of
 * clients.
 */
export const preparationMsMax = 3000

/** The functions of a node that a machine with early work uses. */
export interface NodeAccess {
  readonly disk?: DiskAccess | undefined
  readonly term: () => Term
  /**
   * Returns true while this server must answer no reads, because its state differs from the
   * majority's.
   */
  readonly hasDiverged: () => boolean
  /** Appends a command of the machine itself. It waits while the log is nearly full. */
  readonly append: (entry: Uint8Array) => Effect.Effect<Uint8Array, ProposeError | SessionExpired>
  /** Succeeds when a majority has confirmed that this server leads. */
  readonly confirm: Effect.Effect<unknown, ReadError>
  /** Asks the key-value store of this server. */
  readonly askStore: (query: Uint8Array) => Effect.Effect<Uint8Array, unknown>
  /** Transfers the leadership at once, if another server can take it. */
  readonly handOver: Effect.Effect<void>
  /** Takes a snapshot. The node reports a failure itself. */
  readonly requestSnapshot: Effect.Effect<void>
  /** Passes the machine's content in the latest snapshot to `read`, if it has any. */
  readonly readSnapshot: (
    read: (content: Stream.Stream<Uint8Array, StorageError>) => Effect.Effect<void, StorageError>
  ) => Effect.Effect<void, StorageError>
  /**
   * Returns this machine's command at a log index, if there is one and the log still has that
   * entry.
   */
  readonly commandAt: (index: LogIndex) => { readonly term: Term; readonly command: Uint8Array } | undefined
}
