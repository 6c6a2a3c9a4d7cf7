/** Finds the sockets on which the program expects data, also those that are older than the test. */
import { Socket } from "node:net"
import * as RealTime from "../../services/RealTime.ts"

/** The real time in which the rest of an answer arrives, in milliseconds. */
const answerRestMs = 5

/** The longest gap in a stream of an unknown protocol, in milliseconds. */
const streamGapMs = 100

/** A request of `fetch` or undici. */
export interface HttpRequest {
  readonly completed: boolean
  readonly aborted: boolean
}

/** A socket with the fields that Node's types leave out. */
interface NodeSocket extends Socket {
  readonly server?: object | null
  readonly _handle?: { readonly getAsyncId?: () => number; readonly reading?: boolean } | null
  readonly _httpMessage?: { readonly res?: { readonly complete: boolean } | null } | null
}

interface Traffic {
  read: number
  /** The bytes that had been written when data last arrived. */
  answered: number
  expectedUntilMs: number
}

/** Pools of connections unreference their idle sockets, so that this leaves them out. */
const referencedSockets = (): ReadonlyArray<NodeSocket> => {
  const handles: ReadonlyArray<unknown> = Reflect.get(process, "_getActiveHandles")?.() ?? []
  return handles.filter((handle): handle is NodeSocket =>
    handle instanceof Socket && !("fd" in handle) && !handle.destroyed
  )
}

const arePeers = (a: Socket, b: Socket): boolean =>
  a.localPort !== undefined && a.localPort === b.remotePort && a.remotePort === b.localPort

export class RealSockets {
  readonly requests = new WeakMap<Socket, HttpRequest>()
  /** True if a server of this process owed an answer at the last `scan`. */
  isServing = false
  readonly #traffic = new WeakMap<Socket, Traffic>()
  readonly #byAsyncId = new Map<number | undefined, Socket>()

  get isEmpty(): boolean {
    return this.#byAsyncId.size === 0
  }

  /** Takes all earlier traffic as finished. */
  reset(): void {
    for (const socket of referencedSockets()) {
      this.#traffic.set(socket, { read: socket.bytesRead, answered: socket.bytesWritten, expectedUntilMs: 0 })
    }
  }

  /** Notes data that has arrived, before the program can react with its next question. */
  beforeCallback(asyncId: number): void {
    const socket = this.#byAsyncId.get(asyncId)
    if (socket !== undefined) this.#update(socket)
  }

  #update(socket: Socket): Traffic {
    const traffic = this.#traffic.get(socket)
      ?? { read: socket.bytesRead, answered: 0, expectedUntilMs: RealTime.nowMs() + streamGapMs }
    this.#traffic.set(socket, traffic)
    if (socket.bytesRead === traffic.read) return traffic
    traffic.expectedUntilMs = RealTime.nowMs() + (socket.bytesWritten > traffic.answered ? answerRestMs : streamGapMs)
    traffic.read = socket.bytesRead
    traffic.answered = socket.bytesWritten
    return traffic
  }

  #expectsData(socket: NodeSocket): boolean {
    const request = this.requests.get(socket)
    if (request !== undefined && !request.completed && !request.aborted) return true
    const { _httpMessage: message } = socket
    if (message) return message.res?.complete !== true
    const { answered, expectedUntilMs } = this.#update(socket)
    return socket.bytesWritten > answered || RealTime.nowMs() < expectedUntilMs
  }

  /** Returns whether back-pressure stops the data. The reader may be waiting for the clock. */
  #isBlocked(socket: NodeSocket): boolean {
    const { _handle: handle, _httpMessage: message, readableLength } = socket
    return readableLength > 0 && (handle?.reading === false || this.requests.has(socket) || Boolean(message))
  }

  /** Returns the sockets that wait for another process, or whose data is on its way. */
  scan(): ReadonlyArray<Socket> {
    const sockets = referencedSockets()
    this.isServing = false
    if (!this.isEmpty) this.#byAsyncId.clear()
    return sockets.filter((socket) => {
      const { _handle: handle, server } = socket
      if (server) return false
      this.#byAsyncId.set(handle?.getAsyncId?.(), socket)
      if (this.#isBlocked(socket)) return false
      const expectsData = this.#expectsData(socket)
      const peer = socket.connecting ? undefined : sockets.find((other) => other.server && arePeers(socket, other))
      if (peer === undefined) return expectsData
      // A server of this process may need the clock, and its own real work is seen anyway.
      this.isServing ||= expectsData
      return socket.bytesWritten > peer.bytesRead || peer.bytesWritten > socket.bytesRead
    })
  }
}
