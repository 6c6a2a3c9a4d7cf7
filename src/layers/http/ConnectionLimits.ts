/**
 * Limits the connections to a server's port, and closes those that hold on to resources. It works
 * for a server of `node:http` or `node:https`, before and after its routes exist.
 *
 * At most `clientsMax` connections belong to clients. Further connections are accepted at first, as
 * *surplus*, because the other servers of the cluster use the same port. A connection that asks for
 * `/raft` counts as surplus until its caller is identified as a server. Any other connection beyond
 * the limit is refused (503 `TooManyConnections`). Surplus connections are closed if they stay
 * silent or if there are too many of them. So clients can't crowd out servers, and the total is at
 * most `clientsMax + reserve` connections. That matters because each connection needs a file
 * descriptor, and so does the log.
 *
 * After an upgrade to another protocol, Node no longer enforces time limits or ends the connection,
 * so this module does.
 *
 * Data that a client does not read waits in this process's memory. A connection whose client reads
 * nothing for `stalledMs` is closed. If more than `unreadBytesMax` wait in total, the connections
 * with the most unread data are closed, beginning with the team that has the most. A *team* is all
 * clients that use the same token with rights to only parts of the data.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Layer from "effect/Layer"
import type { IncomingMessage, Server, ServerOptions } from "node:http"
import type { Socket } from "node:net"
import type { Duplex } from "node:stream"
import * as ErrorResponse from "../../services/errors/ErrorResponse.ts"
import { defaultOf } from "../../services/options/MemoryLimits.ts"
import { LinkedSet } from "../../support/LinkedMap.ts"
import { heaviestFirst, Shares, type Team } from "../teams/Teams.ts"
import * as NodeHttpServerRequest from "./platform/NodeHttpServerRequest.ts"
import { requestPath } from "./RequestUrl.ts"
import * as RpcPaths from "./RpcPaths.ts"
import { completedBytes, mayUpgrade } from "./WebSocketRoute.ts"

export interface Limits {
  /** The most connections of clients. */
  readonly clientsMax: number
  /** The most further connections: those of servers, and those that are not identified yet. */
  readonly reserve: number
  /**
   * The most requests in flight on one HTTP connection. There is more than one only if a client
   * sends the next request before it has the answer.
   */
  readonly requestsMax: number
  /** The time that a connection beyond `clientsMax` has to send a request, in milliseconds. */
  readonly surplusMs: number
  /**
   * The longest time for which a client may read nothing while data waits for it, in milliseconds.
   */
  readonly stalledMs: number
  /** The most bytes that may wait to be read by clients, in total. */
  readonly unreadBytesMax: number
  /** The most bytes of incomplete messages and requests, in total. */
  readonly incompleteBytesMax: number
}

export const defaults: Limits = {
  clientsMax: 12_000,
  reserve: 256,
  requestsMax: 16,
  surplusMs: 2000,
  stalledMs: 30_000,
  unreadBytesMax: defaultOf("connectionBytes"),
  incompleteBytesMax: defaultOf("connectionBytes")
}

/**
 * Allows upgrades only at the paths of `RpcPaths`. On any other path, Node then handles an upgrade
 * request as an ordinary request.
 */
const shouldUpgradeCallback = (request: IncomingMessage): boolean =>
  mayUpgrade(request) && RpcPaths.all.has(requestPath(request))

/**
 * Options for `createServer`. They prevent clients from holding a connection by sending slowly, or
 * nothing. A client that has not sent a complete head within `headersTimeout`, or a complete
 * request within `requestTimeout`, gets 408 and is disconnected. A connection between requests
 * stays open for `keepAliveTimeout`. TCP keep-alive probes detect a client that has vanished.
 */
export const serverOptions = {
  headersTimeout: 10_000,
  requestTimeout: 30_000,
  keepAliveTimeout: 60_000,
  connectionsCheckingInterval: 1000,
  keepAlive: true,
  keepAliveInitialDelay: 60_000,
  shouldUpgradeCallback
} satisfies ServerOptions

/**
 * The number of file descriptors that are set aside for other uses than connections: the log,
 * snapshots, and the descriptors that this process has inherited.
 */
const ownFiles = 128

/**
 * Returns how many clients may connect if the system lets this process open `openFilesMax` files.
 * It is at least 16.
 */
