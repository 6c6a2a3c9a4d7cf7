/**
 * Sends one HTTP request. The time limit applies to each write and each read instead of the whole
 * request, so a slow transfer goes on and a stalled one ends.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Http from "node:http"
import * as Https from "node:https"
import { duration } from "../../../services/text/Wording.ts"
import * as Failure from "./Failure.ts"

export interface Answer {
  readonly status: number
  readonly headers: Http.IncomingHttpHeaders
  /** Fails if the connection ends before the body does. */
  readonly body: Stream.Stream<Uint8Array, Failure.Failure>
}

export const silenceMsMax = 20_000

const writeBytes = 1 << 17

/** The connection is closed with the scope, unless the body was read to its end. */
export const send = Effect.fnUntraced(function*(
  method: string,
  url: URL,
  headers: Readonly<Record<string, string>>,
  body: Uint8Array
): Effect.fn.Return<Answer, Failure.Failure, Scope.Scope> {
  const silent = `${url.host} has not answered for ${duration(silenceMsMax)}. Check the endpoint and the network`
  const inTime = <A>(step: Effect.Effect<A, Failure.Failure>): Effect.Effect<A, Failure.Failure> =>
    Effect.timeoutOrElse(step, { duration: silenceMsMax, orElse: () => Effect.fail(Failure.transient(silent)) })
  const answered = Deferred.makeUnsafe<Http.IncomingMessage, Failure.Failure>()
  let isRead = false
  const request = yield* Effect.acquireRelease(
    Effect.sync(() =>
      (url.protocol === "https:" ? Https : Http).request(url, { method, headers })
        .on("response", (response) => Deferred.doneUnsafe(answered, Effect.succeed(response)))
        .on("error", (error) => Deferred.doneUnsafe(answered, Effect.fail(Failure.ofNetwork(url, error))))
    ),
    (sent) => Effect.sync(() => isRead && sent.writableEnded ? undefined : sent.destroy())
  )
  const write = Effect.gen(function*() {
    let at = 0
    for (; at + writeBytes < body.length; at += writeBytes) {
      const piece = body.subarray(at, at + writeBytes)
      // The write's own error can be ignored here, because a failed write also fails `answered`.
      yield* inTime(Effect.callback<void>((resume) => void request.write(piece, () => resume(Effect.void))))
    }
    request.end(body.subarray(at))
    return yield* inTime(Deferred.await(answered))
  })
  // Wait for the answer while still writing, because a server may refuse a request without reading
  // its body.
  const response = yield* Effect.raceFirst(write, Deferred.await(answered))
  const pieces: AsyncIterator<Uint8Array> = response[Symbol.asyncIterator]()
  const next = inTime(Effect.tryPromise({ try: () => pieces.next(), catch: (error) => Failure.ofNetwork(url, error) }))
  return {
    status: response.statusCode ?? 0,
    headers: response.headers,
    body: Stream.unfold(undefined, () =>
      Effect.map(next, (piece) => {
        isRead = piece.done === true
        return piece.done === true ? undefined : [piece.value, undefined] as const
      }))
  }
})
