/**
 * Counts each connection of the etcd port against the connection quota of its team. A team is all
 * clients that use the same limited token, a token with rights to only some of the data
 * (`Teams.ts`). A team's quota covers the etcd port and Titan's main port together.
 */
import type { IncomingMessage, Server } from "node:http"
import type { Socket } from "node:net"
import type { Connections } from "../../layers/http/ConnectionLimits.ts"
import { tokenIn } from "./protocol/Callers.ts"
import type { Teams } from "./protocol/GrpcServer.ts"
import { headOf } from "./protocol/WebSocketExchange.ts"

/**
 * Assigns the connections of `http1` to teams as their requests arrive, and closes those beyond a
 * team's quota. Returns the functions with which the gRPC server does the same for HTTP/2.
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
