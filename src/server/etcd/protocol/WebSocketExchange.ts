/**
 * Calls of the JSON gateway over WebSockets, as etcd takes them. A connection carries one call, and
 * each message is one request or one response. Programs use it if their HTTP client can't send
 * requests while it reads responses.
 */
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import type { IncomingMessage, Server } from "node:http"
import * as NodeWS from "ws"
import { requestPath } from "../../../layers/http/RequestUrl.ts"
import { isFull, mayUpgrade } from "../../../layers/http/WebSocketRoute.ts"
import { type Exchange, headerIn, type Serve } from "./GatewayExchange.ts"
import * as JsonRequests from "./JsonRequests.ts"

/** Returns the method, path and headers of the `POST` request that a WebSocket replaces. */
export const headOf = (request: IncomingMessage): Pick<Exchange, "method" | "path" | "header"> => {
  const header = headerIn(request)
  // The standard `WebSocket` client can't set headers. So it sends its token in the list of
  // subprotocols, as `Bearer, TOKEN`.
  const token = /^Bearer, *(\S+)$/.exec(header("sec-websocket-protocol") ?? "")?.[1]
  return {
    method: "POST",
    path: requestPath(request),
    header: (name) => header(name) ?? (name === "authorization" ? token : undefined)
  }
}

const normalClosure = 1000

const serveSocket = (socket: NodeWS.WebSocket, request: IncomingMessage, serve: Serve): void => {
  const messages = Effect.runSync(Queue.unbounded<Uint8Array>())
  let queued = 0
  let isReading = true
  // Back-pressure: stop reading until the call has taken the earlier messages.
  socket.on("message", (message: Buffer) => {
    if (!isReading) return
    queued++
    socket.pause()
    Queue.offerUnsafe(messages, message)
  })
  const body = Stream.tap(Stream.fromQueue(messages), () => Effect.sync(() => --queued === 0 && socket.resume()))
  // Keep reading and drop further messages, because a paused socket would not notice its close.
  const discardRest = (): void => {
    isReading = false
    socket.resume()
  }
  const cancel = serve({
    ...headOf(request),
    request: Effect.ensuring(JsonRequests.readOne(Stream.take(body, 1)), Effect.sync(discardRest)),
    requests: JsonRequests.readAll(body),
    write: (line) => Effect.callback((resume) => socket.send(line.trimEnd(), () => resume(Effect.void))),
    end: (_status, text) => {
      if (text !== "") socket.send(text.trimEnd())
      discardRest()
      socket.close(normalClosure)
    },
    abort: () => false
  })
  // Answers to pings would pile up if the client does not read.
  socket.on("ping", (data) => isFull(request.socket) ? undefined : socket.pong(data))
  socket.on("error", cancel).once("close", cancel)
}

/**
 * Lets `server` take WebSockets for the calls that `isCall` accepts. Any other request for an
 * upgrade, such as curl's `h2c`, gets the answer to an ordinary request.
 */
export const accept = (server: Server, serve: Serve, isCall: (head: ReturnType<typeof headOf>) => boolean): void => {
  const sockets = new NodeWS.WebSocketServer({
    noServer: true,
    clientTracking: false,
    autoPong: false,
    maxPayload: JsonRequests.requestBytesMax
  })
  const isTaken = (request: IncomingMessage): boolean =>
    mayUpgrade(request) && request.headers.upgrade?.toLowerCase() === "websocket" && isCall(headOf(request))
  Object.assign(server, { shouldUpgradeCallback: isTaken })
  server.on("upgrade", (request, stream, rest) => {
    sockets.handleUpgrade(request, stream, rest, (socket) => serveSocket(socket, request, serve))
  })
}
