/**
 * Responses for HTTP handlers that fail with an error of Titan. Titan's own API sends the same
 * responses (`docs/reference/errors.md`). `ErrorTable.ts` has their statuses.
 *
 * Effect's HTTP server gets an error's response through the interface `HttpServerRespondable`.
 * Errors that don't implement it give an empty 500. `Unauthorized` is such an error, because it
 * means that Titan refuses the handler's own program, which is no fault of the HTTP client.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerRespondable from "effect/http/HttpServerRespondable"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as ErrorTable from "./ErrorTable.ts"

export const symbol: typeof HttpServerRespondable.symbol = HttpServerRespondable.symbol

type Response = Effect.Effect<HttpServerResponse.HttpServerResponse>

/** The fields of an error's JSON body. */
interface Body {
  readonly _tag: ErrorTable.Tag
  readonly outcome?: Outcome
  readonly [field: string]: unknown
}

/** Returns a response with this body, and with the status of its tag. */
export const json = (
  body: Body,
  headers: Readonly<Record<string, string>> = {}
): HttpServerResponse.HttpServerResponse =>
  HttpServerResponse.jsonUnsafe(body, { status: ErrorTable.statusOf(body), headers })

/** The header for a request that may succeed a second later. Every 503 has it. */
export const retryAfter = { "retry-after": "1" }

/** Like `json`, but forbids caching, because the same request may succeed later. */
export const respond = (body: Body, headers: Readonly<Record<string, string>> = {}): Response =>
  Effect.sync(() =>
    json(body, { "cache-control": "no-store", ...(ErrorTable.statusOf(body) === 503 ? retryAfter : {}), ...headers })
  )

/** Responds with the error's tag, the named fields and its outcome. */
export const respondWith = <E extends { readonly _tag: ErrorTable.Tag; readonly outcome: Outcome }>(
  error: E,
  ...fields: ReadonlyArray<keyof E>
): Response =>
  respond({
    _tag: error._tag,
    ...Object.fromEntries(fields.map((name) => [name, error[name]])),
    outcome: error.outcome
  })

export type Outcome = "not-applied" | "unknown"

/**
 * Returns the outcome to report when a server refuses a request without looking into the log. For a
 * request in a session it is unknown, because an earlier attempt with the same number may have been
 * applied.
 */
export const refusedOutcome = ({ headers }: Pick<HttpServerRequest.HttpServerRequest, "headers">): Outcome =>
  headers["titan-session"] === undefined ? "not-applied" : "unknown"

/**
 * The facts about the present request that `redirect` needs: the outcome to report, and the
 * request's URL at another server.
 */
class Redirected extends Context.Reference<{
  readonly outcome: Outcome
  readonly urlAt: (id: string) => string | undefined
}>("titan/services/Redirected", {
  defaultValue: () => ({ outcome: "not-applied", urlAt: () => undefined })
}) {}

/** Redirects the request to the leader, if its URL is known. */
export const redirect = (leader: string | undefined): Response =>
  Effect.flatMap(Redirected, ({ outcome, urlAt }) => {
    const location = leader === undefined ? undefined : urlAt(leader)
    return location === undefined
      ? respond({ _tag: "NoLeader", outcome })
      : respond({ _tag: "NotLeader", leader, outcome }, { location })
  })

/**
 * Returns the HTTP response for a request that has failed with `error`. `urlOf` returns the base
 * URL of a server.
 */
export const responseTo = (
  { headers, url }: Pick<HttpServerRequest.HttpServerRequest, "headers" | "url">,
  urlOf: (id: string) => string | undefined,
  error: HttpServerRespondable.Respondable
): Response =>
  Effect.provideService(HttpServerRespondable.toResponse(error), Redirected, {
    outcome: refusedOutcome({ headers }),
    urlAt: (id) => {
      const base = urlOf(id)
      return base === undefined ? undefined : base.replace(/\/+$/, "") + url
    }
  })

/**
 * Returns the HTTP status for an error of Titan. If the error defines its own response, that
 * response's status takes precedence over `ErrorTable`, because some errors respond as another
 * error. For example, `NotLeader` responds as `NoLeader` if the leader's URL is unknown.
 */
export const statusOf = (error: Error & { readonly _tag?: string }): number => {
  const other = HttpServerResponse.empty({ status: ErrorTable.statusOf(error) })
  return Effect.runSync(HttpServerRespondable.toResponseOrElse(error, other)).status
}

const isNotLeader = <E>(error: E): error is E & HttpServerRespondable.Respondable =>
  HttpServerRespondable.isRespondable(error) && "_tag" in error && error._tag === "NotLeader"

/**
 * Lets handlers that fail with `NotLeader` redirect their clients to the leader. `urlOf` returns
 * the base URL of a server.
 */
export const redirecting =
  (urlOf: (id: string) => string | undefined) =>
  <E, R>(
    handled: Effect.Effect<HttpServerResponse.HttpServerResponse, E, R>
  ): Effect.Effect<HttpServerResponse.HttpServerResponse, E, R | HttpServerRequest.HttpServerRequest> =>
    // Read the URL before the handler runs, because a router with a prefix changes the request.
    Effect.flatMap(
      HttpServerRequest.HttpServerRequest,
      ({ headers, url }) =>
        Effect.catchIf(handled, isNotLeader<E>, (error) => responseTo({ headers, url }, urlOf, error))
    )
