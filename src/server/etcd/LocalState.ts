/**
 * Reads the local copy of the store, for the etcd methods that answer from this server's own state
 * instead of the leader's.
 */
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Schedule from "effect/Schedule"
import type * as Scope from "effect/Scope"
import * as StoreAccess from "../../layers/kv/client/StoreAccess.ts"
import { noQuery } from "../../services/node/reads/NoQuery.ts"
import type { RaftNode } from "../../services/RaftNode.ts"
import type { Call, Description, Header } from "./Call.ts"
import * as Errors from "./Errors.ts"
import { codes, EtcdError } from "./Errors.ts"

type Node = Pick<RaftNode["Service"], "read" | "readStale">

const notReady = new EtcdError({
  code: codes.unavailable,
  message: "etcdserver: the store is not ready until all members of the cluster have run this version; "
    + "try again, or run titan status to see which ones to start or to upgrade"
})

/**
 * Runs a read of this server's store. Retries briefly while the store is not ready. A new cluster's
 * store becomes ready once its servers have agreed on a feature level.
 */
export const read = <A, E extends { readonly _tag: string; readonly message: string }>(
  asked: Effect.Effect<{ readonly answer: A }, E>
): Effect.Effect<A, EtcdError> =>
  asked.pipe(
    Effect.retry({ while: StoreAccess.isNotReady, schedule: StoreAccess.untilReady }),
    Effect.map(({ answer }) => answer),
    Effect.mapError((error) => StoreAccess.isNotReady(error) ? notReady : Errors.from(error))
  )

/**
 * How long a read waits for a leader, or for this server's store to reach a revision that the
 * server has already reported to a client.
 */
const patience = "1 second"

/**
 * Returns an effect that waits until this server has caught up with a leader at least once since
 * its start. That effect fails if it has to wait longer than `patience`. A server that has just
 * started can't tell which entries of its log are committed, so its store may lack keys that
 * clients have read here before. An etcd server likewise answers no request until it has caught up.
 */
export const untilCaughtUp = (
  node: Pick<Node, "read">
): Effect.Effect<Effect.Effect<void, EtcdError>, never, Scope.Scope> => {
  const isCaughtUp = Latch.makeUnsafe()
  const caughtUp = Effect.retry(node.read(noQuery, { consistency: "follower" }), Schedule.spaced("50 millis"))
  const waited = Effect.timeoutOrElse(isCaughtUp.await, {
    duration: patience,
    orElse: () => Effect.fail(Errors.noLeader())
  })
  return Effect.as(
    Effect.forkScoped(Effect.andThen(caughtUp, isCaughtUp.open)),
    Effect.suspend(() => Latch.isOpen(isCaughtUp) ? Effect.void : waited)
  )
}

/**
 * Reads this server's store once it has reached the highest revision that this server has sent in a
 * response (`told`). Clients expect to find their own writes at the same server. `ask` gets that
 * revision as `minIndex`. If the store is still behind after `patience`, as it can be without a
 * leader, it answers from the state that it has.
 */
export const readTold = <
  A extends { readonly revision: number },
  E extends { readonly _tag: string; readonly message: string }
>(
  { caughtUp, told }: Pick<Call, "caughtUp" | "told">,
  ask: (options: { readonly minIndex: number }) => Effect.Effect<{ readonly answer: A }, E>
): Effect.Effect<A, EtcdError> =>
  Effect.flatMap(caughtUp, () => {
    const minIndex = told()
    // Try without a time limit first. Most answers are new enough at once, and setting up the limit
    // would cost more than the read.
    return Effect.filterOrElse(
      read(ask({ minIndex: 0 })),
      (answer) => answer.revision >= minIndex,
      (answer) =>
        Effect.timeoutOrElse(read(ask({ minIndex })), { duration: patience, orElse: () => Effect.succeed(answer) })
    )
  })

/**
 * Reads this server's store at a past revision. This server may have sent that revision in a
 * response from the leader before applying it locally. The read then waits for the revision,
 * instead of refusing it as a future one. If the wait is too long, the error is "request timed
 * out", after which clients retry.
 */
export const readAt = <A, E extends { readonly _tag: string; readonly message: string }>(
  { caughtUp, told }: Pick<Call, "caughtUp" | "told">,
  revision: number,
  ask: (options: { readonly minIndex: number }) => Effect.Effect<{ readonly answer: A }, E>
): Effect.Effect<A, EtcdError> =>
  Effect.flatMap(caughtUp, () =>
    Effect.timeoutOrElse(read(ask({ minIndex: Math.min(revision, told()) })), {
      duration: patience,
      orElse: () => Effect.fail(Errors.timedOut())
    }))

const nothing: Description = {
  _tag: "Description",
  revision: 0,
  compactedRevision: 0,
  keys: 0,
  leases: 0,
  bytes: 0,
  historyBytes: 0
}

/**
 * Returns the size and the last revision of this server's store. If the store can't answer and
 * there is no leader, it describes an empty store instead of failing. That way, operators still get
 * the status of a server that has restarted and has no leader.
 */
export const describe = (node: RaftNode["Service"]): Effect.Effect<Description, EtcdError> =>
  Effect.catch(
    read(StoreAccess.direct(node).readStale({ _tag: "Describe" }, ["Description"])),
    (error) =>
      Effect.flatMap(
        node.status,
        ({ leaderId }) => leaderId === undefined ? Effect.succeed(nothing) : Effect.fail(error)
      )
  )

/**
 * Returns the store's description, or an empty one if the store is not ready. It is for responses
 * that are not about keys. A new cluster's store isn't ready while a member is still missing, and
 * operators need these responses to find out which one.
 */
export const summary = ({ described }: Pick<Call, "described">): Effect.Effect<Description, EtcdError> =>
  Effect.catchIf(described, (error) => error === notReady, () => Effect.succeed(nothing))

/** Returns a header with the last revision of this server's store. */
export const header = (call: Pick<Call, "described" | "header">): Effect.Effect<Header, EtcdError> =>
  Effect.map(summary(call), ({ revision }) => call.header(revision))

/** The time limit of `catchUp`. It is well below the 5 seconds for which clients often wait. */
const confirmationPatience = "2 seconds"

/**
 * Waits until this server has applied everything that was acknowledged before. If no leader
 * confirms that in time, it succeeds anyway, and the caller reads older state. Operators need
 * answers most when a majority has failed.
 */
export const catchUp = (node: Node): Effect.Effect<void> =>
  Effect.ignore(Effect.timeout(node.read(noQuery, { consistency: "follower" }), confirmationPatience))

/** Like `catchUp`, but fails if this server has not caught up with any leader since its start. */
export const catchUpOrFail = (call: Pick<Call, "caughtUp" | "catchUp">): Effect.Effect<void, EtcdError> =>
  Effect.andThen(call.caughtUp, call.catchUp)
