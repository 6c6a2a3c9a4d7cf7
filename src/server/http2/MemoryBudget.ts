/**
 * Limits the memory for requests that are incomplete, and for responses that clients don't read.
 * Above the limit, it finds the team that holds the most data, and closes the team's largest
 * connection. A team is all clients that use the same token with rights to only some of the data
 * (`Teams.ts`).
 */
import type { Socket } from "node:net"
import { heaviestFirst, type Team } from "../../layers/teams/Teams.ts"

interface Held {
  readonly socket: Socket
  readonly close: () => void
  bytes: number
}

export class MemoryBudget {
  readonly #bytesMax: number
  readonly #connections = new Set<Held>()
  readonly #teamOf: (socket: Socket) => Team
  #bytes = 0

  constructor(bytesMax: number, teamOf: (socket: Socket) => Team = () => undefined) {
    this.#teamOf = teamOf
    this.#bytesMax = bytesMax
  }

  /**
   * Returns a function to call with each change in the bytes held for `socket`. The budget calls
   * `close` if it has to drop this connection.
   */
  count(socket: Socket, close: () => void = () => socket.destroy()): (change: number) => void {
    const held = { socket, close, bytes: 0 }
    this.#connections.add(held)
    socket.once("close", () => this.#forget(held))
    return (change) => {
      // The data of a closed connection does not count any more.
      if (!this.#connections.has(held)) return
      held.bytes += change
      this.#bytes += change
      if (change > 0 && this.#bytes > this.#bytesMax) this.#relieve()
    }
  }

  #relieve(): void {
    const [most] = heaviestFirst(this.#connections, ({ socket }) => this.#teamOf(socket), ({ bytes }) => bytes)
    if (most === undefined) return
    this.#forget(most)
    most.close()
  }

  #forget(held: Held): void {
    if (this.#connections.delete(held)) this.#bytes -= held.bytes
  }
}
