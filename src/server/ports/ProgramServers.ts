/**
 * Lets a program that embeds Titan serve Titan's routes on the program's own HTTP servers.
 *
 * Frameworks such as Express pass only ordinary requests to a handler. But Titan's other servers
 * and its clients open their connections with an HTTP upgrade. So Titan intercepts those upgrades
 * on the program's server itself, before other listeners such as a WebSocket server could refuse
 * them.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import type { Buffer } from "node:buffer"
import { type IncomingMessage, Server, ServerResponse } from "node:http"
import { Server as NetServer, type Socket } from "node:net"
import type { Duplex } from "node:stream"
import { TLSSocket } from "node:tls"
import * as ConnectionLimits from "../../layers/http/ConnectionLimits.ts"
import { isLoopbackAddress } from "../../layers/http/LoopbackAddress.ts"
import { requestPath } from "../../layers/http/RequestUrl.ts"
import { publicPaths } from "../api/AccessControl.ts"
import { invalid } from "../ServerError.ts"
import { answerEarly, type Upgrades } from "./Listener.ts"
import * as SharedPort from "./SharedPort.ts"
import { isOwnPath } from "./UserRoutes.ts"

/**
 * Handles a request, as a function for Express or `node:http`. Calls `next` for a request that is
 * not for Titan.
 */
export type Handler = (request: IncomingMessage, response: ServerResponse, next?: (error?: unknown) => void) => void

export interface Options {
  /** True if Titan has no port of its own, so that only the program's servers reach it. */
  readonly isOnly: boolean
  readonly hasTls: boolean
  readonly hasTokens: boolean
  /** Accepts connections of other machines even without TLS. */
  readonly allowPlaintext: boolean
}

const needsTokens = SharedPort.needsTokens("the option tokens")

const forbidden = "without TLS, only programs on this machine may connect; " +
  "see the options tls and allowPlaintext of serve\n"

/**
 * The arguments of an HTTP server's event, such as `request` or `upgrade`: the request, and the
 * response or socket for its answer.
 */
type Request = readonly [IncomingMessage, ServerResponse | Socket, rest?: Buffer]

/** Returns true for an upgrade request that opens a connection from another server or a client. */
const opensConnection = (request: IncomingMessage): boolean =>
  request.headers.upgrade !== undefined && ConnectionLimits.serverOptions.shouldUpgradeCallback(request)

interface Titan {
  readonly server: Server
  readonly connections: ConnectionLimits.Connections
}

export class ProgramServers {
  readonly options: Options
  #titan: Titan | undefined
  /**
   * For each server of the program: the events that Titan intercepts, and a function that undoes
   * that.
   */
  readonly #taken = new Map<Server, { readonly events: Set<string>; readonly release: () => void }>()
  readonly #passedOn = new WeakSet<object>()

  constructor(options: Options) {
    this.options = options
  }

  /** Passes Titan's requests to `server` from now on. `server` doesn't need a port of its own. */
  answerWith(server: Server, connections: ConnectionLimits.Connections): void {
    this.#titan = { server, connections }
  }

  /** Returns true if a request has arrived at one of the program's servers. */
  hasPassedOn(request: object): boolean {
    return this.#passedOn.has(request)
  }

  readonly handler: Handler = (request, response, next) => {
    const server = (request.socket.server ?? undefined) as Server | undefined
    const isOpen = this.#titan !== undefined && request.httpVersionMajor === 1
    if (server !== undefined && isOpen) this.#take(server, ["upgrade"])
    if (next !== undefined && !isOwnPath(request.url ?? "")) next()
    // This request wants an upgrade, but Node had no listener for upgrades when it arrived, so it
    // can't get one. Tell the client to retry. `#take` above has installed the listener for that
    // next attempt.
    else if (opensConnection(request)) answerEarly(request, response)
    else this.#answer("request", [request, response])
  }

