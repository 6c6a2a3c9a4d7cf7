/**
 * Counts each connection of the etcd port for the team whose token it sends. A team is all clients
 * that use the same limited token (`Teams.ts`). A team's share of connections covers this port and
 * the main port together.
 */
import type { IncomingMessage, Server } from "node:http"
import type { Socket } from "node:net"
import type { Connections } from "../../layers/http/ConnectionLimits.ts"
import { tokenIn } from "./protocol/Callers.ts"
import type { Teams } from "./protocol/GrpcServer.ts"
import { headOf } from "./protocol/WebSocketExchange.ts"

/**
 * Assigns the connections of `http1` to teams as their requests arrive, and closes those beyond a
 * team's share. Returns the same check for HTTP/2.
 */
export const guard = (connections: Pick<Connections, "claim" | "teamOf">, http1: Server): Teams => {
  const claim = (socket: Socket, header: (name: string) => string | undefined): boolean => {
    const token = tokenIn((name) => header(name) ?? header(`grpc-metadata-${name}`))
    if (token === undefined || connections.claim(socket, `Bearer ${token}`)) return true
    socket.destroy()
    return false
  }
  const onRequest = (request: IncomingMessage): void => void claim(request.socket, headOf(request).header)
  http1.prependListener("request", onRequest).prependListener("upgrade", onRequest)
  return { claim, teamOf: (socket) => connections.teamOf(socket) }
}
