/** Reads an object, and goes on at the same byte after a connection breaks. */
import * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import * as Failure from "./Failure.ts"
import type * as Requests from "./Requests.ts"

/**
 * For an object above this size, a broken download is retried for minutes instead of seconds,
 * because starting over would cost much.
 */
const smallBytesMax = 8 << 20

export const stream = (requests: Requests.Requests, name: string): Stream.Stream<Uint8Array, Failure.Failure> =>
  Stream.unwrap(Effect.map(Effect.scope, (outer) => {
    let at = 0
    let sizeBytes: number | undefined
    let etag: string | undefined
    let scope = Scope.forkUnsafe(outer)

    const connect = Effect.gen(function*() {
      // Resume only if the ETag is unchanged. Another server may have replaced the object, and the
      // halves of two objects must not be joined.
      const headers = at === 0 ? {} : { range: `bytes=${at}-`, ...etag !== undefined && { "if-match": etag } }
      const answer = yield* requests.open({ method: "GET", name, headers })
      if (at === 0) {
        etag = answer.headers.etag
        sizeBytes = Number(answer.headers["content-length"])
      } else if (answer.headers.etag !== etag || answer.headers["content-range"]?.startsWith(`bytes ${at}-`) !== true) {
        return yield* Effect.fail(Failure.permanent(`the download broke at byte ${at} and can't be resumed. Try again`))
      }
      return yield* Stream.toPull(answer.body)
    })
    let pull: Effect.Success<typeof connect> | undefined

    const attempt = Effect.gen(function*() {
      pull ??= yield* Scope.provide(connect, scope)
      const pieces = yield* pull
      for (const { length } of pieces) at += length
      return pieces
    })

    /**
     * Retries a failed read. The count of attempts restarts whenever bytes arrive, so that a long
     * download survives many broken connections.
     */
    const next = (attempts: number): typeof attempt =>
      Effect.catch(
        attempt,
        (failure) =>
          Cause.isDone(failure) || at === sizeBytes && at > 0 ? Cause.done() : Effect.gen(function*() {
            yield* Scope.close(scope, Exit.void)
            scope = Scope.forkUnsafe(outer)
            pull = undefined
            yield* requests.backOff(failure, attempts, at > 0 && (sizeBytes ?? 0) > smallBytesMax)
            return yield* next(attempts + 1)
          })
      )
    return Stream.fromPull(Effect.succeed(next(1)))
  }))
