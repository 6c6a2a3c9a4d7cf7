/**
 * The port of the etcd v3 protocol. Clients speak HTTP/2, for gRPC or JSON, or HTTP/1.1 with JSON.
 * The first bytes of a connection tell which.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import { Buffer } from "node:buffer"
import type { Server as HttpServer } from "node:http"
import * as Net from "node:net"
import * as Tls from "node:tls"
import { type Connections, serverOptions } from "../../layers/http/ConnectionLimits.ts"
import { handshakeTimeout, silentMs, stopGraceMs } from "./Limits.ts"
import type { GrpcServer } from "./protocol/GrpcServer.ts"

/** Every HTTP/2 connection begins with these bytes. Any other beginning means HTTP/1.1. */
const http2Preface = "PRI "

/**
 * The protocols offered in the TLS handshake (ALPN), in the order of preference. Some gRPC clients,
 * such as .NET's, offer both and need `h2`. Clients of the gateway may use either.
 */
const protocols = ["h2", "http/1.1"]

export interface Options {
  readonly host: string
  readonly port: number
  readonly tls: {
    readonly options: () => Tls.SecureContextOptions
    readonly onRenewed: (listener: (options: Tls.SecureContextOptions) => void) => void
    /** Called when a handshake fails. */
    readonly failed: (address: string | undefined, error: Error) => void
  } | undefined
  readonly grpc: GrpcServer
  /** Takes the connections of HTTP/1.1. It has no port of its own. */
  readonly gateway: HttpServer
  /** Limits the connections. */
  readonly connections: Pick<Connections, "take" | "cut" | "limits">
}

/** Closes a connection whose client reads nothing although data waits for it. */
const endStalled = (socket: Net.Socket, stalledMs: number, cut: () => void): void =>
  void socket.setTimeout(stalledMs, () => socket.writableLength > 0 ? cut() : undefined)

const sort = (socket: Net.Socket, { connections, gateway, grpc }: Options): void => {
  const onEnd = (): void => void socket.destroy()
  let first = ""
  const onData = (bytes: Buffer): void => {
    first += bytes.toString("latin1")
    const isHttp2 = first.startsWith(http2Preface)
    if (!isHttp2 && http2Preface.startsWith(first)) return
    socket.off("data", onData).off("end", onEnd).off("timeout", onEnd).setTimeout(0)
    socket.pause()
    socket.unshift(Buffer.from(first, "latin1"))
    if (isHttp2) {
      const cut = (): void => connections.cut(socket)
      endStalled(socket, connections.limits.stalledMs, cut)
      grpc.connect(socket, cut)
    } else {
      gateway.emit("connection", socket)
      socket.resume()
    }
  }
  socket.on("error", () => socket.destroy())
  socket.setTimeout(silentMs, onEnd)
  socket.once("end", onEnd).on("data", onData)
}

interface Listening {
  readonly server: Net.Server
  readonly sockets: ReadonlySet<Net.Socket>
}

const open = (given: Options): Effect.Effect<Listening, Error> =>
  Effect.callback((resume) => {
    const { connections, host, port, tls } = given
    const onSocket = (socket: Net.Socket): void => sort(socket, given)
    const { keepAlive, keepAliveInitialDelay } = serverOptions
    const options = { keepAlive, keepAliveInitialDelay, noDelay: true }
    const server = tls === undefined
      ? Net.createServer(options, onSocket)
      : Tls.createServer({ ...options, ...tls.options(), handshakeTimeout, ALPNProtocols: protocols }, onSocket)
    if (server instanceof Tls.Server) {
      tls?.onRenewed((renewed) => server.setSecureContext(renewed))
      server.on("tlsClientError", (error, socket) => tls?.failed(socket.remoteAddress, error))
    }
    const sockets = new Set<Net.Socket>()
    server.on("connection", (socket: Net.Socket) => {
      sockets.add(socket)
      socket.once("close", () => sockets.delete(socket))
      connections.take(socket)
    })
    server.once("error", (error) => resume(Effect.fail(error)))
    server.listen({ host, port }, () => resume(Effect.succeed({ server, sockets })))
  })

/**
 * Takes no more calls, and gives those in flight some time. Then it cuts the connections, because
 * clients switch to another server only when their connection breaks.
 */
const close = ({ gateway, grpc }: Options, { server, sockets }: Listening): Effect.Effect<void> =>
  Effect.callback((resume) => {
    const timer = setTimeout(() => {
      for (const socket of sockets) socket.destroy()
    }, stopGraceMs)
    server.close(() => {
      clearTimeout(timer)
      resume(Effect.void)
    })
    grpc.leave()
    gateway.closeIdleConnections()
  })

/** Listens until the scope closes. Fails with the error of the operating system. */
export const listen = (options: Options): Effect.Effect<void, Error, Scope.Scope> =>
  Effect.asVoid(Effect.acquireRelease(open(options), (listening) => close(options, listening)))