export const limitClients = (asked: number, openFilesMax: number, reserve = defaults.reserve): number =>
  Math.max(16, Math.min(asked, openFilesMax - reserve - ownFiles))

type Kind = "client" | "surplus" | "peer"

interface Entry {
  kind: Kind
  /** The stream that HTTP reads and writes. Over TLS, it wraps the TCP socket in `accepted`. */
  stream: Socket
  readonly accepted: Socket
  sinceMs: number
  /** Set when the connection is to use another protocol than HTTP. */
  upgraded: Upgraded | undefined
  /**
   * The listener for the socket's idle timeout. It is set only while data waits for the client to
   * read it (see `#watch`).
   */
  onStalled: (() => void) | undefined
  underWay: number
}

const countUnread = ({ stream }: Entry): number => stream.writableLength
/**
 * Returns the bytes of an incomplete message on a connection. Connections at `/raft` count as 0,
 * because servers are few, and are disconnected when they fall silent.
 */
const countIncomplete = ({ stream, upgraded }: Entry): number =>
  upgraded?.isCaller === true ? 0 : stream.bytesRead - (completedBytes.get(stream) ?? 0)

interface Upgraded {
  readonly sinceMs: number
  /**
   * The number of bytes that this server had written when the upgrade was requested. Once it has
   * written more, the upgrade has been answered.
   */
  readonly bytesBefore: number
  readonly isCaller: boolean
  /** The time at which the server stopped serving the connection, if it has (see `left`). */
  leftMs: number | undefined
}

/**
 * A connection stays open for this time after its last answer was sent, in milliseconds, so that
 * the client can read the answer.
 */
const lingerMs = 2000

/**
 * The time that a caller at `/raft` has to identify itself, in milliseconds. This limit is a
 * fallback: `connections/UnidentifiedPeers.ts` refuses a silent caller sooner, and tells it why.
 */
const callerMs = 10_000

/** The time in which an upgrade must be answered, in milliseconds. */
const upgradeMs = serverOptions.requestTimeout

export type Refusal = "TooManyConnections" | "Overloaded"

/** The answer to a request for an upgrade while there are no routes. */
export const notReady =
  "HTTP/1.1 503 Service Unavailable\r\ncache-control: no-store\r\nretry-after: 1\r\ncontent-length: 0\r\nconnection: close\r\n\r\n"

/**
 * Refuses a request for an upgrade: writes `answer` and closes the connection. It adds a listener
 * for errors, because Node has removed its own, and an unhandled error would end the process. It
 * doesn't wait for the client to close its side, because no time limit applies any more.
 */
export const refuseUpgrade = (stream: Duplex, answer: string): void => {
  stream.on("error", () => {}).end(answer, () => stream.destroy())
}

const socketName = ({ localAddress, localPort, remoteAddress, remotePort }: Socket): string =>
  `${remoteAddress} ${remotePort} ${localAddress} ${localPort}`

export class Connections {
  readonly limits: Limits
  readonly #now: () => number
  /** Oldest first. The key consists of the addresses and ports of both ends, which are unique. */
  readonly #entries = new Map<string, Entry>()
  readonly #byStream = new WeakMap<Socket, Entry>()
  readonly #surplus = new LinkedSet<Entry>()
  readonly #counts: Record<Kind, number> = { client: 0, surplus: 0, peer: 0 }
  readonly #teamOfToken: (authorization: string) => Team
  readonly #teams = new WeakMap<Socket, Team>()
  readonly #shares = new Shares()
  #refused = 0
  #cut = 0

  constructor(limits: Limits, now: () => number, teamOfToken: (authorization: string) => Team = () => undefined) {
    this.#teamOfToken = teamOfToken
    this.limits = limits
    this.#now = now
  }

