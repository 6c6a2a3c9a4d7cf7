/**
 * The HTTP API of the key-value store, served by this process's node: `/v1/kv` and related routes.
 * `/openapi.json` describes them.
 *
 * @since 0.1.0
 */
import * as Effect from "effect/Effect"
import * as HttpApiBuilder from "effect/http-api/HttpApiBuilder"
import * as HttpApiMiddleware from "effect/http-api/HttpApiMiddleware"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerError from "effect/http/HttpServerError"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Layer from "effect/Layer"
import * as RequestBody from "../../layers/http/RequestBody.ts"
import type * as Tokens from "../../layers/http/Tokens.ts"
import * as Limits from "../../layers/kv/model/Limits.ts"
import * as ErrorResponse from "../../services/errors/ErrorResponse.ts"
import * as RecentEvents from "../../services/node/RecentEvents.ts"
import * as KnownOptions from "../../services/options/KnownOptions.ts"
import * as RaftNode from "../../services/RaftNode.ts"
import { isStoreFull } from "../../services/status/Limit.ts"
import * as Readiness from "../../services/status/Readiness.ts"
import { report, type UrlOf } from "../../services/status/ServerStatus.ts"
import * as SnapshotReport from "../../services/status/SnapshotReport.ts"
import * as ByteSize from "../../support/ByteSize.ts"
import * as AccessControl from "./AccessControl.ts"
import * as AllowedMethods from "./AllowedMethods.ts"
import * as Api from "./Api.ts"
import { completeHeaders } from "./ResponseHeaders.ts"
import {
  type Answer,
  answerErrors,
  badRequest,
  discardBody,
  errorAnswer,
  libsqlHint,
  type Request,
  type Urls
} from "./Responses.ts"
import * as ArchiveUpload from "./routes/ArchiveUpload.ts"
import * as Backup from "./routes/Backup.ts"
import * as Keys from "./routes/Keys.ts"
import * as Members from "./routes/Members.ts"
import * as Store from "./routes/Store.ts"
import * as UrlCheck from "./UrlCheck.ts"

export { maxHeaderSize } from "./Limits.ts"

export type { UrlOf } from "../../services/status/ServerStatus.ts"

/**
 * Options for access control, value size and redirects.
 *
 * @category options
 * @since 0.1.0
 */
export interface Options {
  /** Finds the base URL of a server, for redirects and status. */
  readonly urlOf: UrlOf
  /** The longest accepted value, in bytes. Default 1 MiB, at most 8 MiB. */
  readonly valueBytesMax?: number | string | undefined
  /** Without tokens, every client may do everything. */
  readonly tokens?: Tokens.Tokens | undefined
  /**
   * Returns true if a host name belongs to a server of the cluster. Requests with another name are
   * then refused, because without tokens and TLS a web page could make its own name resolve to this
   * server. IP addresses and `localhost` are always accepted. Without this option, every name is
   * accepted.
   */
  readonly isOwnHost?: ((host: string) => boolean) | undefined
}

/**
 * The router options for `HttpRouter.serve`. Paths are matched exactly, and keys may have any
 * allowed length in any encoding.
 *
 * @category constants
 * @since 0.1.0
 */
export const routerConfig = {
  caseSensitive: true,
  ignoreTrailingSlash: false,
  ignoreDuplicateSlashes: false,
  maxParamLength: 1 << 16
}

/**
 * Answers a health check. With `verbose`, the response has a line for each check. Otherwise the
 * function `asked` builds the response from the first problem, which is `undefined` if all checks
 * pass.
 */
const checked = <A, E>(
  name: string,
  { verbose }: { readonly verbose?: string },
  checks: ReadonlyArray<Readiness.Check>,
  asked: (problem: string | undefined) => Effect.Effect<A, E>
): Effect.Effect<A | Answer, E> => {
  const problem = Readiness.firstFailure(checks)
  if (verbose === undefined) return asked(problem)
  const status = problem === undefined ? 200 : 503
  return Effect.succeed(HttpServerResponse.text(Readiness.verbose(name, checks), { status }))
}

