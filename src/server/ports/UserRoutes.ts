/**
 * Routes of the program that embeds a server, on the server's port.
 *
 * They have a router of their own. So Titan's tokens and other checks don't apply to them, and
 * their middleware doesn't apply to Titan's routes. The first segment of a path decides whether
 * Titan or the program handles it.
 */
import type * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerError from "effect/http/HttpServerError"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import type * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Layer from "effect/Layer"
import type * as Scope from "effect/Scope"
import type * as Types from "effect/Types"
import type { IncomingMessage } from "node:http"
import * as ConnectionLimits from "../../layers/http/ConnectionLimits.ts"
import { requestPath } from "../../layers/http/RequestUrl.ts"
import { mayUpgrade } from "../../layers/http/WebSocketRoute.ts"
import * as ErrorResponse from "../../services/errors/ErrorResponse.ts"
import type { SettingsError } from "../../services/errors/RaftErrors.ts"
import type { RaftNode } from "../../services/RaftNode.ts"
import { invalid } from "../ServerError.ts"
import * as ServerTransport from "../ServerTransport.ts"
import type { listening } from "./Listener.ts"
import type { OpenRequests } from "./OpenRequests.ts"

const ownPath = /^\/+(?:v1|raft|rpc|livez|readyz|metrics|openapi\.json)(?:[/?#;]|$)/i

/** Returns true if the path of a URL, without its host, belongs to Titan. */
export const isOwnPath = (url: string): boolean => ownPath.test(url)

/** The path of the dashboard. A program's own routes there take precedence. */
const dashboardPath = /^\/ui(?:[/?]|$)/

export const isDashboardPath = (url: string): boolean => dashboardPath.test(url)

/**
 * Returns true if a request may upgrade its connection: either to one of Titan's protocols, or to a
 * WebSocket on one of the program's paths.
 */
export const upgrades = (request: IncomingMessage): boolean =>
  ConnectionLimits.serverOptions.shouldUpgradeCallback(request) ||
  (mayUpgrade(request) && !isOwnPath(request.url ?? "") &&
    request.headers.upgrade?.toLowerCase() === "websocket")

/**
 * Wraps a router, and collects in `clashes` the added paths that belong to Titan. Routes at those
 * paths would never be called.
 */
const noting = (router: HttpRouter.HttpRouter, prefix: string, clashes: Array<string>): HttpRouter.HttpRouter => {
  const note = (path: string): void => {
    const whole = prefix === "" ? path : HttpRouter.prefixPath(path, prefix)
    if (isOwnPath(whole)) clashes.push(whole)
  }
  return {
    ...router,
    prefixed: (more) =>
      noting(router.prefixed(more), prefix === "" ? more : HttpRouter.prefixPath(more, prefix), clashes),
    add: (method, path, handler, options) => {
      note(path)
      return router.add(method, path, handler, options)
    },
    addAll: (routes) => {
      for (const { path } of routes) note(path)
      return router.addAll(routes)
    }
  }
}

const isUnknownRoute = (error: unknown): boolean =>
  HttpServerError.isHttpServerError(error) && error.reason._tag === "RouteNotFound"

/** Logs the failures that are answered with a 500. */
const logFailure = (cause: Cause.Cause<unknown>) =>
  Effect.gen(function*() {
    const [{ status }] = yield* HttpServerError.causeResponse(cause)
    if (status !== 500) return
    const { method, url } = yield* HttpServerRequest.HttpServerRequest
    yield* Effect.annotateLogs(Effect.logError("a route has failed", cause), { method, path: requestPath({ url }) })
  })

type Routes<E, R> = Layer.Layer<never, E, R>

/** The services that every HTTP server of Effect provides, for example to an `HttpApi`. */
type HttpServices = Layer.Success<ReturnType<typeof listening>>

/** The services that routes need, in their layers or in their handlers. */
export type Needs<R> = Exclude<
  | HttpRouter.Request.Without<R>
  | HttpRouter.Request.Only<"Requires", R>
  | HttpRouter.Request.Only<"GlobalRequires", R>,
  HttpRouter.HttpRouter | HttpRouter.Provided | HttpServices
>

/**
 * The handler of a request. Its type lists no required services, because each request gets the
 * services of the layer in which the HTTP server was built.
 */
type Served = Effect.Effect<HttpServerResponse.HttpServerResponse, Types.unhandled>

/**
 * Builds the program's routes on a separate router. Fails if a route has a path that belongs to
 * Titan. This doesn't use `HttpRouter.toHttpEffect`, because that would not report the routes'
 * paths.
 */
const build = <E, R>(routes: Routes<E, R>, guarding: Routes<never, HttpRouter.HttpRouter>, requests: OpenRequests) =>
  Effect.gen(function*() {
    const clashes: Array<string> = []
    const router = yield* HttpRouter.make
    const own = Layer.succeed(HttpRouter.HttpRouter, noting(router, "", clashes))
    yield* Layer.build(Layer.provide(guarding, own))
    yield* Layer.build(Layer.provide(routes, own))
    if (clashes.length === 0) {
      const served = ErrorResponse.redirecting(yield* ServerTransport.urlOf)(router.asHttpEffect())
      return { answer: requests.track(Effect.tapCause(served, logFailure)) as unknown as Served }
    }
    return yield* invalid(
      `routes: ${
        clashes.join(" and ")
      } belong to Titan, as do all paths that begin with /v1, /raft, /rpc, /livez, /readyz, /metrics ` +
        "or /openapi.json; choose another path, such as /api/…"
    )
  }) as Effect.Effect<
    { readonly answer: Served },
    E | SettingsError,
    Needs<R> | HttpServices | RaftNode | ServerTransport.Peers | Scope.Scope
  >

/**
 * Serves `routes` for every path that isn't Titan's. `guarding` adds middleware to those routes.
 */
export const layer = <E, R>(
  routes: Routes<E, R>,
  guarding: Routes<never, HttpRouter.HttpRouter>,
  requests: OpenRequests
): Routes<
  E | SettingsError,
  HttpRouter.HttpRouter | HttpServices | RaftNode | ServerTransport.Peers | Exclude<Needs<R>, Scope.Scope>
> =>
  Layer.effectDiscard(Effect.gen(function*() {
    const { answer } = yield* build(routes, guarding, requests)
    const router = yield* HttpRouter.HttpRouter
    yield* router.addGlobalMiddleware((titan) =>
      Effect.flatMap(HttpServerRequest.HttpServerRequest, ({ url }) =>
        isOwnPath(url)
          ? requests.readiness(requestPath({ url })) ?? titan
          : isDashboardPath(url)
          ? Effect.catchIf(answer, isUnknownRoute, () => titan)
          : answer)
    )
  }))
