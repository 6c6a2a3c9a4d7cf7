/**
 * Responses for HTTP handlers that fail with an error of Titan. They are the same as those of
 * Titan's own API (`docs/reference/errors.md`).
 *
 * Effect's HTTP server asks an error for its response by `HttpServerRespondable`. An error without
 * one, such as `Unauthorized`, is a fault of the program and not of its client: the response is an
 * empty 500.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerRespondable from "effect/http/HttpServerRespondable"
import * as HttpServerResponse from "effect/http/HttpServerResponse"

export const symbol: typeof HttpServerRespondable.symbol = HttpServerRespondable.symbol

type Response = Effect.Effect<HttpServerResponse.HttpServerResponse>

/** The fields of an error's JSON body. */
interface Body {
  readonly _tag: string
  readonly outcome?: Outcome
  readonly [field: string]: unknown
}

/** Caches must not keep these responses, because the same request may succeed later. */
const headers = { "cache-control": "no-store" }

export const respond = (status: number, body: Body, more: Readonly<Record<string, string>> = {}): Response =>
  Effect.sync(() => HttpServerResponse.jsonUnsafe(body, { status, headers: { ...headers, ...more } }))

const retryAfter = { "retry-after": "1" }

/** The request had no effect, and may succeed a second later. */
export const retryLater = (body: Body, status: 503 | 507 | 409 = 503): Response => respond(status, body, retryAfter)

type Outcome = "not-applied" | "unknown"

/**
 * Returns what a server that cannot look into the log knows about a request that it refuses. An
 * earlier request with the same number in a session may have been applied.
 */
export const refusedOutcome = ({ headers }: Pick<HttpServerRequest.HttpServerRequest, "headers">): Outcome =>
  headers["titan-session"] === undefined ? "not-applied" : "unknown"

/** The present request, as far as a redirect to another server depends on it. */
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
      ? retryLater({ _tag: "NoLeader", outcome })
      : respond(307, { _tag: "NotLeader", leader, outcome }, { location })
  })

/**
 * Returns the response that an error has for the request. `urlOf` returns the base URL of a server.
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

/** The statuses of errors that only clients have, by tag, or by tag and reason. */
const clientStatuses: Readonly<Record<string, number>> = {
  JobNotFound: 404,
  JobRunning: 409,
  QueueBusy: 409,
  CircuitOpen: 503,
  Contended: 503,
  LeaseLost: 503,
  SubscriptionFailed: 503,
  "SubscriptionFailed Refused": 400,
  "SubscriptionFailed Unauthorized": 500,
  "SubscriptionFailed Unsupported": 501
}

/** Returns the HTTP status for an error of Titan. */
export const statusOf = (error: Error & { readonly _tag?: string; readonly reason?: unknown }): number => {
  const { _tag = "", reason } = error
  const status = clientStatuses[`${_tag} ${String(reason)}`] ?? clientStatuses[_tag] ?? 500
  return Effect.runSync(HttpServerRespondable.toResponseOrElse(error, HttpServerResponse.empty({ status }))).status
}

const isNotLeader = <E>(error: E): error is E & HttpServerRespondable.Respondable =>
  HttpServerRespondable.isRespondable(error) && "_tag" in error && error._tag === "NotLeader"

/**
 * Lets handlers that fail with `NotLeader` redirect their clients to the leader. `urlOf` returns
 * the base URL of a server.
 */
export const redirecting = (urlOf: (id: string) => string | undefined) =>
<E, R>(
  handled: Effect.Effect<HttpServerResponse.HttpServerResponse, E, R>
): Effect.Effect<HttpServerResponse.HttpServerResponse, E, R | HttpServerRequest.HttpServerRequest> =>
  // A router with a prefix changes the request, so remember its URL.
  Effect.flatMap(HttpServerRequest.HttpServerRequest, ({ headers, url }) =>
    Effect.catchIf(handled, isNotLeader<E>, (error) => responseTo({ headers, url }, urlOf, error)))
