/**
 * Serves Effect RPC over WebSockets at one path of an HTTP server, for programs and not for web
 * pages. The same path can serve a second protocol over the *bare* connection, which means after an
 * HTTP upgrade but without WebSocket framing.
 *
 * A web page may open a WebSocket to any address that its reader's machine can reach, including
 * loopback, because browsers do not restrict WebSockets as they restrict other requests. But
 * browsers send `Origin`, and programs do not. So a request with `Origin` is refused.
 *
 * Answers that a client does not read wait in this process's memory. Above `unreadBytesMax`, the
 * server stops reading from that client's connection, so that the client cannot ask for more, and
 * writes to the connection wait.
 */
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Headers from "effect/http/Headers"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerError from "effect/http/HttpServerError"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Layer from "effect/Layer"
import * as Queue from "effect/Queue"
import { RequestId } from "effect/rpc/RpcMessage"
import type * as RpcSerialization from "effect/rpc/RpcSerialization"
import * as RpcServer from "effect/rpc/RpcServer"
import * as Socket from "effect/socket/Socket"
import type { IncomingMessage } from "node:http"
import type { Socket as Stream } from "node:net"
import type { Duplex } from "node:stream"
import * as NodeWS from "ws"
import { LinkedSet } from "../../support/LinkedMap.ts"
import * as DecodingErrors from "./DecodingErrors.ts"
import * as NodeHttpServerRequest from "./platform/NodeHttpServerRequest.ts"

const unreadBytesMax = 1 << 20

/**
 * The number of bytes that had arrived on a connection with its last complete message or request.
 * Any later bytes belong to an incomplete message, and wait in memory (`ConnectionLimits.ts`).
 */
export const completedBytes = new WeakMap<Stream, number>()

/**
 * Returns true for a `GET` request without a body. No other request may upgrade its connection.
 * While a body is still arriving, Node hands over a wrapper instead of the socket. Unread answers
 * would pile up in that wrapper, where neither `isFull` nor `ConnectionLimits.ts` counts them.
 */
export const mayUpgrade = ({ headers, method }: Pick<IncomingMessage, "headers" | "method">): boolean =>
  method === "GET" && headers["transfer-encoding"] === undefined && Number(headers["content-length"] ?? 0) === 0

/** Returns true if a client does not read its answers, so that it must not ask for more. */
export const isFull = (stream: Duplex): boolean => !stream.destroyed && stream.writableLength > unreadBytesMax

/** Ends when everything that was written has been sent, or when the connection is closed. */
const drained = (stream: Duplex): Effect.Effect<void> =>
  Effect.callback((resume) => {
    const done = (): void => {
      stream.off("drain", done).off("close", done)
      resume(Effect.void)
    }
    stream.on("drain", done).on("close", done)
    return Effect.sync(() => stream.off("drain", done).off("close", done))
  })

/**
 * Returns a function that holds back writes to `stream` until the event loop turns. They then leave
 * together, and wake the receiver once.
 */
const gathering = (stream: Duplex): () => void => {
  let isGathering = false
  return () => {
    if (isGathering) return
    isGathering = true
    stream.cork()
    setImmediate(() => {
      isGathering = false
      stream.uncork()
    })
  }
}

/**
 * Returns a copy of an upgrade request whose socket has back-pressure: while too much waits to be
 * sent, the socket reads nothing and its writes wait. Writes from the same turn of the event loop
 * are sent together. The copy has no headers, because RPC would copy them for every call, and no
 * handler reads them. `headers` go into the answer that accepts the upgrade.
 */
const withBackPressure = (
  request: HttpServerRequest.HttpServerRequest,
  adapt: (socket: Socket.Socket, stream: Stream) => Socket.Socket,
  headers: Headers.Input | undefined
): HttpServerRequest.HttpServerRequest => {
  const { socket: stream } = NodeHttpServerRequest.toIncomingMessage(request)
  // Turn off Node's warning about more than ten listeners. Each write that waits for the client
  // adds one, so that many are no sign of a leak.
  stream.setMaxListeners(0)
  const gather = gathering(stream)
  const room = Effect.suspend(() => isFull(stream) ? drained(stream) : Effect.void)
  const gathered = <E>(written: Effect.Effect<void, E>): Effect.Effect<void, E> =>
    Effect.andThen(Effect.andThen(Effect.sync(gather), written), room)
  const upgrade = Effect.map(request.upgradeWith({ headers }), ({ reader, writer }) =>
    adapt(
      Socket.make({
        writer: Effect.map(writer, ({ write, writeAll }) => ({
          write: (chunk) => gathered(write(chunk)),
          writeAll: (chunks) => gathered(writeAll(chunks))
        })),
        reader: Effect.map(reader, ({ pull, upgrade }) => ({
          pull: Effect.andThen(
            room,
            Effect.tap(pull, () => Effect.sync(() => void completedBytes.set(stream, stream.bytesRead)))
          ),
          upgrade
        }))
      }),
      stream
    ))
  return Object.create(request, { upgrade: { value: upgrade }, headers: { value: Headers.empty } })
}

