/**
 * The server side of the traffic between nodes, at `/raft` of the node's HTTP server. It serves
 * both `TransportHttp` and `TransportSocket`.
 *
 * Bad input affects only the connection on which it arrives.
 *
 * @since 0.1.0
 */
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import type * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Layer from "effect/Layer"
import * as RpcServer from "effect/rpc/RpcServer"
import * as Schema from "effect/Schema"
import { X509Certificate } from "node:crypto"
import { layerPer } from "../../services/composition/LayerPerService.ts"
import * as NodeHttpServerRequest from "../http/platform/NodeHttpServerRequest.ts"
import * as RpcPaths from "../http/RpcPaths.ts"
import * as Tls from "../http/Tls.ts"
import * as WebSocketRoute from "../http/WebSocketRoute.ts"
import * as InboundPeers from "./connections/InboundPeers.ts"
import * as PeerFrames from "./connections/PeerFrames.ts"
import { PeerInbox } from "./connections/PeerInbox.ts"
import * as PeerRpc from "./connections/PeerRpc.ts"
import * as SocketConnection from "./connections/SocketConnection.ts"
import * as UnidentifiedPeers from "./connections/UnidentifiedPeers.ts"

/**
 * The value for the option `websocket` of `NodeHttpServer.layer`. It sets the size of the largest
 * frame that a node reads, in bytes.
 *
 * @category constants
 * @since 0.1.0
 */
export const websocket = { maxPayload: WebSocketRoute.frameBytesMax }

type Door = WebSocketRoute.AccessControl<X509Certificate | undefined>

/**
 * Admits only callers with a certificate of the cluster's CA. The server name in the certificate is
 * checked later, when the caller sends `Hello`.
 */
const peerDoor = (callers: InboundPeers.InboundPeers): Door => ({
  inside: new Map(),
  admit: (request) =>
    Effect.suspend(() => {
      const { socket } = NodeHttpServerRequest.toIncomingMessage(request)
      const certificate = Tls.readPeerCertificate(socket)
      if (certificate instanceof X509Certificate) return Effect.succeed(certificate)
      const refusal = HttpServerResponse.text(`only servers of the cluster may connect: ${certificate.problem}\n`, {
        status: 403
      })
      return Effect.andThen(
        callers.logRejected(socket.remoteAddress ?? "unknown", certificate.problem),
        Effect.fail(refusal)
      )
    })
})

/** Headers in which a reverse proxy names its caller or itself. No server sends them. */
const proxyHeaders: ReadonlyArray<string> = ["forwarded", "via", "x-forwarded-for", "x-forwarded-host", "x-real-ip"]

/**
 * Refuses the callers of a reverse proxy. Without TLS, only the network keeps strangers from acting
 * as a server, and a proxy that publishes the port to clients leads them past that protection.
 */
const plainDoor = (callers: InboundPeers.InboundPeers): Door => ({
  inside: new Map(),
  admit: (request) => {
    const header = proxyHeaders.find((one) => request.headers[one] !== undefined)
    if (header === undefined) return Effect.undefined
    const problem = `the header ${header} shows a proxy, whose callers could pass for a server without TLS. ` +
      "Let the servers connect directly, or give them TLS"
    const { socket } = NodeHttpServerRequest.toIncomingMessage(request)
    return Effect.andThen(
      callers.logRejected(socket.remoteAddress ?? "unknown", problem),
      Effect.fail(HttpServerResponse.text(`${problem}\n`, { status: 403 }))
    )
  }
})

const handlers = (callers: InboundPeers.InboundPeers, door: Door) =>
  PeerRpc.PeerRpcs.toLayer({
    Hello: (hello, { client }) =>
      Effect.map(callers.greet(hello, door.inside.get(client.id)), (welcome) => ({ ...welcome, hasTime: true })),
    Time: () => Clock.currentTimeMillis,
    Deliver: ({ messages, token }) => Effect.suspend(() => callers.receive(token, messages) ?? Effect.void)
  })

const lost = (defect: unknown) => WebSocketRoute.logDefect("messages were lost because of a defect", Cause.die(defect))

