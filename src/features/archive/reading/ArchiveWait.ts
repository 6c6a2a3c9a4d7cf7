/** Waits for an archive whose content decides whether a cluster may begin. */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Result from "effect/Result"
import { makeLogGate } from "../../../services/observation/LogGate.ts"

const firstTimeoutMs = 10_000
const pauseMs = 1000

/**
 * Repeats `request` until it succeeds. Meanwhile logs `waiting`, which says why the server waits
 * and how the operator can go on without the archive.
 */
export const untilAnswered = Effect.fnUntraced(function*<A>(
  request: Effect.Effect<A, { readonly _tag: string; readonly message: string }>,
  waiting: string
): Effect.fn.Return<A> {
  const isNews = makeLogGate()
  for (let timeoutMs = firstTimeoutMs;;) {
    const answer = yield* Effect.result(Effect.timeout(request, timeoutMs))
    if (Result.isSuccess(answer)) return answer.success
    const isLate = answer.failure._tag === "TimeoutError"
    const problem = isLate ? `no answer within ${timeoutMs / 1000} s` : answer.failure.message
    // A large archive may simply need longer.
    if (isLate) timeoutMs *= 2
    if (isNews("archive", waiting, yield* Clock.currentTimeMillis)) {
      yield* Effect.annotateLogs(Effect.logWarning(waiting), { problem })
    }
    yield* Effect.sleep(pauseMs)
  }
})
