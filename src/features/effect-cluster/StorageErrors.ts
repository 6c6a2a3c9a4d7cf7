/** Turns the errors of the key-value store into those that Effect Cluster expects. */
import * as ClusterError from "effect/cluster/ClusterError"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"

/**
 * The runner's lease has ended or may end soon. `Sharding` then stops all entities of the runner.
 */
export class ShardsLost extends Schema.TaggedError<ShardsLost>()("ShardsLost", { runner: Schema.String }) {
  override get message(): string {
    return `the lease of runner ${this.runner} was not renewed in time, so other runners may get its shards: it has to release them, and begin anew`
  }
}

/** The request already has a final reply. A second one is refused, and the first one stays. */
export class ReplyExists extends Schema.TaggedError<ReplyExists>()("ReplyExists", { requestId: Schema.String }) {
  override get message(): string {
    return `not applied: request ${this.requestId} has a final reply already; read that one`
  }
}

/** A program waits for the reply to a request that is no longer in the store. */
export class RequestLost extends Schema.TaggedError<RequestLost>()("RequestLost", { requestId: Schema.String }) {
  override get message(): string {
    return `the store does not have request ${this.requestId}, as after a restored backup, a failed transaction or the end of its retention, and it may have run or not: send it again, if it may run twice`
  }
}

/** Another write has changed what a transaction depends on. */
export class TransactionConflict extends Schema.TaggedError<TransactionConflict>()("TransactionConflict", {}) {
  override get message(): string {
    return "not applied: another write has changed the messages of this transaction; run it again"
  }
}

/** Wraps an effect's errors and defects in a `PersistenceError`, as its cause. */
export const persistent = <A, E, R>(
  effect: Effect.Effect<A, E, R>
): Effect.Effect<A, ClusterError.PersistenceError, R> => ClusterError.PersistenceError.refail(effect)

/** Like `persistent`, but defects stay defects. */
export const failing = <A, E, R>(effect: Effect.Effect<A, E, R>): Effect.Effect<A, ClusterError.PersistenceError, R> =>
  Effect.mapError(effect, (cause) => new ClusterError.PersistenceError({ cause }))
