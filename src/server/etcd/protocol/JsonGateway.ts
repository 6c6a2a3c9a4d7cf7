/**
 * Serves the methods of the etcd v3 protocol as JSON over HTTP, like etcd's gateway: a request
 * is a `POST` with a message, and the response is a message. A method with a series of responses
 * sends one `{"result": …}` per line.
 */
import * as Cause from "effect/Cause"
import type * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as ErrorReporter from "effect/ErrorReporter"
import * as Stream from "effect/Stream"
import { createServer, type Server, STATUS_CODES } from "node:http"
import * as ConnectionLimits from "../../../layers/http/ConnectionLimits.ts"
import * as OtherProtocols from "../../../layers/http/OtherProtocols.ts"
import * as Readiness from "../../../services/status/Readiness.ts"
import type { Accept } from "../../http2/Connection.ts"
import type { Here } from "../Call.ts"
import { codes, EtcdError } from "../Errors.ts"
import { json, type Method, type Streaming, type Unary } from "../Method.ts"
import { clusterVersion, version } from "../services/Maintenance.ts"
import { type Exchange, type Headers, overHttp1, overHttp2, type Serve } from "./GatewayExchange.ts"
import { type Admit, toStatus } from "./GrpcServer.ts"
import * as GrpcTimeout from "./GrpcTimeout.ts"
import * as WebSocketExchange from "./WebSocketExchange.ts"

export interface Options {
  readonly methods: ReadonlyArray<Method>
  readonly admit: Admit
  readonly here: Here
  /** Returns false for a `Host` header that is not a name of this server. */
  readonly isOwnHost: (host: string) => boolean
  /** The metrics of this server, which `etcdctl check datascale` reads. */
  readonly metrics: Effect.Effect<string>
  /** Called for clients that speak neither HTTP nor gRPC. */
  readonly onOtherProtocol: OtherProtocols.OnFound
}

/** The HTTP status for each code of gRPC, by its number. */
const httpStatuses = [200, 408, 500, 400, 504, 404, 409, 403, 429, 412, 409, 400, 501, 500, 503, 500, 401]
const httpStatusOf = (code: number): number => httpStatuses[code] ?? 500

const respond = ({ end }: Exchange, status: number, value: unknown, headers?: Headers): void =>
  end(status, JSON.stringify(value), headers)

const fail = (
  exchange: Exchange,
  { code, message }: { readonly code: number; readonly message: string },
  status = httpStatusOf(code),
  headers?: Headers
): void => respond(exchange, status, { error: message, message, code }, headers)

/**
 * Returns an error for a request that may come from a web page. Any page could otherwise change the
 * store through the browser of a visitor who can reach this server. Browsers send `Origin` with
 * such requests, and other programs do not.
 */
const refuseWebPage = ({ header }: Pick<Exchange, "header">, { isOwnHost }: Options) => {
  if (header("origin") !== undefined) {
    return {
      status: 403,
      message: "this API is for programs, not web pages: a request with an Origin header is refused"
    }
  }
  const host = header("host") ?? ""
  if (isOwnHost(host)) return undefined
  const shown = JSON.stringify(host.slice(0, 255))
  return {
    status: 421,
    message: `Host ${shown} is not a name of this server, and without tokens a web page may have sent it. Use the ` +
      "server's address, or allow the name with --allowed-host (TITAN_ALLOWED_HOSTS)"
  }
}

/**
 * Reads gRPC metadata from HTTP headers. As in etcd, all names except `authorization` have the
 * prefix `grpc-metadata-`.
 */
const metadataOf = ({ header }: Exchange) => (name: string): string | undefined =>
  header(name === "authorization" ? name : `grpc-metadata-${name}`)

/** Applies the time limit that the client has set in `Grpc-Timeout`, such as `500m`. */
const limited = <A>({ header }: Exchange, effect: Effect.Effect<A, EtcdError>): Effect.Effect<A, EtcdError> => {
  const limit = header("grpc-timeout")
  if (limit === undefined) return effect
  const duration = GrpcTimeout.parse(limit)
  return duration instanceof EtcdError
    ? Effect.fail(duration)
    : Effect.timeoutOrElse(effect, { duration, orElse: () => Effect.fail(GrpcTimeout.timedOut) })
}

const answerOnce = ({ answer, needs }: Unary, admit: Admit, exchange: Exchange): Effect.Effect<void> =>
  admit(
    needs,
    metadataOf(exchange),
    (call) => Effect.flatMap(exchange.request, (message) => answer(json, message, call))
  ).pipe(
    (effect) => limited(exchange, effect),
    Effect.match({ onSuccess: (value) => respond(exchange, 200, value), onFailure: (error) => fail(exchange, error) })
  )

const failStream = ({ end }: Exchange, { code, message }: EtcdError): void => {
  const status = httpStatusOf(code)
  const error = { grpc_code: code, http_code: status, message, http_status: STATUS_CODES[status] }
  end(status, `${JSON.stringify({ error })}\n`)
}

