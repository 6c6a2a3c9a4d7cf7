/** The port of a server, with or without TLS. */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { createServer, type IncomingMessage, type Server, type ServerResponse } from "node:http"
import { createServer as createTlsServer } from "node:https"
import type { TLSSocket } from "node:tls"
import * as ConnectionLimits from "../../layers/http/ConnectionLimits.ts"
import * as NodeHttpServer from "../../layers/http/platform/NodeHttpServer.ts"
import * as RaftHttp from "../../layers/peer/RaftHttp.ts"
import * as ErrorTable from "../../services/errors/ErrorTable.ts"
import { maxHeaderSize } from "../api/Limits.ts"
import type * as Security from "../security/Security.ts"
import { type Place, placeText } from "../settings/ClusterSettings.ts"
import type * as SettingNames from "../settings/SettingNames.ts"
import * as LocalhostListener from "./LocalhostListener.ts"

/** Answers a request that arrives while no routes are attached, so that its client retries. */
export const answerEarly = ({ headers }: IncomingMessage, response: ServerResponse): void => {
  response.writeHead(ErrorTable.rows.NoLeader.status, {
    "content-type": "application/json",
    "cache-control": "no-store",
    "retry-after": "1",
    connection: "close"
  })
  // This request was not applied. But a request with a session header may be a retry of an attempt
  // that was applied, so its outcome is reported as unknown.
  const outcome = headers["titan-session"] === undefined ? "not-applied" : "unknown"
  response.end(JSON.stringify({ _tag: "NoLeader", outcome }))
}

/** Returns true if a request may switch its connection to another protocol. */
export type Upgrades = (request: IncomingMessage) => boolean

/** The time limit for a TLS handshake. */
const handshakeTimeoutMs = 10_000

/**
 * Creates the HTTP server, with or without TLS. With TLS, it asks each caller for a certificate,
 * but doesn't require one, because only the cluster's other servers have one. `RaftHttp.ts` checks
 * the certificate on the routes that are only for servers.
 */
export const listener = (
  tls?: Security.ServerTls,
  upgrades: Upgrades = ConnectionLimits.serverOptions.shouldUpgradeCallback
): Server => {
  const limits = {
    ...ConnectionLimits.serverOptions,
    maxHeaderSize: maxHeaderSize,
    shouldUpgradeCallback: upgrades
  }
  if (tls === undefined) return createServer(limits)
  const server = createTlsServer({
    ...limits,
    ...tls.options(),
    requestCert: true,
    rejectUnauthorized: false,
    handshakeTimeout: handshakeTimeoutMs
  })
  tls.onRenewed((options) => server.setSecureContext(options))
  server.on("tlsClientError", (error, socket: TLSSocket) => tls.failed(socket.remoteAddress, error))
  return server
}

/**
 * Returns the layer of an HTTP server that tells clients to retry (`answerEarly`) while it has no
 * routes. Effect's own answer to those requests has no outcome.
 */
const answeringEarly = (make: () => Server, options: Parameters<typeof NodeHttpServer.layer>[1]) =>
  Layer.suspend(() => {
    const server = make()
    // Effect adds a listener of its own, so only one that is added after its layer is the routes'.
    let listenersWithoutRoutes = Infinity
    server.on("request", (request, response) => {
      if (server.listenerCount("request") <= listenersWithoutRoutes) answerEarly(request, response)
    })
    const count = Effect.sync(() => listenersWithoutRoutes = server.listenerCount("request"))
    return Layer.tap(NodeHttpServer.layer(() => server, options), () => count)
  })

/** The wildcard address, which listens on all IPv6 and IPv4 addresses of a machine. */
const everywhere = "::"

/** Replaces the server's `listen` with a stub that reports success without opening a port. */
const withoutPort = (server: Server): Server =>
  Object.assign(server, {
    listen: (_: unknown, onListening: () => void) => {
      onListening()
      return server
    },
    address: () => ({ address: "127.0.0.1", family: "IPv4", port: 0 })
  })

/**
 * An HTTP server that opens no port. A program that embeds Titan passes requests to it from the
 * program's own HTTP servers.
 */
export const withoutListening = (make: () => Server) =>
  answeringEarly(() => withoutPort(make()), { websocket: RaftHttp.websocket })

/** Listens for HTTP requests. For `localhost`, it listens on both 127.0.0.1 and ::1. */
export const listening = ({ host, port }: Place, make: () => Server) => {
  const isLocal = LocalhostListener.isLocalhost(host)
  let server: Server | undefined
  const second = isLocal ? LocalhostListener.listenOnSecond(port, () => server) : Effect.void
  const first = answeringEarly(() => server = make(), {
    // Without a host, Node listens on all addresses, also on a machine that has no IPv6.
    ...(host === everywhere ? {} : { host: isLocal ? "127.0.0.1" : host }),
    port,
    // When the HTTP server shuts down, every request has already been answered. Only idle
    // connections remain, and nothing else would close them, so wait only briefly.
    gracefulShutdownTimeout: "200 millis",
    websocket: RaftHttp.websocket
  })
  return Layer.provideMerge(first, Layer.effectDiscard(second))
}

/** Returns the error message, with advice, for a failure to listen on `place`. */
export const listenProblem = (
  place: Place,
  cause: unknown,
  name: SettingNames.Name,
  setting: "listen" | "etcdListen" = "listen"
): string => {
  const { code, message } = cause as { readonly code?: string; readonly message?: string }
  const problem = code === "EADDRINUSE"
    ? `the port is in use, perhaps by another server${
      setting === "listen" ? `. If that has the same ${name("id")}, give this one an id of its own. Otherwise` : ";"
    } stop that program, or choose another port with ${
      setting === "listen" ? `${name(setting)} and ${name("peers")}` : name(setting)
    }`
    : code === "EADDRNOTAVAIL" && setting === "listen"
    ? `this machine does not have that address. Check that ${name("id")} names this machine's entry in ${
      name("peers")
    }; if a proxy or NAT forwards that address, set ${name("listen")} to an address of this machine`
    : String(message)
  return `cannot listen on ${placeText(place)}: ${problem}`
}
