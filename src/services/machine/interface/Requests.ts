/** The commands and queries that a node passes to its state machine. */
import * as Context from "effect/Context"
import type * as Effect from "effect/Effect"
import type { LogIndex, Term } from "../../../domain/Entry.ts"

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
  /**
   * True for a part of a pack. The node copies its result, which may therefore share its memory.
   *
   * @internal
   */
  readonly isPart?: true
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
   * Lets the node apply commands while a long query goes on. Without it, all writes wait for the
   * query's answer. The query calls `detach` from its own fiber, and passes a function `copy` that
   * takes the data it needs from the state. The node runs `copy` between two batches of commands,
   * at once or when earlier long queries have ended. Afterwards the query must use only that copy,
   * and not the state. If the client gives up, the query is interrupted.
   *
   * Only a few detached queries run at the same time. A query that passes `isBrief` doesn't wait
   * for the others, and should take at most about 100 ms. If it turns out to take longer, it calls
   * `detach` again without `isBrief`, and must then give up its first copy.
   */
  readonly detach?: (copy: () => void, isBrief?: boolean) => Effect.Effect<void>
  /**
   * Like `detach`, for a query that needs no copy because it may see a later state. Any number of
   * such queries can run at the same time.
   */
  readonly leave?: Effect.Effect<void>
}

/**
 * Tells `query` of a state machine how the node got the query. It is `undefined` outside of a node.
 *
 * Use it if an answer depends on how the read was confirmed, such as an answer that only the leader
 * may give. Most machines don't need it.
 */
export const CurrentRead = Context.Reference<ReadContext | undefined>("titan/CurrentRead", {
  defaultValue: () => undefined
})
