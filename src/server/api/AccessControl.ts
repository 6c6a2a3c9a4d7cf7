/**
 * Access control of the HTTP API: decides which role a request needs, and refuses requests of web
 * pages. A request needs the role `admin` unless this module names a lower one. The routes that
 * servers call on each other, and `/rpc`, have their own access control.
 *
 * A malicious web page could make its visitor's browser send requests to this server. Two signs
 * reveal such a request. One is an `Origin` header, which browsers send and other programs do not.
 * The other is a `Host` header that names none of the cluster's servers. It appears when an
 * attacker makes the page's host name resolve to this server (DNS rebinding).
 */
import * as Effect from "effect/Effect"
import { memoize } from "effect/Function"
import { isIP } from "node:net"
import * as RequestBody from "../../layers/http/RequestBody.ts"
import { requestPath } from "../../layers/http/RequestUrl.ts"
import * as RpcPaths from "../../layers/http/RpcPaths.ts"
import type * as Tokens from "../../layers/http/Tokens.ts"
import * as GuardedNode from "../../layers/teams/GuardedNode.ts"
import * as ErrorResponse from "../../services/errors/ErrorResponse.ts"
import type { Role } from "../../services/errors/RaftErrors.ts"
import { RaftNode, type Service } from "../../services/node/NodeService.ts"
import * as Api from "./Api.ts"
import type { Node } from "./RequestOptions.ts"
import { type Answer, forbiddenAnswer, type Request } from "./Responses.ts"

/** Open to monitoring without a token, because these paths reveal nothing of the stored data. */
export const publicPaths: ReadonlySet<string> = new Set(["/livez", "/readyz"])

const isOpen = (path: string): boolean => publicPaths.has(path) || RpcPaths.all.has(path) || path === RpcPaths.passPath

/**
 * The data that a route can reach. This decides whether a limited token, which has a role for only
 * a part of the data, may use the route.
 *
 * "all": the route needs the role for all data, so a limited token is refused.
 *
 * "part": a limited token is allowed, because the route gets its Raft node from `nodes` or
 * `guardedNodes` below. That node checks each access against the token's limits.
 *
 * "status": a limited token is allowed, because the route reveals no data. Unlike "part", this also
 * holds on a server without the key-value store (see `refuseRoute`).
 */
type Reach = "all" | "part" | "status"

type Route = readonly [methods: ReadonlyArray<string>, path: RegExp, role: Role, reach: Reach]

const reading = ["GET", "HEAD"]