const answerStream = ({ kind, needs, open }: Streaming, admit: Admit, exchange: Exchange): Effect.Effect<void> =>
  admit(needs, metadataOf(exchange), (call) => {
    const requests = kind === "bidi" ? exchange.requests : Stream.fromEffect(exchange.request)
    return Stream.runForEach(open(json, requests, call), (result) => exchange.write(`${JSON.stringify({ result })}\n`))
  }).pipe(
    (effect) => limited(exchange, effect),
    Effect.match({ onSuccess: () => exchange.end(200, ""), onFailure: (error) => failStream(exchange, error) })
  )

/**
 * The paths of Titan's own API, besides those below `/v1/`. A client that requests one of them here
 * has used the etcd port by mistake, and `adviceFor` tells it so.
 */
const ownPaths: ReadonlySet<string> = new Set(["/livez", "/readyz", "/openapi.json", "/rpc"])

/** Returns a hint for the error about an unknown path, such as one of etcd's v2 API. */
const adviceFor = (path: string): string =>
  path.startsWith("/v2/")
    ? ": Titan has version 3 of etcd's API, for which older versions of etcdctl need ETCDCTL_API=3"
    : path.startsWith("/v1/") || ownPaths.has(path)
    ? " on the port for clients of etcd: use the server's own URL, which titan status shows"
    : ""

const serveMetrics = (exchange: Exchange, { admit, metrics }: Options): Effect.Effect<void> =>
  Effect.match(admit("read", metadataOf(exchange), () => metrics), {
    onSuccess: (text) => exchange.end(200, text, { "content-type": "text/plain; version=0.0.4" }),
    onFailure: (error) => fail(exchange, error)
  })

const serveOther = (exchange: Exchange, options: Options): Effect.Effect<void> => {
  const { method, path } = exchange
  if (path !== "/version" && path !== "/health" && path !== "/metrics") {
    return Effect.sync(() => fail(exchange, { code: codes.notFound, message: `there is no ${path}${adviceFor(path)}` }))
  }
  if (method !== "GET") return Effect.sync(() => refuseMethod(exchange, "GET"))
  if (path === "/metrics") return serveMetrics(exchange, options)
  if (path === "/version") {
    return Effect.sync(() => respond(exchange, 200, { etcdserver: version, etcdcluster: clusterVersion }))
  }
  return Effect.map(options.here.node.status, (status) => {
    const reason = Readiness.firstFailure(Readiness.ready(status))
    if (reason === undefined) respond(exchange, 200, { health: "true" })
    else respond(exchange, 503, { health: "false", reason })
  })
}

const refuseMethod = (exchange: Exchange, allow: string): void =>
  fail(exchange, { code: codes.unimplemented, message: `${exchange.path} takes only ${allow}` }, 405, { allow })

const routesOf = (methods: ReadonlyArray<Method>): ReadonlyMap<string, Method> =>
  new Map(methods.flatMap((method) => method.routes.map((route) => [route, method] as const)))

const onDefect = (exchange: Exchange) => (cause: Cause.Cause<never>) =>
  Effect.suspend(() => {
    const { code, details: message } = toStatus(cause)
    if (!exchange.abort()) fail(exchange, { code, message })
    return Cause.hasDies(cause) ? ErrorReporter.report(cause) : Effect.void
  })

export interface Gateway {
  /** Takes connections of HTTP/1.1, which may become WebSockets. It has no port of its own. */
  readonly http1: Server
  /** Takes requests of HTTP/2. */
  readonly http2: Accept
}

export const make = (options: Options, context: Context.Context<never>): Gateway => {
  const { admit, methods } = options
  const routes = routesOf(methods)
  const methodAt = (path: string): Method | undefined => routes.get(path.replace(/^\/v3beta\//, "/v3/"))
  const answer = (exchange: Exchange): Effect.Effect<void> => {
    const refused = refuseWebPage(exchange, options)
    if (refused !== undefined) {
      return Effect.sync(() => fail(exchange, { ...refused, code: codes.permissionDenied }, refused.status))
    }
    const method = methodAt(exchange.path)
    if (method === undefined) return serveOther(exchange, options)
    if (exchange.method !== "POST") return Effect.sync(() => refuseMethod(exchange, "POST"))
    return method.kind === "unary" ? answerOnce(method, admit, exchange) : answerStream(method, admit, exchange)
  }
  const run = Effect.runForkWith(context)
  const serve: Serve = (exchange) => {
    const fiber = run(Effect.catchCause(answer(exchange), onDefect(exchange)))
    return () => fiber.interruptUnsafe()
  }
  const { connectionsCheckingInterval, headersTimeout, keepAliveTimeout } = ConnectionLimits.serverOptions
  const http1 = createServer(
    // No request timeout, because the request body of a watch can stay open for any time.
    { connectionsCheckingInterval, headersTimeout, keepAliveTimeout, requestTimeout: 0 },
    overHttp1(serve)
  )
  WebSocketExchange.accept(
    http1,
    serve,
    (head) => methodAt(head.path) !== undefined && refuseWebPage(head, options) === undefined
  )
  OtherProtocols.observe(http1, options.onOtherProtocol)
  // This HTTP server never listens on a port, so emit `listening` by hand. Node enforces a server's
  // time limits, and tracks its connections for closing, only after that event.
  http1.emit("listening")
  return { http1, http2: overHttp2(serve) }
}
