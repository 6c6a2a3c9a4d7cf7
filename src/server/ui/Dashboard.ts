/** The dashboard at `/ui`. A server loads this module at the first request for the dashboard. */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Layer from "effect/Layer"
import * as RcMap from "effect/RcMap"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import * as MemberRequests from "../../layers/http/MemberRequests.ts"
import { requestPath } from "../../layers/http/RequestUrl.ts"
import type * as Tokens from "../../layers/http/Tokens.ts"
import * as GuardedNode from "../../layers/teams/GuardedNode.ts"
import type { SettingsError } from "../../services/errors/RaftErrors.ts"
import type { RaftClient } from "../../services/RaftClient.ts"
import type * as RaftNode from "../../services/RaftNode.ts"
import type { UrlOf } from "../../services/status/ServerStatus.ts"
import * as AccessControl from "../api/AccessControl.ts"
import * as Errors from "../api/Errors.ts"
import * as Gateway from "../api/Gateway.ts"
import { completeHeaders } from "../api/ResponseHeaders.ts"
import { type Answer, errorAnswer, isRead, type Request } from "../api/Responses.ts"
import * as Clients from "./Clients.ts"
import * as ClusterViews from "./ClusterViews.ts"
import * as JobRoutes from "./jobs/JobRoutes.ts"
import * as PageAccess from "./PageAccess.ts"
import * as PageFiles from "./PageFiles.ts"
import * as TokenAccess from "./TokenAccess.ts"

export interface Options {
  readonly node: RaftNode.Service
  readonly recentEvents: NonNullable<ClusterViews.Options["recentEvents"]>
  readonly urlOf: UrlOf
  readonly name: string | undefined
  readonly tls: MemberRequests.Tls
  readonly tokens: Tokens.Tokens | undefined
  /** The size limit for a value of the key-value store, or `undefined` if there is no store. */
  readonly valueBytesMax: number | undefined
  /** Makes a client that sends the given token with its requests. */
  readonly clientOf: (token: string | undefined) => Layer.Layer<RaftClient, SettingsError>
}

/**
 * A collector of cluster views keeps running for this long after the last browser tab that uses it
 * has closed, so that a reloaded tab can reuse the collector.
 */
const collectorIdle = "5 seconds"

/** The scripts and styles of a page come from this server only, and no other site can frame it. */
const headers = {
  "content-security-policy":
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; frame-ancestors 'none'; " +
    "base-uri 'none'; form-action 'none'",
  "x-content-type-options": "nosniff",
  "referrer-policy": "no-referrer",
  "cross-origin-opener-policy": "same-origin",
  "cross-origin-resource-policy": "same-origin"
}

/**
 * The headers for responses to `/ui/v1/…`. Such a response can be a value from the store. If that
 * value is an HTML document, these headers keep the browser from running its scripts.
 */
const headersOfData = { ...headers, "content-security-policy": "default-src 'none'; frame-ancestors 'none'; sandbox" }

const notFound = (request: Request): Answer =>
  errorAnswer(new Errors.NotFound({ message: `there is no route for ${request.method} here` }))

const eventStream = (messages: Stream.Stream<string>): Answer =>
  HttpServerResponse.stream(Stream.map(messages, (text) => Buffer.from(text)), {
    contentType: "text/event-stream",
    headers: { "cache-control": "no-store", "x-accel-buffering": "no" }
  })

interface Viewer {
  readonly token: string
  readonly holder: GuardedNode.Holder | undefined
}

/**
 * Keeps one collector for each token. A collector polls the state of all servers, as far as the
 * token may see it. If a token's rights change, the token gets a new collector, so that it sees
 * nothing that was collected under its old rights.
 */