/**
 * Handles a batch that needs no acknowledgement. There is no reply to carry a refusal, so the
 * sender learns of it with its next batch that asks for an acknowledgement. If the handler has a
 * defect, the batch is lost, as it might be in the network, but the connection stays open.
 */
const notified = (callers: InboundPeers.InboundPeers): WebSocketRoute.Notified => (codecFor) => {
  const decode = Schema.decodeUnknownExit(codecFor(PeerRpc.Deliver.payloadSchema))
  return (tag, payload) => {
    if (tag !== PeerRpc.Deliver._tag) return undefined
    const decoded = decode(payload)
    if (Exit.isFailure(decoded)) return undefined
    const { messages, token } = decoded.value
    try {
      const heard = callers.receive(token, messages)
      return heard === undefined ? Effect.void : Effect.ignore(Effect.catchDefect(heard, lost))
    } catch (defect) {
      return lost(defect)
    }
  }
}

/**
 * Wraps `callers` so that a connection counts as identified once its `Hello` is accepted, which
 * frees it from the limits in `UnidentifiedPeers.ts`. `greet` must run in the context that serves
 * the connection.
 */
const markingIdentified = (
  callers: InboundPeers.InboundPeers,
  introductions: UnidentifiedPeers.UnidentifiedPeers
): InboundPeers.InboundPeers => ({
  ...callers,
  greet: (hello, certificate) =>
    Effect.tap(
      callers.greet(hello, certificate),
      () =>
        Effect.gen(function*() {
          const request = yield* Effect.serviceOption(HttpServerRequest.HttpServerRequest)
          if (request._tag === "Some") introductions.done(NodeHttpServerRequest.toIncomingMessage(request.value).socket)
          const introduced = yield* RpcPaths.OnPeerIdentified
          introduced()
        })
    )
})

const routes = (inbox: PeerInbox["Service"]) => {
  const introductions = new UnidentifiedPeers.UnidentifiedPeers()
  const callers = markingIdentified(InboundPeers.make(inbox), introductions)
  const door = inbox.isCertified ? peerDoor(callers) : plainDoor(callers)
  const protocol = WebSocketRoute.protocol<X509Certificate | undefined>({
    path: PeerRpc.path,
    purpose: "servers of the cluster talk here",
    notified: notified(callers),
    bare: { protocol: PeerFrames.protocol, serve: SocketConnection.serve(callers) },
    serving: (stream, serve) => introductions.serving(stream, callers.logStranger, serve),
    door
  })
  return RpcServer.layer(PeerRpc.PeerRpcs, { disableTracing: true, disableFatalDefects: true }).pipe(
    Layer.provide([protocol, handlers(callers, door)]),
    Layer.provide(PeerRpc.layerSerialization)
  )
}

/**
 * The route `/raft`, to be merged with others inside `HttpRouter.serve`.
 *
 * **Gotchas**
 *
 * This layer needs the `PeerInbox` of the node's transport. Provide that transport outside of
 * `HttpRouter.serve`. A layer that is first built inside `serve` is private to it, so the route
 * would hand its messages to a second transport, which the node does not listen to.
 *
 * **Example** (The nodes' traffic on a port of its own)
 *
 * ```ts
 * import { NodeHttpServer } from "@effect/platform-node"
 * import { Layer } from "effect"
 * import { HttpRouter } from "effect/http"
 * import { createServer } from "node:http"
 * import { RaftHttp, type RaftNode, type TransportHttp } from "titan-raft"
 *
 * const served = <E, R>(node: Layer.Layer<RaftNode.RaftNode | TransportHttp.PeerInbox, E, R>) =>
 *   HttpRouter.serve(RaftHttp.layer).pipe(
 *     Layer.provide(NodeHttpServer.layer(createServer, {
 *       port: 7101,
 *       websocket: RaftHttp.websocket,
 *       gracefulShutdownTimeout: "1 second"
 *     })),
 *     Layer.provideMerge(node)
 *   )
 * ```
 *
 * @see `KeyValueHttp.layer` for a whole server
 * @category layers
 * @since 0.1.0
 */
export const layer: Layer.Layer<never, never, HttpRouter.HttpRouter | PeerInbox> = layerPer(
  PeerInbox,
  () => Layer.unwrap(Effect.map(PeerInbox, routes))
)
