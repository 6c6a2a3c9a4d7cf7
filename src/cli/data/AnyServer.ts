/** HTTP requests that any one server can answer. */
import * as Clock from "effect/Clock"
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import type * as HttpClientResponse from "effect/http/HttpClientResponse"
import * as Result from "effect/Result"
import type { Security } from "../../layers/client-protocol/RaftClientHttp.ts"
import { propertiesOf } from "../../support/Properties.ts"
import * as Client from "../Client.ts"
import { CommandFailed, failed, unavailable } from "../ExitCodes.ts"

/** A request to one server has failed. If `isPassing`, a later attempt may succeed. */
export class FailedAttempt
  extends Data.TaggedError("FailedAttempt")<{ readonly reason: string; readonly isPassing: boolean }>
{}

const pauseMs = 250

/** Converts a response that is no success into an error. */
export const readRefusal = Effect.fnUntraced(function*(response: HttpClientResponse.HttpClientResponse) {
  const text = yield* Effect.orElseSucceed(response.text, () => "")
  const { _tag, message }: { readonly _tag?: string; readonly message?: string } = yield* Effect.try({
    try: () => propertiesOf(JSON.parse(text)),
    catch: () => new FailedAttempt({ reason: `it answered ${response.status}`, isPassing: false })
  })
  if (response.status === 401 || response.status === 403) {
    return yield* new CommandFailed({ exitCode: failed, message: message ?? "refused", ...(_tag ? { tag: _tag } : {}) })
  }
  const reason = message === undefined || message === "" ? _tag ?? `it answered ${response.status}` : message
  return yield* new FailedAttempt({ reason, isPassing: response.status === 503 })
})

/**
 * Asks the servers one after the other, and returns the first successful result. If all fail, but
 * at least one for a temporary reason, it asks them all again, for up to `waitMs`. `explain` builds
 * the error message if none succeeds.
 */
export const askInTurn = Effect.fnUntraced(function*<A, R>(
  flags: Client.Flags & { readonly waitMs: number },
  ask: (url: string, security: Security) => Effect.Effect<A, FailedAttempt | CommandFailed, R>,
  explain: (reasons: string, isPassing: boolean) => string
): Effect.fn.Return<A, CommandFailed, R> {
  const { endpoints, security } = yield* Client.findServers(flags, flags.waitMs)
  const untilMs = (yield* Clock.currentTimeMillis) + flags.waitMs
  for (;;) {
    const failures: Array<{ readonly url: string; readonly why: FailedAttempt }> = []
    for (const url of endpoints) {
      const result = yield* Effect.result(ask(url, security))
      if (Result.isSuccess(result)) return result.success
      if (result.failure._tag !== "FailedAttempt") return yield* result.failure
      failures.push({ url, why: result.failure })
    }
    const isPassing = failures.some(({ why }) => why.isPassing)
    if (!isPassing || (yield* Clock.currentTimeMillis) + pauseMs > untilMs) {
      const message = explain(failures.map(({ url, why }) => `${url}: ${why.reason}`).join("; "), isPassing)
      return yield* new CommandFailed({ exitCode: unavailable, message, tag: "Unavailable" })
    }
    yield* Effect.sleep(pauseMs)
  }
})