const node = (options: Urls & Pick<Options, "tokens">) =>
  HttpApiBuilder.group(Api.Api, "node", (handlers) =>
    Effect.gen(function*() {
      const raftNode = yield* RaftNode.RaftNode
      const { status, takeSnapshot } = raftNode
      const nodeOf = yield* AccessControl.nodes(options.tokens)
      const recentEvents = yield* RecentEvents.RecentEvents
      const upload = ArchiveUpload.answer(raftNode, yield* ArchiveUpload.Upload)
      return handlers
        .handle(
          "status",
          ({ request }) =>
            answerErrors(options, request)(
              Effect.map(nodeOf(request).status, (current) => report(current, options.urlOf))
            )
        )
        .handle("events", () => Effect.map(recentEvents, (events) => ({ events })))
        .handle(
          "snapshot",
          ({ request }) =>
            answerErrors(options, request)(Effect.andThen(discardBody(request), SnapshotReport.take({ takeSnapshot })))
        )
        .handle(
          "backup",
          ({ query: { consistency }, request }) =>
            answerErrors(options, request)(Backup.answer(raftNode, consistency ?? "follower"))
        )
        .handle("upload", ({ request }) => answerErrors(options, request)(Effect.andThen(discardBody(request), upload)))
        .handle("livez", ({ query }) =>
          Effect.flatMap(
            status,
            (current) =>
              checked("livez", query, Readiness.alive(current), (problem) =>
                problem === undefined
                  ? Effect.succeed({ status: "ok" as const })
                  : Effect.fail(new Api.NotAlive({ message: problem })))
          ))
        .handle(
          "readyz",
          ({ query }) =>
            Effect.flatMap(
              status,
              (current) =>
                checked("readyz", query, Readiness.ready(current), (problem) =>
                  problem === undefined
                    ? Effect.succeed({
                      status: "ok" as const,
                      leader: current.leaderId ?? null,
                      disk: current.disk,
                      ...(isStoreFull(current.limits) ? { store: "full" as const } : {}),
                      ...(current.stalled === undefined ? {} : { stalled: Readiness.stalledText(current.stalled) })
                    })
                    : Effect.fail(new Api.NotReady({ message: problem })))
            )
        )
    }))

/**
 * The SQL route. Its code is loaded at the first request, so a server without SQL never loads it.
 */
const sql = (options: Store.Options) =>
  HttpApiBuilder.group(Api.Api, "sql", (handlers) =>
    Effect.gen(function*() {
      const nodeOf = yield* AccessControl.nodes(options.tokens)
      let loading: Promise<typeof import("./routes/Sql.ts")> | undefined
      const route = Effect.promise(() => loading ??= import("./routes/Sql.ts"))
      return handlers.handleRaw("execute", (asked) =>
        answerErrors(options, asked.request)(
          Effect.flatMap(route, ({ answer }) => answer(nodeOf(asked.request), options, asked))
        ))
    }))

const machines = (options: Urls & Pick<Options, "tokens">) =>
  HttpApiBuilder.group(Api.Api, "machines", (handlers) =>
    Effect.gen(function*() {
      const { tokens } = options
      const { hosted = [], isNewCommand } = yield* RaftNode.RaftNode
      const nodeOf = yield* AccessControl.guardedNodes(tokens)
      const callerOf = (request: Request) => ({
        hosted,
        isNewCommand,
        holder: tokens && AccessControl.grantOf(tokens, request)
      })
      let loading: Promise<typeof import("./routes/Machines.ts")> | undefined
      const routes = Effect.promise(() => loading ??= import("./routes/Machines.ts"))
      return handlers
        .handle("list", ({ request }) => Effect.map(routes, ({ list }) => list(callerOf(request))))
        .handle("describe", ({ params, request }) => {
          const described = Effect.flatMap(routes, ({ describe }) => describe(callerOf(request), params.name))
          return answerErrors(options, request)(described)
        })
        .handle("drop", ({ params, request }) => {
          const dropped = Effect.flatMap(routes, ({ drop }) => drop(callerOf(request), nodeOf(request), params.name))
          return answerErrors(options, request)(Effect.andThen(discardBody(request), dropped))
        })
        .handleRaw("call", (asked) => {
          const { request } = asked
          const called = Effect.flatMap(routes, ({ call }) => call(callerOf(request), nodeOf(request), asked))
          return answerErrors(options, request)(called)
        })
    }))

const namesParameter = HttpApiMiddleware.layerSchemaErrorTransform(
  Api.NamesParameter,
  (error) =>
    Effect.gen(function*() {
      if (error.kind === "Body" || error.kind === "ResponseHeaders") return yield* Effect.fail(error)
      yield* RequestBody.drain(yield* HttpServerRequest.HttpServerRequest)
      return yield* badRequest(error.cause)
    })
)

const jsonError = (error: Api.BadRequest | Api.NotFound) =>
  Effect.gen(function*() {
    yield* RequestBody.drain(yield* HttpServerRequest.HttpServerRequest)
    return errorAnswer(error)
  })

const unknownRoute = (request: HttpServerRequest.HttpServerRequest) => {
  const refused = AllowedMethods.refused(request)
  const message = `there is no route for ${request.method} here; see /openapi.json${libsqlHint(request)}`
  return refused === undefined
    ? jsonError(new Api.NotFound({ message }))
    : Effect.as(RequestBody.drain(request), refused)
}

const isUnknownRoute = (error: unknown): boolean =>
  HttpServerError.isHttpServerError(error) && error.reason._tag === "RouteNotFound"

const optionNames: KnownOptions.Names<Options> = { urlOf: true, valueBytesMax: true, tokens: true, isOwnHost: true }

/**
 * Middleware for the whole server. Before routing, it refuses unauthorized requests and URLs that
 * the router would misread. After routing, it answers requests for unknown paths.
 */