  /** Intercepts all requests for Titan's paths on one of the program's HTTP servers. */
  readonly attach = (server: Server): void => {
    // On Bun, an HTTP server is not a `NetServer`.
    if (![Server, NetServer].some((kind) => server instanceof kind)) {
      throw new TypeError("attach needs an HTTP server, such as the result of app.listen() or createServer()")
    }
    if (this.#lacksTokens()) throw invalid(`attach: ${needsTokens}`)
    this.#take(server, ["request", "checkContinue", "upgrade"])
  }

  /** Stops intercepting requests, and restores the program's servers. */
  release(): void {
    this.#titan = undefined
    for (const { release } of this.#taken.values()) release()
    this.#taken.clear()
  }

  #take(server: Server, names: ReadonlyArray<string>): void {
    const known = this.#taken.get(server)
    if (known !== undefined) return names.forEach((name) => known.events.add(name))
    const events = new Set(names)
    const { emit } = server
    const take = (name: string, ...request: Request): boolean => {
      if (!events.has(name) || !isOwnPath(request[0].url ?? "")) return Reflect.apply(emit, server, [name, ...request])
      this.#answer(name, request)
      return true
    }
    // Node documents this property, but its types lack it.
    const { shouldUpgradeCallback } = server as Server & { readonly shouldUpgradeCallback: Upgrades }
    // If a server has an `upgrade` listener, Node treats each request with an `Upgrade` header as
    // an upgrade. Ignore Titan's own listener, so that `curl --http2` still gets a normal answer.
    const upgrades: Upgrades = (request) => {
      if (!events.has("upgrade")) return shouldUpgradeCallback.call(server, request)
      if (isOwnPath(request.url ?? "")) return opensConnection(request)
      return server.listenerCount("upgrade") > 1 && shouldUpgradeCallback.call(server, request)
    }
    // Node emits `upgrade` only if there is a listener, and closes the connection otherwise.
    const onUpgrade = (_: IncomingMessage, stream: Duplex): void => {
      if (server.listenerCount("upgrade") === 1) stream.destroy()
    }
    Object.assign(server, { emit: take, shouldUpgradeCallback: upgrades }).on("upgrade", onUpgrade)
    const release = (): void => {
      events.clear()
      server.off("upgrade", onUpgrade)
      if (server.emit === take) server.emit = emit
      if (Reflect.get(server, "shouldUpgradeCallback") === upgrades) Object.assign(server, { shouldUpgradeCallback })
    }
    this.#taken.set(server, { events, release })
  }

  #answer(name: string, request: Request): void {
    const [message, to] = request
    const refusal = this.#refusalOf(message)
    if (refusal !== undefined) {
      if (to instanceof ServerResponse) to.writeHead(403, { connection: "close" }).end(refusal)
      else ConnectionLimits.refuseUpgrade(to, `HTTP/1.1 403 Forbidden\r\nconnection: close\r\n\r\n${refusal}`)
      return
    }
    this.#passedOn.add(message)
    this.#titan?.connections.adopt(message.socket)
    if (this.#titan?.server.emit(name, ...request) === true) return
    if (to instanceof ServerResponse) answerEarly(message, to)
    else ConnectionLimits.refuseUpgrade(to, ConnectionLimits.notReady)
  }

  #lacksTokens(): boolean {
    return !this.options.hasTokens && !SharedPort.isDevelopment()
  }

  /** Returns the text with which a request is refused, or `undefined` if Titan may answer it. */
  #refusalOf(request: IncomingMessage): string | undefined {
    if (this.#lacksTokens() && !publicPaths.has(requestPath(request))) return `${needsTokens}\n`
    return this.#admits(request.socket) ? undefined : forbidden
  }

  /**
   * Returns true if a connection has TLS, is local, or plaintext is allowed. Titan doesn't know on
   * which address the program's server listens, so it checks each connection.
   */
  #admits(socket: Socket): boolean {
    const { allowPlaintext, hasTls } = this.options
    const { remoteAddress } = socket
    return allowPlaintext || (hasTls && socket instanceof TLSSocket) || remoteAddress === undefined ||
      isLoopbackAddress(remoteAddress)
  }
}

/** The embedding program's HTTP servers, or `undefined` if it passes no requests on to Titan. */
export const Current = Context.Reference<ProgramServers | undefined>("titan/layers/server/ProgramServers", {
  defaultValue: () => undefined
})

/** Provides `servers`. When Titan's server closes, it stops intercepting their requests. */
export const layer = (servers: ProgramServers): Layer.Layer<never> =>
  Layer.effect(Current, Effect.acquireRelease(Effect.succeed(servers), () => Effect.sync(() => servers.release())))