/** The first matching row counts. Other requests need the role `admin` for all data. */
const routes: ReadonlyArray<Route> = [
  [reading, /^\/v1\/(?:kv(?:\/.*)?|watch|store|leases(?:\/\d+)?)$/, "read", "part"],
  [["PUT", "DELETE"], /^\/v1\/kv\//, "write", "part"],
  [["DELETE"], /^\/v1\/(?:kv|leases\/\d+)$/, "write", "part"],
  [["POST"], /^\/v1\/(?:sessions|leases(?:\/\d+\/keep-alive)?)$/, "write", "part"],
  // `Transactions.ts` and `Sql.ts` require the role `write` if the body may change something.
  [["POST"], /^\/v1\/(?:txn|sql\/[^/]+)$/, "read", "part"],
  // "read" is enough here, because the server runs each libSQL statement with the caller's token,
  // so a write is checked then (`Libsql.ts`).
  [["POST"], /^\/v1\/sql\/(?:(?:[^/]+\/)?v[23]\/pipeline|[^/]+\/v3\/cursor)$/, "read", "part"],
  [reading, /^\/v1\/sql\/[^/]+\/v[23]$/, "read", "part"],
  // These need only "read" here. `guardedNodes` then checks the role of the called procedure.
  [reading, /^\/v1\/machines(?:\/[^/]+)?$/, "read", "part"],
  [["POST"], /^\/v1\/machines\/[^/]+\/[^/]+$/, "read", "part"],
  // Titan has no route for the remaining paths under `/v1/leases/` and `/v1/sql/`. A program's own
  // route may serve them without checking a token's limits, so they need the role for all data.
  [["POST", "DELETE"], /^\/v1\/leases\//, "write", "all"],
  [["POST"], /^\/v1\/sql\//, "read", "all"],
  [["POST"], /^\/v1\/compaction$/, "write", "all"],
  [reading, /^\/v1\/(?:status|members)$/, "read", "status"],
  // A backup needs `admin`, because it contains all keys, and the results stored for sessions.
  // Another spelling of this path, such as one with percent escapes, would match the next row,
  // which needs only `read`. `UrlCheck.ts` therefore refuses such spellings.
  [reading, /^\/v1\/snapshot$/, "admin", "all"],
  [reading, /^/, "read", "all"]
]

const otherRoute: Route = [[], /^/, "admin", "all"]

/**
 * Finds the rule for a request. Pass `path` as it was sent, without normalizing it. A write that
 * matches no rule because of an unusual spelling then needs the highest role.
 */
const routeOf = (method: string, path: string): Route | undefined =>
  isOpen(path)
    ? undefined
    : routes.find(([methods, pattern]) => methods.includes(method) && pattern.test(path)) ?? otherRoute

/** Returns the role that a request needs, or `undefined` if it needs none. */
export const requiredRole = (method: string, path: string): Role | undefined => routeOf(method, path)?.[2]

type Refuse = (request: Request) => Answer

/** Returns a function that builds the response for a request that is refused with `error`. */
const refusal = (error: Api.Unauthenticated | Api.Forbidden, headers?: Record<string, string>): Refuse => (request) =>
  ErrorResponse.json({ ...error, message: error.message, outcome: ErrorResponse.refusedOutcome(request) }, headers)

const unauthenticated = refusal(
  new Api.Unauthenticated({
    message: "a token is needed: send a valid one in the header Authorization: Bearer …, also after a redirect"
  }),
  { "www-authenticate": "Bearer" }
)

/** Returns the token that a request sends, or "" if it has none. */
export const tokenOf = ({ headers }: Pick<Request, "headers">): string =>
  /^Bearer +(\S+)$/i.exec(headers["authorization"] ?? "")?.[1] ?? ""

const admitted = new WeakMap<Request["headers"], Tokens.Grant>()

/**
 * Returns the rights of the request's token, as they were when the request was admitted. The token
 * may have been revoked since.
 */
export const grantOf = (tokens: Tokens.Tokens, { headers }: Request): Tokens.Grant | undefined =>
  admitted.get(headers) ?? tokens.grantOf(headers["authorization"])

/**
 * Returns the refusal of a request whose token lacks the role, or `undefined` if the request is
 * allowed. Unless `reach` is "all", the role for any part of the data is enough.
 */
export const refuseRole = (
  tokens: Tokens.Tokens,
  request: Request,
  role: Role,
  reach: Reach = "all"
): Effect.Effect<Answer> | undefined => {
  const grant = tokens.grantOf(request.headers["authorization"])
  if (grant === undefined) return Effect.as(RequestBody.drain(request), unauthenticated(request))
  const refused = reach === "all"
    ? GuardedNode.refusalOfAll(grant, role)
    : GuardedNode.hasSomewhere(grant, role)
    ? undefined
    : GuardedNode.lacksRole(grant, role)
  if (refused !== undefined) return Effect.as(RequestBody.drain(request), forbiddenAnswer(request, refused))
  admitted.set(request.headers, grant)
  return undefined
}

/**
 * Returns the refusal of a request whose token may not use its route. If the server has no
 * key-value store, a path such as `/v1/kv` may be served by a program's own route, which doesn't
 * check a token's limits. Such a path then needs the role for all data.
 */
export const refuseRoute = (
  tokens: Tokens.Tokens,
  request: Request,
  hasStore: boolean
): Effect.Effect<Answer> | undefined => {
  const route = routeOf(request.method, requestPath(request))
  if (route === undefined) return undefined
  const [, , role, reach] = route
  return refuseRole(tokens, request, role, reach === "part" && !hasStore ? "all" : reach)
}

const guard = (node: Service, grant: Tokens.Grant | undefined): Node => ({
  ...GuardedNode.make(node, () => grant?.isRevoked() === false ? grant : undefined),
  roleFor: node.roleFor
})

const guardsOf = memoize((node: Service) => memoize((grant: Tokens.Grant) => guard(node, grant)))

/** A token keeps its node, so that the routes can keep the clients that they have made for it. */
const guarded = (node: Service, grant: Tokens.Grant | undefined): Node =>
  grant === undefined ? guard(node, grant) : guardsOf(node)(grant)

/**
 * Returns a function that gives each request a Raft node that enforces the limits of the request's
 * token. The routes of the key-value store must reach the node only through this function. A token
 * without limits gets the plain node, because `refuseRole` has already checked its role.
 */
export const nodes = (tokens: Tokens.Tokens | undefined): Effect.Effect<(request: Request) => Node, never, RaftNode> =>
  Effect.map(RaftNode, (node) => (request: Request): Node => {
    if (tokens === undefined) return node
    const grant = grantOf(tokens, request)
    return grant !== undefined && grant.rights === undefined ? node : guarded(node, grant)
  })

/**
 * Like `nodes`, but checks the role of every token, and not only of limited ones. A procedure of a
 * state machine may require any role, so the route alone can't decide.
 */
export const guardedNodes = (
  tokens: Tokens.Tokens | undefined
): Effect.Effect<(request: Request) => Node, never, RaftNode> =>
  Effect.map(RaftNode, (node) => (request) => tokens === undefined ? node : guarded(node, grantOf(tokens, request)))

/** Returns the host of a URL or `Host` header without its port, spelled as browsers spell it. */
export const parseHost = (authority: string): string =>
  (/^(\[[^\]]*\]|[^:]*)(?::\d*)?$/.exec(authority)?.[1] ?? authority).toLowerCase().replace(/\.$/, "")

/**
 * Returns true for hosts that an attacker's DNS can't point at this server: IP addresses, and names
 * of the machine itself.
 */
export const isLocal = (host: string): boolean =>
  host === "" || host === "localhost" || host.endsWith(".localhost") || isIP(host.replace(/^\[|\]$/g, "")) !== 0

/** Returns the hosts of URLs. */
export const parseHosts = (urls: Iterable<string | undefined>): ReadonlySet<string> =>
  new Set(Array.from(urls, (url) => url === undefined ? "" : parseHost(URL.parse(url)?.host ?? "")))

const webPage = refusal(
  new Api.Forbidden({ message: "this API is for programs, not web pages: a request with an Origin header is refused" })
)

const pageFetch = refusal(
  new Api.Forbidden({
    message: "this API is for programs, not web pages: the Sec-Fetch-Site header shows that a page sent this request"
  })
)

/**
 * Returns true if a web page requests a snapshot or a watch as an image or a frame, for which
 * browsers send no `Origin`. The page could not read the response. It is refused anyway, because it
 * would make the server send all its data, or keep a connection open.
 */
const isPageFetch = ({ headers, url }: Request): boolean =>
  (url.startsWith(Api.snapshotPath) || url.startsWith("/v1/watch")) && (headers["sec-fetch-site"] ?? "none") !== "none"

/** Refuses an unknown `Host`. The name comes from the client, so `JSON.stringify` escapes it. */
const foreignHost = (host: string) =>
  refusal(
    new Api.Forbidden({
      message:
        `Host ${
          JSON.stringify(host.slice(0, 255))
        } is not a name of this server, and without tokens a web page may have sent it. Use the server's address or the name in ` +
        "its URL (--peer, titan member add), or allow the name with --allowed-host (TITAN_ALLOWED_HOSTS), as for a load balancer"
    })
  )

/**
 * Returns the refusal of a request that may come from a web page. `isKnown` returns true for hosts
 * of the cluster's servers; without it every host is accepted.
 */
export const refuseWebPage = (
  request: Request,
  isKnown: ((host: string) => boolean) | undefined
): Effect.Effect<Answer> | undefined => {
  if (isOpen(requestPath(request))) return undefined
  if (request.headers["origin"] !== undefined) return Effect.as(RequestBody.drain(request), webPage(request))
  if (isPageFetch(request)) return Effect.as(RequestBody.drain(request), pageFetch(request))
  if (isKnown === undefined) return undefined
  const host = parseHost(request.headers["host"] ?? "")
  return isLocal(host) || isKnown(host) ? undefined : Effect.as(RequestBody.drain(request), foreignHost(host)(request))
}