const guard = (options: Options, hasStore: boolean) =>
  HttpRouter.use((router) => {
    const { isOwnHost, tokens, urlOf } = options
    return KnownOptions.refused(options, optionNames, "the HTTP API") ??
      router.addGlobalMiddleware((routed) =>
        Effect.gen(function*() {
          const request = yield* HttpServerRequest.HttpServerRequest
          yield* completeHeaders
          const refused = AccessControl.refuseWebPage(request, isOwnHost) ??
            (tokens === undefined ? undefined : AccessControl.refuseRoute(tokens, request, hasStore))
          if (refused !== undefined) return yield* refused
          const checked = UrlCheck.check(request.url, request.method)
          if (checked._tag === "Invalid") return yield* jsonError(new Api.BadRequest({ message: checked.problem }))
          const served = checked.url === request.url
            ? routed
            : Effect.provideService(routed, HttpServerRequest.HttpServerRequest, request.modify({ url: checked.url }))
          return yield* Effect.catchIf(
            ErrorResponse.redirecting(urlOf)(served),
            isUnknownRoute,
            () => unknownRoute(request)
          )
        })
      )
  })

/**
 * The routes of the API, to be merged with others inside `HttpRouter.serve`.
 *
 * **Gotchas**
 *
 * Pass this module's `routerConfig` to `serve`; otherwise long keys are not found. Provide the node
 * outside of `serve`, which would otherwise build a second one. Without `tokens`, everybody who can
 * reach the port may do everything.
 *
 * **Example** (One server of a cluster of three)
 *
 * ```ts no-run
 * import { NodeHttpServer, NodeRuntime } from "@effect/platform-node"
 * import { Effect, Layer } from "effect"
 * import { HttpRouter } from "effect/http"
 * import { createServer } from "node:http"
 * import {
 *   ClientHttp,
 *   Configuration,
 *   KeyValueHttp,
 *   KeyValueStore,
 *   RaftHttp,
 *   RaftNode,
 *   StorageFile,
 *   TransportSocket
 * } from "titan-raft"
 *
 * const urls = new Map([["n1", "http://10.0.0.1:7101"], ["n2", "http://10.0.0.2:7101"], ["n3", "http://10.0.0.3:7101"]])
 *
 * const Node = RaftNode.layer({ configuration: Configuration.ofVoters([...urls.keys()], urls) }).pipe(
 *   Layer.provide(KeyValueStore.layer),
 *   Layer.provideMerge(TransportSocket.layer({ id: "n1", urls })),
 *   Layer.provide(StorageFile.layer({ directory: "titan-data", clusterId: "orders", nodeId: "n1" }))
 * )
 *
 * const routes = Layer.unwrap(Effect.map(TransportSocket.urlOf, (urlOf) =>
 *   Layer.mergeAll(KeyValueHttp.layer({ urlOf }), ClientHttp.layer({ urlOf }), RaftHttp.layer)))
 *
 * const Server = HttpRouter.serve(routes, { routerConfig: KeyValueHttp.routerConfig }).pipe(
 *   Layer.provide(NodeHttpServer.layer(() => createServer({ maxHeaderSize: KeyValueHttp.maxHeaderSize }), {
 *     gracefulShutdownTimeout: "1 second",
 *     port: 7101,
 *     websocket: RaftHttp.websocket
 *   })),
 *   Layer.provide(Node)
 * )
 *
 * NodeRuntime.runMain(Layer.launch(Server))
 * ```
 *
 * @category layers
 * @since 0.1.0
 */
export const layer = (options: Options) => {
  const complete: Store.Options = {
    urlOf: options.urlOf,
    valueBytesMax: Math.min(
      ByteSize.ofOption("valueBytesMax", options.valueBytesMax) ?? Limits.valueBytesMaxDefault,
      Limits.valueBytesMax
    ),
    tokens: options.tokens
  }
  return Layer.merge(
    HttpApiBuilder.layer(Api.Api, { openapiPath: "/openapi.json" }).pipe(
      Layer.provide([
        Keys.group(complete),
        Store.group(complete),
        sql(complete),
        machines(complete),
        Members.group(complete),
        node(complete)
      ]),
      Layer.provide(namesParameter)
    ),
    guard(options, true)
  )
}

/**
 * The routes of the API that work with every state machine: status, health, members, leadership and
 * backups.
 *
 * **When to use**
 *
 * Use instead of `layer` in a server that runs your own state machine. `titan status`, `titan
 * member` and `titan serve --join` need these routes.
 *
 * **Example** (Beside the routes for servers and clients)
 *
 * ```ts
 * import { Effect, Layer } from "effect"
 * import { ClientHttp, KeyValueHttp, RaftHttp, TransportSocket } from "titan-raft"
 *
 * const routes = Layer.unwrap(Effect.map(TransportSocket.urlOf, (urlOf) =>
 *   Layer.mergeAll(KeyValueHttp.layerWithoutStore({ urlOf }), ClientHttp.layer({ urlOf }), RaftHttp.layer)))
 * ```
 *
 * @see `Server.layer`, which includes them
 * @category layers
 * @since 0.2.0
 */
export const layerWithoutStore = (options: Omit<Options, "valueBytesMax">) =>
  Layer.merge(
    HttpApiBuilder.layer(Api.ServerApi, { openapiPath: "/openapi.json" }).pipe(
      Layer.provide([machines(options), Members.group(options), node(options)]),
      Layer.provide(namesParameter)
    ),
    guard(options, false)
  )
