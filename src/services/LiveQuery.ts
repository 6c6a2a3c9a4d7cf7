/**
 * Follows a query from a browser, through a streaming procedure of your own API. This module
 * imports no server code.
 *
 * @since 0.7.0
 */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Predicate from "effect/Predicate"
import type { RpcClientError } from "effect/rpc/RpcClientError"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import type { MachineError } from "./procedures/MachineError.ts"
import * as Backoff from "./time/Backoff.ts"

/**
 * The reasons of `MachineError` after which the stream is resumed. `SubscriptionFailed` is included
 * because its cause may be temporary, as when a server has too many subscriptions, and the browser
 * isn't told the cause.
 */
const passingReasons: ReadonlySet<unknown> = new Set<MachineError["reason"]>([
  "DeadlineExceeded",
  "NoLeader",
  "Overloaded",
  "SubscriptionFailed"
])

const isPassing = (error: unknown): boolean =>
  Predicate.isTagged(error, "RpcClientError") ||
  (Predicate.isTagged(error, "MachineError") && Predicate.hasProperty(error, "reason") &&
    passingReasons.has(error.reason))

/**
 * Returns true if the stream ended with a temporary error or an interruption. A server interrupts
 * its streams when it stops. `Stream.retry` alone would mistake that for an interruption of the
 * caller's own fiber, and end the stream.
 */
const canResume = (cause: Cause.Cause<unknown>): boolean =>
  cause.reasons.every((reason) =>
    Cause.isInterruptReason(reason) || (Cause.isFailReason(reason) && isPassing(reason.error))
  )

/**
 * Logs a retry. A `MachineError` is logged as a warning, because it keeps recurring while no server
 * can serve the query.
 */
const logResumption = (cause: Cause.Cause<unknown>): Effect.Effect<void> =>
  Predicate.isTagged(Cause.squash(cause), "MachineError")
    ? Effect.logWarning("a live query has failed, and begins again", cause)
    : Effect.logDebug("a live query begins again", cause)

const pauses = Schedule.jittered(Backoff.growing({ firstMs: 250, longestMs: 2000 }))

/**
 * Calls a streaming procedure again whenever its connection is lost, its server interrupts it, or
 * it fails with a temporary `MachineError`. It never gives up. The pauses between the attempts grow
 * to two seconds.
 *
 * **Details**
 *
 * Use it for a procedure whose handler returns a machine's `watch`. Each call begins with the
 * present answer, so the page may get an answer twice, but never an older one.
 *
 * The temporary reasons are `DeadlineExceeded`, `NoLeader`, `Overloaded` and `SubscriptionFailed`.
 * Each logs a warning. Any other error or a defect fails the stream. If the handler's stream ends,
 * so does this one.
 *
 * **Example** (A page that follows a price)
 *
 * ```ts
 * import { Console, Effect, Schema, Stream } from "effect"
 * import { Rpc, RpcClient, RpcGroup } from "effect/rpc"
 * import * as LiveQuery from "titan-raft/LiveQuery"
 *
 * const Api = RpcGroup.make(Rpc.make("WatchPrice", { payload: { lot: Schema.Int }, success: Schema.Int, stream: true }))
 *
 * export const page = Effect.gen(function*() {
 *   const client = yield* RpcClient.make(Api)
 *   yield* Stream.runForEach(LiveQuery.follow(client.WatchPrice({ lot: 1 })), Console.log)
 * })
 * ```
 *
 * @category combinators
 * @since 0.7.0
 */
export const follow = <A, E, R>(stream: Stream.Stream<A, E, R>): Stream.Stream<A, Exclude<E, RpcClientError>, R> =>
  stream.pipe(
    Stream.catchCause((cause) => Stream.fail(cause)),
    Stream.retry(($) =>
      $(pauses).pipe(
        Schedule.while(({ input }) => canResume(input)),
        Schedule.tap(({ input }) => logResumption(input))
      )
    ),
    // Lost connections were retried above, so this cause contains no `RpcClientError`.
    Stream.catch((cause) => Stream.failCause(cause as Cause.Cause<Exclude<E, RpcClientError>>))
  )