  /**
   * Counts the current connections, and those that were refused or closed since this process began.
   */
  get counts(): Readonly<Record<Kind | "refused" | "cut", number>> {
    return { ...this.#counts, refused: this.#refused, cut: this.#cut }
  }

  /** Counts the connections that `server` accepts from now on. */
  guard<S extends Server>(server: S): S {
    server.maxConnections = this.limits.clientsMax + this.limits.reserve
    server.on("drop", () => this.#refused++)
    server.on("connection", (socket: Socket) => this.#accept(socket))
    server.on("secureConnection", (stream: Socket) => {
      const entry = this.#entries.get(socketName(stream))
      if (entry === undefined) return
      entry.stream = stream
      this.#byStream.set(stream, entry)
    })
    server.on("upgrade", (request: IncomingMessage, stream: Duplex) => {
      this.#upgraded(request)
      // Refuse the upgrade if this is the only listener, which means that there are no routes yet.
      if (server.listenerCount("upgrade") === 1) refuseUpgrade(stream, notReady)
    })
    return server
  }

  /** Counts a connection that another HTTP server object in this process has accepted. */
  adopt(stream: Socket): void {
    if (!this.#byStream.has(stream)) this.#accept(stream)
  }

  /**
   * Counts a socket toward `clientsMax`: a client's connection to another port of this server, or
   * this server's own connection to a member for forwarding requests. Closes the socket if the
   * limit is reached. This class doesn't limit the memory of such a connection.
   */
  take(socket: Socket): void {
    if (this.#counts.client >= this.limits.clientsMax) {
      this.#refused++
      return void socket.destroy()
    }
    this.#counts.client++
    socket.once("close", () => this.#counts.client--)
  }

  /**
   * Attributes a connection to the team of the first token that arrives on it. Returns false if
   * that team already uses its whole share of the connections; the caller then ends this one.
   */
  claim(stream: Socket, authorization: string | undefined): boolean {
    if (authorization === undefined || this.#teams.has(stream) || stream.destroyed) return true
    const team = this.#teamOfToken(authorization)
    // Add 1 to the free places, because `#counts.client` already includes this connection.
    if (team !== undefined && !this.#shares.hasRoom(team, this.limits.clientsMax - this.#counts.client + 1)) {
      this.#refused++
      return false
    }
    this.#teams.set(stream, team)
    this.#shares.add(team, 1)
    if (team !== undefined) stream.once("close", () => this.#shares.add(team, -1))
    return true
  }

  teamOf(stream: Socket): Team {
    return this.#teams.get(stream)
  }

  #accept(socket: Socket): void {
    const entry: Entry = {
      kind: this.#counts.client < this.limits.clientsMax ? "client" : "surplus",
      stream: socket,
      accepted: socket,
      sinceMs: this.#now(),
      upgraded: undefined,
      onStalled: undefined,
      underWay: 0
    }
    const name = socketName(socket)
    this.#entries.set(name, entry)
    this.#byStream.set(socket, entry)
    this.#counts[entry.kind]++
    socket.once("close", () => {
      if (this.#entries.get(name) === entry) this.#entries.delete(name)
      this.#become(entry, undefined)
    })
    if (entry.kind === "surplus") this.#limitUnidentified(entry)
  }

  /** Limits how many unidentified connections there are. */
  #limitUnidentified(entry: Entry): void {
    this.#surplus.add(entry)
    // Close the oldest one. It is unlikely to be a server's, because a server identifies itself as
    // soon as it is connected.
    const oldest = this.#surplus.first
    if (oldest !== undefined && this.#surplus.size > this.limits.reserve / 2) this.#refuse(oldest)
  }

  #become(entry: Entry, kind: Kind | undefined): void {
    this.#surplus.delete(entry)
    this.#counts[entry.kind]--
    if (kind === undefined) return
    entry.kind = kind
    this.#counts[kind]++
  }

  #refuse(entry: Entry): void {
    this.#refused++
    this.#surplus.delete(entry)
    entry.accepted.destroy()
  }

  /**
   * Records that a connection has asked to upgrade to another protocol. Only servers should connect
   * to `/raft`, but others can.
   */
  #upgraded(request: IncomingMessage): void {
    const { socket } = request
    const entry = this.#byStream.get(socket)
    if (entry === undefined) return
    const sinceMs = this.#now()
    const isCaller = requestPath(request) === RpcPaths.peerPath
    entry.upgraded = { sinceMs, bytesBefore: socket.bytesWritten, isCaller, leftMs: undefined }
    if (!isCaller) return
    entry.sinceMs = sinceMs
    this.#become(entry, "surplus")
    this.#limitUnidentified(entry)
  }

  /** Records that the caller on `stream` has identified itself as a server of the cluster. */
  introduced(stream: Socket): void {
    const entry = this.#byStream.get(stream)
    if (entry?.kind === "surplus") this.#become(entry, "peer")
  }

  /**
   * Records that nobody serves an upgraded connection any more. It keeps reading from the
   * connection, because otherwise the client's close would go unnoticed.
   */
  left(stream: Socket): void {
    const entry = this.#byStream.get(stream)
    if (entry?.upgraded === undefined) return
    entry.upgraded.leftMs = this.#now()
    stream.resume()
  }

  /**
   * Admits or refuses a request that has arrived on `stream`. Returns the reason for a refusal, or:
   *
   * - `answered` for an ordinary request, which counts as in flight until `ended` is called
   * - `probed` for a liveness probe that is served although the server is full
   * - `upgraded` if the connection has asked for another protocol, or isn't tracked here
   */
  asked(stream: Socket, path: string, authorization?: string): Refusal | "answered" | "probed" | "upgraded" {
    const entry = this.#byStream.get(stream)
    if (entry === undefined || entry.upgraded?.isCaller === true) return "upgraded"
    if (entry.kind === "surplus") {
      if (this.#counts.client >= this.limits.clientsMax) {
        // Answer the liveness probe even when full. Otherwise a supervisor would restart the
        // server, and the same clients would then fill it up again.
        if (path === "/livez") return "probed"
        this.#refused++
        return "TooManyConnections"
      }
      this.#become(entry, "client")
    }
    if (!this.claim(stream, authorization)) return "TooManyConnections"
    if (entry.upgraded !== undefined) return "upgraded"
    if (entry.underWay >= this.limits.requestsMax) return "Overloaded"
    entry.underWay++
    return "answered"
  }

  ended(stream: Socket): void {
    const entry = this.#byStream.get(stream)
    if (entry === undefined) return
    entry.underWay--
    completedBytes.set(stream, stream.bytesRead)
  }

  /**
   * Closes connections that exceed their time or the memory limits. Call it about once a second.
   */
  sweep(): void {
    const nowMs = this.#now()
    for (const entry of this.#surplus) {
      const allowedMs = entry.upgraded === undefined ? this.limits.surplusMs : callerMs
      if (nowMs - entry.sinceMs >= allowedMs) this.#refuse(entry)
    }
    let unreadBytes = 0
    let incompleteBytes = 0
    for (const entry of this.#entries.values()) {
      const { writableLength } = entry.stream
      unreadBytes += writableLength
      incompleteBytes += countIncomplete(entry)
      if (writableLength > 0) this.#watch(entry)
      else this.#unwatch(entry)
      if (entry.upgraded !== undefined) this.#endUpgraded(entry, entry.upgraded, nowMs)
    }
    if (unreadBytes > this.limits.unreadBytesMax) this.#relieve(unreadBytes, this.limits.unreadBytesMax, countUnread)
    if (incompleteBytes > this.limits.incompleteBytesMax) {
      this.#relieve(incompleteBytes, this.limits.incompleteBytesMax, countIncomplete)
    }
  }

  /**
   * Closes an upgraded connection that is no longer served, or that nobody has begun to serve in
   * time.
   */
  #endUpgraded({ stream }: Entry, { bytesBefore, leftMs, sinceMs }: Upgraded, nowMs: number): void {
    if (leftMs === undefined) {
      if (stream.writableEnded) this.left(stream)
      if (stream.bytesWritten > bytesBefore || nowMs - sinceMs < upgradeMs) return
    } else if (stream.writableLength > 0 || nowMs - leftMs < (stream.writableEnded ? lingerMs : upgradeMs)) return
    stream.destroy()
  }

  /**
   * Closes the connection if its client reads nothing for `stalledMs`. It uses Node's own idle
   * timeout, which also notices progress within a single large write.
   */
  #watch(entry: Entry): void {
    if (entry.onStalled !== undefined) return
    entry.onStalled = () => {
      if (entry.stream.writableLength > 0) this.cut(entry.stream)
    }
    entry.stream.setTimeout(this.limits.stalledMs).on("timeout", entry.onStalled)
  }

  #unwatch(entry: Entry): void {
    if (entry.onStalled === undefined) return
    entry.stream.off("timeout", entry.onStalled)
    entry.onStalled = undefined
    // On an HTTP connection, leave the timer on: HTTP uses it between two requests.
    if (entry.upgraded !== undefined) entry.stream.setTimeout(0)
  }

  #relieve(bytes: number, bytesMax: number, bytesOf: (entry: Entry) => number): void {
    const most = heaviestFirst(this.#entries.values(), ({ stream }) => this.teamOf(stream), bytesOf)
    let left = bytes
    for (const entry of most) {
      if (left <= bytesMax) return
      left -= bytesOf(entry)
      this.cut(entry.stream)
    }
  }

  /** Closes and counts a connection whose client does not read answers or finish requests. */
  cut(stream: Socket): void {
    this.#cut++
    stream.destroy()
  }
}

const sweepMs = 1000
const reportMs = 60_000

/** Logs how many connections were refused or closed, at most once every `reportMs`. */
const reporting = (connections: Connections, node: string) => {
  let said = { refused: 0, cut: 0, atMs: -Infinity }
  return Effect.flatMap(Clock.currentTimeMillis, (nowMs) => {
    const { client, cut, refused } = connections.counts
    if ((refused === said.refused && cut === said.cut) || nowMs - said.atMs < reportMs) return Effect.void
    const change = { refused: refused - said.refused, cut: cut - said.cut, clients: client }
    said = { refused, cut, atMs: nowMs }
    return Effect.annotateLogs(
      Effect.logWarning(
        "connections were refused because there are too many, or closed because their clients do not read answers or finish requests"
      ),
      { node, ...change, clientsMax: connections.limits.clientsMax }
    )
  })
}

const messages: Readonly<Record<Refusal, string>> = {
  TooManyConnections:
    "this server has too many connections of clients, or of this token: ask another server, or try again later",
  Overloaded: "too many requests are in flight on this connection: wait for answers first"
}

/**
 * Returns the answer to a refused request. The connection ends with it. The outcome is not always
 * "not applied": the request may be the retry of a session's command, whose earlier attempt was
 * applied.
 */
const refusal = (reason: Refusal, request: HttpServerRequest.HttpServerRequest) =>
  ErrorResponse.json(
    { _tag: reason, message: messages[reason], outcome: ErrorResponse.refusedOutcome(request) },
    { "cache-control": "no-store", ...ErrorResponse.retryAfter, connection: "close" }
  )

type Drain = (request: HttpServerRequest.HttpServerRequest) => Effect.Effect<void>

/**
 * Enforces the limits of `connections` for every request to the routes that it is merged with.
 * `drain` reads what a refused client still sends, because a client reads no answer while it is
 * sending.
 */
export const layerGuard = (connections: Connections, drain: Drain): Layer.Layer<never, never, HttpRouter.HttpRouter> =>
  HttpRouter.use((router) =>
    router.addGlobalMiddleware((routed) =>
      Effect.flatMap(HttpServerRequest.HttpServerRequest, (request) => {
        const message = NodeHttpServerRequest.toIncomingMessage(request)
        const { socket } = message
        const verdict = connections.asked(socket, requestPath(message), message.headers.authorization)
        if (verdict === "probed") return Effect.map(routed, HttpServerResponse.setHeader("connection", "close"))
        if (verdict === "upgraded") {
          return Effect.ensuring(
            Effect.provideService(routed, RpcPaths.OnPeerIdentified, () => connections.introduced(socket)),
            Effect.sync(() => connections.left(socket))
          )
        }
        if (verdict !== "answered") return Effect.as(drain(request), refusal(verdict, request))
        NodeHttpServerRequest.toServerResponse(request).on("close", () => connections.ended(socket))
        return routed
      })
    )
  )

/**
 * Like `layerGuard`, but also closes connections that exceed their time or memory limits, for as
 * long as the layer lasts.
 */
export const layer = (options: {
  readonly connections: Connections
  readonly node: string
  readonly drain: Drain
}): Layer.Layer<never, never, HttpRouter.HttpRouter> => {
  const { connections, drain, node } = options
  const report = reporting(connections, node)
  const sweeping = Effect.sync(() => connections.sweep()).pipe(
    Effect.andThen(report),
    Effect.delay(sweepMs),
    Effect.forever,
    Effect.forkScoped
  )
  return Layer.merge(layerGuard(connections, drain), Layer.effectDiscard(sweeping))
}
