/**
 * The client side of the call `Subscribe`. It opens subscriptions a few at a time and decodes the
 * batches of messages.
 */
import type * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Pull from "effect/Pull"
import { RpcClientError } from "effect/rpc/RpcClientError"
import * as Semaphore from "effect/Semaphore"
import * as Stream from "effect/Stream"
import { SubscriptionFailed } from "../../../services/errors/RaftErrors.ts"
import type { Lost } from "../../../services/RaftClient.ts"
import * as ByteLists from "../../wire/ByteLists.ts"

/**
 * The most batches of messages that wait for the reader of a subscription. The server sends the
 * next one while the reader works.
 */
const batchesMax = 2

/**
 * The most subscriptions that are being opened at a time on one connection. Thousands at once would
 * delay the server's answers to pings. The client would then take the server for dead, reconnect,
 * and open all subscriptions again.
 */
const openingsMax = 128

/**
 * Opens a subscription with a permit from `openings`, and holds that permit until the server has
 * confirmed the subscription.
 */
const inTurn = <E>(
  openings: Semaphore.Semaphore,
  batches: Stream.Stream<Uint8Array, E>
): Stream.Stream<Uint8Array, E> =>
  Stream.unwrap(Effect.gen(function*() {
    const confirmed = Effect.flatMap(
      Stream.toPull(batches),
      (pull) => Pull.catchDone(Effect.map(pull, (first) => ({ first, pull })), () => Effect.undefined)
    )
    const opened = yield* openings.withPermit(confirmed)
    return opened === undefined
      ? Stream.empty
      : Stream.concat(Stream.fromArray(opened.first), Stream.fromPull(Effect.succeed(opened.pull)))
  }))

/** Turns a defect, with which the server answers if its code has failed, into an error. */
const parseRefusal = (defect: unknown): SubscriptionFailed => {
  const text = defect instanceof Error ? defect.message : String(defect)
  return new SubscriptionFailed({ reason: "Refused", message: `the server has failed on this request: ${text}` })
}

/**
 * Returns the function that subscribes on one connection. `call` sends the request, and `lost`
 * handles the end of the connection.
 */
export const make = <E>(
  call: (
    request: Uint8Array,
    options: { readonly streamBufferSize: number }
  ) => Stream.Stream<Uint8Array, E | RpcClientError>,
  lost: (cause: Cause.Cause<unknown>) => Effect.Effect<never, Lost>
) => {
  type Failure = Exclude<E, RpcClientError> | SubscriptionFailed | Lost
  const openings = Semaphore.makeUnsafe(openingsMax)
  const failed = (cause: Cause.Cause<E | RpcClientError>): Stream.Stream<never, Failure> => {
    const [reason] = cause.reasons
    if (reason?._tag === "Die") return Stream.fail(parseRefusal(reason.defect))
    return reason?._tag === "Fail" && !(reason.error instanceof RpcClientError)
      ? Stream.fail(reason.error as Exclude<E, RpcClientError>)
      : Stream.fromEffect(lost(cause))
  }
  return (request: Uint8Array): Stream.Stream<Uint8Array, Failure> => {
    return inTurn(openings, call(request, { streamBufferSize: batchesMax })).pipe(
      // Copy each message, so that keeping one doesn't keep the whole batch in memory.
      Stream.map((batch) => ByteLists.decode(batch, Infinity).map((message) => new Uint8Array(message))),
      Stream.flattenIterable,
      Stream.catchCause(failed)
    )
  }
}