/** Logs a defect of this server. The caller only sees that its connection ends. */
export const logDefect = (text: string, cause: Cause.Cause<unknown>): Effect.Effect<void> =>
  Effect.annotateLogs(Effect.logError(text, cause), { problem: String(Cause.squash(cause)) })

const ended = "a connection has ended with a defect"

/**
 * Serves a connection that uses the second protocol, without WebSocket framing. Only defects are
 * logged, because the other side notices any other end and reports it.
 */
const serveBare = <C>(request: HttpServerRequest.HttpServerRequest, { serve }: Bare<C>, caller: C | undefined) =>
  Effect.flatMap(
    request.upgrade,
    (socket) => serve(socket, caller, NodeHttpServerRequest.toIncomingMessage(request).socket)
  ).pipe(
    Effect.tapCause((cause) => Cause.hasDies(cause) ? logDefect(ended, cause) : Effect.void),
    Effect.ignoreCause,
    Effect.as(HttpServerResponse.empty())
  )

/**
 * Returns true if a defect only means that the connection broke. Effect ends a request with a
 * defect in that case, but a broken connection is no bug, and the remote side reports it.
 */
export const isBroken = (defect: unknown): boolean =>
  Socket.isSocketError(defect) || HttpServerError.isHttpServerError(defect)

/**
 * Intercepts notifications, which are RPC requests that get no answer. The inner function returns
 * the effect that handles a notification, or `undefined` to leave it to the normal RPC handler.
 */
export type Notified = (
  codecFor: RpcSerialization.CodecFor
) => (tag: string, payload: unknown) => Effect.Effect<void> | undefined

/** Another protocol at the same path, over the bare connection. */
interface Bare<C> {
  readonly protocol: string
  /** `stream` is the stream behind `socket`. */
  readonly serve: (socket: Socket.Socket, caller: C | undefined, stream: Stream) => Effect.Effect<void, unknown>
}

/**
 * Spreads the work of many new connections. Each connection begins in its own turn of the event
 * loop, in order of arrival, so that other work continues in between.
 */
export class ConnectionTurns {
  readonly #waiting = new LinkedSet<() => void>()

