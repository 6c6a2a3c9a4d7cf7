/**
 * Distinguishes a libSQL client that has gone from one that is slow, so that a dead client's
 * transaction doesn't keep the write lock. The protocol has no heartbeat, so the only sign is that
 * the client's keep-alive connections close earlier than expected.
 */
import { type Server, ServerResponse } from "node:http"
import * as NodeHttpServerRequest from "../../layers/http/platform/NodeHttpServerRequest.ts"
import type { Request } from "../api/Responses.ts"
import { goneMs } from "./Limits.ts"

/** The HTTP connection of a request. */
export interface Link {
  readonly socket: { readonly destroyed: boolean }
  /** The idle time for which a running client is expected to keep the connection open. */
  readonly keptMs: number
}

/**
 * Clients' connection pools close an idle connection up to this many milliseconds before the
 * keep-alive timeout that the server announces.
 */
const marginMs = 3000

/**
 * Returns the HTTP connection of a request. Returns `undefined` if the connection isn't kept alive
 * after the request, as when another server has forwarded it.
 */
export const linkOf = (request: Request): Link | undefined => {
  const response = NodeHttpServerRequest.toServerResponse(request)
  if (!(response instanceof ServerResponse) || !response.shouldKeepAlive) return undefined
  const { socket } = response.req
  const server = socket.server as Server | null
  return { socket, keptMs: (server?.keepAliveTimeout ?? 0) - marginMs }
}

export class Presence {
  /**
   * Maps each HTTP connection that the client has used to the remaining milliseconds for which a
   * running client would keep it open.
   */
  readonly #links = new Map<Link["socket"], number>()
  #absentMs = 0

  get isGone(): boolean {
    return this.#absentMs >= goneMs
  }

  /**
   * Notes a request. It proves that the client is alive, so connections that have closed are
   * forgotten.
   */
  onRequest(link: Link | undefined): void {
    this.#absentMs = 0
    for (const [socket, leftMs] of this.#links) {
      if (socket.destroyed || leftMs <= 0) this.#links.delete(socket)
    }
    if (link !== undefined) this.#links.set(link.socket, link.keptMs)
  }

  onIdle(elapsedMs: number): void {
    let endedEarly = 0
    for (const [socket, leftMs] of this.#links) {
      if (!socket.destroyed) this.#links.set(socket, leftMs - elapsedMs)
      else if (leftMs > 0) endedEarly++
    }
    if (endedEarly > 0 && endedEarly === this.#links.size) this.#absentMs += elapsedMs
  }
}