const makeCollectors = (
  options: Options,
  members: MemberRequests.MemberRequests,
  clients: Clients.Clients["Service"]
) =>
  RcMap.make({
    idleTimeToLive: collectorIdle,
    lookup: ({ holder, token }: Viewer) =>
      Effect.gen(function*() {
        const client = options.valueBytesMax === undefined ? undefined : yield* clients.withToken(token)
        const headers: Record<string, string> = token === "" ? {} : { authorization: `Bearer ${token}` }
        const guarded: GuardedNode.GuardedNode = holder === undefined
          ? options.node
          : GuardedNode.make(options.node, () => holder)
        // Every known token may read the status.
        const status = Effect.orDie(guarded.status)
        const seesEvents = holder === undefined || GuardedNode.refusalOfAll(holder, "read") === undefined
        const recentEvents = seesEvents ? options.recentEvents : undefined
        return yield* ClusterViews.make({
          ...options,
          status,
          recentEvents,
          members,
          headers,
          describe: client?.describe
        })
      })
  })

export type Dashboard = <E, R>(titan: Effect.Effect<Answer, E, R>) => Effect.Effect<
  Answer,
  E,
  R | HttpServerRequest.HttpServerRequest | Scope.Scope
>

/**
 * Returns a function that answers requests below `/ui`. The function's argument `titan` runs the
 * server's other routes, and is used for requests for `/ui/v1/…`.
 */
export const make = Effect.fnUntraced(function*(options: Options): Effect.fn.Return<Dashboard, never, Scope.Scope> {
  const { tokens, valueBytesMax = 0 } = options
  const members = yield* MemberRequests.make(options.tls)
  const clients = Context.get(yield* Layer.build(Clients.layer(options.clientOf)), Clients.Clients)
  const collectors = yield* makeCollectors(options, members, clients)
  const gateway: Gateway.PageOptions = {
    ...options,
    members,
    hasStore: options.valueBytesMax !== undefined,
    bodyBytesMax: 2 * valueBytesMax + (64 << 10)
  }

  const cluster = (request: Request) => {
    const token = tokens === undefined ? "" : AccessControl.tokenOf(request)
    const grant = tokens?.grantOf(request.headers["authorization"])
    const holder = grant && { name: grant.name, role: grant.role, ...(grant.rights && { rights: grant.rights }) }
    const access = holder === undefined
      ? Stream.empty
      : Stream.succeed(`event: access\ndata: ${JSON.stringify(TokenAccess.describe(holder))}\n\n`)
    const views = Stream.unwrap(Effect.map(RcMap.get(collectors, { token, holder }), ({ messages }) => messages))
    return eventStream(Stream.interruptWhen(Stream.concat(access, views), grant?.revoked ?? Effect.never))
  }

  const answer = <E, R>(
    request: Request,
    titan: Effect.Effect<Answer, E, R>
  ): Effect.Effect<Answer, E, R | HttpServerRequest.HttpServerRequest | Scope.Scope> => {
    const path = requestPath(request)
    const refused = PageAccess.refuse(request, tokens)
    if (refused !== undefined) return refused
    if (path === "/ui/" && isRead(request)) {
      return Effect.succeed(HttpServerResponse.empty({ status: 308, headers: { location: "../ui" } }))
    }
    if (PageFiles.isFile(path) && isRead(request)) return PageFiles.answer(request, path)
    if (path.startsWith("/ui/v1/")) {
      return Effect.map(Gateway.answerPage(gateway, request, titan), HttpServerResponse.setHeaders(headersOfData))
    }
    const job = options.valueBytesMax === undefined ? undefined : JobRoutes.find(request)
    // Admit a token even if it has the needed role for only part of the data. The store itself
    // refuses requests for data outside that part.
    const unauthorized = tokens && AccessControl.refuseRole(tokens, request, job?.role ?? "read", "part")
    if (unauthorized !== undefined) return unauthorized
    if (job !== undefined) return Effect.provideService(Clients.provideClient(job.handler), Clients.Clients, clients)
    return Effect.succeed(path === "/ui/cluster" && isRead(request) ? cluster(request) : notFound(request))
  }

  // The router runs middleware uninterruptibly. Make the answer interruptible, because a request to
  // the leader may take long.
  return (titan) =>
    Effect.flatMap(
      HttpServerRequest.HttpServerRequest,
      (request) =>
        Effect.map(
          Effect.andThen(completeHeaders, Effect.interruptible(answer(request, titan))),
          (answered) => HttpServerResponse.setHeaders(answered, { ...headers, ...answered.headers })
        )
    )
})