  /** Resolves when it is the caller's turn. */
  readonly wait: Effect.Effect<void> = Effect.callback((resume) => {
    const begin = (): void => resume(Effect.void)
    this.#waiting.add(begin)
    if (this.#waiting.size === 1) setImmediate(() => this.#next())
    return Effect.sync(() => void this.#waiting.delete(begin))
  })

  #next(): void {
    const begin = this.#waiting.first
    if (begin === undefined) return
    this.#waiting.delete(begin)
    if (this.#waiting.size > 0) setImmediate(() => this.#next())
    begin()
  }
}

export type Serving = <A, E, R>(stream: Stream, serve: Effect.Effect<A, E, R>) => Effect.Effect<A, E, R>

/** Access control for connections. Each one is checked once, before it is opened. */
export interface AccessControl<C> {
  /** Returns who the caller is, or fails with the response that refuses it. */
  readonly admit: (
    request: HttpServerRequest.HttpServerRequest
  ) => Effect.Effect<C, HttpServerResponse.HttpServerResponse>
  /** Ends when the caller must be disconnected. */
  readonly until?: (caller: C) => Effect.Effect<void>
  /**
   * Connected callers by the number that RPC gives a connection: `client.id` in handlers. The route
   * fills this map.
   */
  readonly inside: Map<number, C>
}

/** A connection that is being served. `clientId` is set once RPC has assigned it an id. */
interface AdmittedConnection {
  readonly caller: unknown
  clientId?: number
}

const Entering = Context.Reference<AdmittedConnection | undefined>("titan/layers/WebSocketRoute/Entering", {
  defaultValue: () => undefined
})

/** Serves the connection of an admitted caller until it ends or the caller must be disconnected. */
const serveAdmitted = <C, A, E, R>({ inside, until }: AccessControl<C>, caller: C, serving: Effect.Effect<A, E, R>) =>
  Effect.suspend(() => {
    const entered: AdmittedConnection = { caller }
    const served = Effect.provideService(serving, Entering, entered)
    const left = Effect.ensuring(
      until === undefined ? Effect.asVoid(served) : Effect.raceFirst(Effect.asVoid(served), until(caller)),
      Effect.sync(() => void (entered.clientId !== undefined && inside.delete(entered.clientId)))
    )
    return Effect.as(left, HttpServerResponse.empty())
  })

/** Adds the caller to the map `inside` under `clientId`, when its first message arrives. */
const introduce = <C>({ inside }: AccessControl<C>, clientId: number): Effect.Effect<void> =>
  Effect.map(Entering, (entered) => {
    if (entered === undefined) return
    entered.clientId = clientId
    inside.set(clientId, entered.caller as C)
  })

/**
 * A second protocol at the same path, which carries RPCs among its own messages. `rpcs` takes the
 * socket of the connection, and returns a socket that delivers only the RPCs.
 */
interface Carrier<C> {
  readonly protocol: string
  /** The headers of the answer that accepts the upgrade. */
  readonly headers: Headers.Input
  readonly rpcs: (socket: Socket.Socket, stream: Stream, caller: C | undefined) => Socket.Socket
}

/**
 * Forwards an admitted connection to another server. Returns `undefined` if the connection is meant
 * for this server.
 */
export type Forward = (
  request: HttpServerRequest.HttpServerRequest
) => Effect.Effect<HttpServerResponse.HttpServerResponse | undefined>

interface Options<C> {
  readonly path: `/${string}`
  readonly purpose: string
  /**
   * Called when the answer to a request, or a part of it, is on its way to its client or will never
   * be sent.
   */
  readonly onSent?: (clientId: number, requestId: RequestId) => void
  /**
   * Called when the connection of a client has closed. The RPC server waits until the returned
   * effect has ended. It then interrupts all remaining requests of the client, in one turn of the
   * event loop.
   */
  readonly onClosed?: (clientId: number) => Effect.Effect<void>
  readonly notified?: Notified
  readonly bare?: Bare<C>
  readonly carrier?: Carrier<C>
  /** A second path, whose connections may be for other servers. */
  readonly forwarding?: { readonly path: `/${string}`; readonly forward: Forward }
  /** If absent, everybody may connect. */
  readonly door?: AccessControl<C> | undefined
  /**
   * Decides when, and for how long, a connection of either protocol is served. By default, it waits
   * for its turn in `ConnectionTurns`, and is then served until it ends.
   */
  readonly serving?: Serving
}

const forbidden = HttpServerResponse.text("this path is for programs, not for web pages\n", { status: 403 })

/**
 * Handles a request at the path: either upgrades it to a connection, or answers it over HTTP.
 * `serveRpc` serves the connection, unless the request asks for the protocol `bare`.
 */
const routed = <C, E, R>(
  { bare, carrier, door, purpose, ...options }: Options<C>,
  serveRpc: Effect.Effect<HttpServerResponse.HttpServerResponse, E, R>,
  forward: Forward = () => Effect.undefined
) => {
  const turns = new ConnectionTurns()
  const serving: Serving = options.serving ?? ((_, serve) => Effect.andThen(turns.wait, serve))
  const orBare = bare === undefined ? "" : ` or by ${bare.protocol}`
  const upgradeRequired = HttpServerResponse.text(`${purpose}, over a WebSocket${orBare}\n`, {
    status: 426,
    // Node adds nothing to an explicit `connection` header. Without `close` in it, Node would keep
    // the connection open even if the client has asked to close it.
    headers: { upgrade: "websocket", connection: "Upgrade, close" }
  })
  return Effect.flatMap(HttpServerRequest.HttpServerRequest, (request) => {
    const { headers } = request
    const asked = mayUpgrade(request) ? headers["upgrade"]?.toLowerCase() : undefined
    const isBare = asked !== undefined && asked === bare?.protocol
    const carried = asked !== undefined && asked === carrier?.protocol ? carrier : undefined
    if (asked !== "websocket" && !isBare && carried === undefined) return Effect.succeed(upgradeRequired)
    if (headers["origin"] !== undefined) return Effect.succeed(forbidden)
    const { socket } = NodeHttpServerRequest.toIncomingMessage(request)
    const served = (caller?: C) =>
      isBare && bare !== undefined
        ? serving(socket, serveBare(request, bare, caller))
        : serving(
          socket,
          Effect.updateService(serveRpc, HttpServerRequest.HttpServerRequest, (request) =>
            withBackPressure(
              request,
              (socket, stream) => carried?.rpcs(socket, stream, caller) ?? socket,
              carried?.headers
            ))
        )
    const forwardedOr = <R2>(here: () => Effect.Effect<HttpServerResponse.HttpServerResponse, E, R2>) =>
      Effect.flatMap(forward(request), (answer) => answer === undefined ? here() : Effect.succeed(answer))
    if (door === undefined) return forwardedOr(served)
    return Effect.matchEffect(door.admit(request), {
      onFailure: Effect.succeed,
      onSuccess: (caller) => forwardedOr(() => serveAdmitted(door, caller, served(caller)))
    })
  })
}

/** Passes on the ids of closed connections, each as soon as `onClosed` has ended for it. */
const afterClosing = Effect.fnUntraced(function*(
  closed: Queue.Dequeue<number>,
  onClosed: (clientId: number) => Effect.Effect<void>
) {
  const ended = yield* Queue.make<number>()
  const next = Effect.flatMap(
    Queue.take(closed),
    (id) => Effect.forkChild(Effect.ensuring(onClosed(id), Queue.offer(ended, id)))
  )
  yield* Effect.forkScoped(Effect.forever(next))
  return ended
})

/**
 * The protocol for `RpcServer.layer`, at `path`. A plain request gets `purpose` and the hint that a
 * WebSocket is needed (426). An upgrade with an `Origin` is refused (403). Any other upgrade
 * becomes a connection.
 */
export const protocol = <C = never>(options: Options<C>) =>
  Layer.effect(RpcServer.Protocol)(Effect.gen(function*() {
    const { httpEffect, protocol } = yield* RpcServer.makeProtocolWithHttpEffectWebsocket
    const router = yield* HttpRouter.HttpRouter
    const { door, forwarding, notified, onClosed, onSent = () => {} } = options
    const { disconnects: closed } = protocol
    const disconnects = onClosed === undefined ? closed : yield* afterClosing(closed, onClosed)
    const serveRpc = Effect.catchDefect(
      DecodingErrors.unlogged(httpEffect),
      (defect) =>
        Effect.as(isBroken(defect) ? Effect.void : logDefect(ended, Cause.die(defect)), HttpServerResponse.empty())
    )
    yield* router.add("GET", options.path, routed(options, serveRpc))
    if (forwarding !== undefined) {
      yield* router.add("GET", forwarding.path, routed(options, serveRpc, forwarding.forward))
    }
    const hear = notified?.(protocol.codecFor)
    const run: typeof protocol.run = (f) =>
      protocol.run((clientId, message) => {
        const heard = message._tag === "Request" && message.isNotification === true
          ? hear?.(message.tag, message.payload)
          : undefined
        if (heard !== undefined) {
          return heard
        }
        return door === undefined || door.inside.has(clientId)
          ? f(clientId, message)
          : Effect.andThen(introduce(door, clientId), f(clientId, message))
      })
    const send: typeof protocol.send = (clientId, response, transferables) => {
      const sending = protocol.send(clientId, response, transferables)
      return response._tag === "Exit" || response._tag === "Chunk"
        ? Effect.ensuring(
          sending,
          Effect.sync(() => onSent(clientId, RequestId(response.requestId)))
        )
        : sending
    }
    return { ...protocol, disconnects, run, send }
  }))

/**
 * The largest frame that either side reads, in bytes. A larger one breaks the connection for every
 * call on it (measured), so nothing close to this size is sent.
 */
export const frameBytesMax = 64 << 20

/**
 * Returns a WebSocket constructor for clients. `options` sets TLS and the headers of the request.
 *
 * It uses the package `ws`, which can pause reading and lets us set the frames' masking key to
 * zero. A zero key spares both sides a pass over each byte. Masking only protects proxies from
 * scripts in browsers, and browsers don't use this connection.
 */
export const constructor =
  (options: () => NodeWS.ClientOptions = () => ({})): Socket.WebSocketConstructor["Service"] => (url) =>
    new NodeWS.WebSocket(url, {
      ...options(),
      maxPayload: frameBytesMax,
      perMessageDeflate: false,
      generateMask: (mask) => void mask.fill(0),
      // `ws` has the status of a refused upgrade only in its message, so add it to the error.
      finishRequest: (request, socket) => {
        request.once("response", ({ statusCode: status }) => {
          socket.prependOnceListener("error", (error) => Object.assign(error, { status }))
        })
        request.end()
      }
    })

export interface Address {
  /** The `ws:` or `wss:` URL, for a WebSocket. */
  readonly url: string
  /** The same URL with `http:` or `https:`, for any other request. */
  readonly httpUrl: string
}

/**
 * Returns the address of `path` at a server's base URL, such as `http://127.0.0.1:7101`, or the
 * problem with that URL.
 */
export const address = (base: string, path: string): Address | { readonly problem: string } => {
  if (!URL.canParse(base)) {
    return { problem: `${JSON.stringify(base)} is not an address: it must look like http://host:port` }
  }
  // Use `URL.parse`, which doesn't throw. A base such as `n1:7101` is a valid URL by itself, but
  // may give no valid one when it is combined with `path`.
  const url = URL.parse(path, base.replace(/^http/, "ws"))
  return url?.protocol === "ws:" || url?.protocol === "wss:"
    ? { url: url.href, httpUrl: url.href.replace(/^ws/, "http") }
    : { problem: `${JSON.stringify(base)} must start with http:// or https://` }
}
