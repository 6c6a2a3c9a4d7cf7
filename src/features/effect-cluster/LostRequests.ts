/**
 * Answers callers whose request is no longer stored. A restore of the store loses all requests that
 * were sent after the backup, so no entity ever replies to them.
 */
import * as Clock from "effect/Clock"
import { PersistenceError } from "effect/cluster/ClusterError"
import * as Entity from "effect/cluster/Entity"
import * as MessageStorage from "effect/cluster/MessageStorage"
import * as Reply from "effect/cluster/Reply"
import * as Snowflake from "effect/cluster/Snowflake"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Option from "effect/Option"
import { monotonicMs } from "../../services/time/MonotonicClock.ts"
import { lostRequestsMs } from "./Limits.ts"
import type { Mail } from "./Mail.ts"
import { persistent, RequestLost } from "./StorageErrors.ts"
import * as Transaction from "./Transaction.ts"

type Storage = MessageStorage.MessageStorage["Service"]

/**
 * Returns true if a caller should get an error when its request is no longer stored. Two kinds of
 * callers should not.
 *
 * The first is an entity that calls another entity. After a restore of the store, its runner loses
 * all shards, and the entity handles its own request again anyway. An error could make the entity
 * store a reply to that request first.
 *
 * The second is a caller in a pending transaction, whose request is stored only at the commit.
 */
const needsAnswer = (context: Context.Context<never>): boolean =>
  Option.isNone(Context.getOption(context, Entity.CurrentAddress)) &&
  Context.get(context, Transaction.Current)?.isPending !== true

/**
 * Wraps the storage so that a call fails with `PersistenceError` if its request is gone. The check
 * is in `repliesFor`. `Sharding` calls that for all requests that wait for another runner, or whose
 * shard this runner has lost.
 */
export const answering = (mail: Mail, storage: Storage): Effect.Effect<Storage, never, Snowflake.Generator> =>
  Effect.map(Snowflake.Generator, (ids) => {
    let lookedAt = -Infinity
    return MessageStorage.MessageStorage.of({
      ...storage,
      repliesFor: Effect.fnUntraced(function*(requests) {
        const waiting = [...requests]
        const replies = yield* storage.repliesFor(waiting)
        const now = monotonicMs(yield* Clock.Clock)
        if (now - lookedAt < lostRequestsMs) return replies
        lookedAt = now
        const answered = new Set(replies.map(({ requestId }) => requestId))
        const unanswered = waiting.filter(({ context, envelope }) =>
          !answered.has(envelope.requestId) && needsAnswer(context)
        )
        const lost = yield* persistent(
          Effect.filter(unanswered, ({ envelope }) => mail.isMissing(String(envelope.requestId)), { concurrency: 128 })
        )
        return [
          ...replies,
          ...lost.map(({ envelope: { requestId } }) => {
            const error = new PersistenceError({ cause: new RequestLost({ requestId: String(requestId) }) })
            // The cast is safe: every call of a client can fail with `PersistenceError`, although
            // the reply's schema doesn't list it.
            return new Reply.WithExit({ id: ids.nextUnsafe(), requestId, exit: Exit.fail(error) as never })
          })
        ]
      })
    })
  })
