/**
 * Finds the real sockets on which the program under test expects data, so that the simulated clock
 * can wait for that data. This includes sockets that were opened before the test began.
 */
import type { IncomingMessage } from "node:http"
import { Server, Socket } from "node:net"
import * as RealTime from "../../../services/time/RealTime.ts"

/** After a part of an answer has arrived, the clock waits this many real ms for the rest. */
const answerRestMs = 5

/**
 * On a socket of an unknown protocol, data may arrive without a request before it. The clock then
 * waits this many real milliseconds for more.
 */
const streamGapMs = 100

/**
 * How long the clock waits for an answer on a socket of an unknown protocol, in milliseconds. There
 * is a limit because the program may use the socket only for writing, so that no answer ever comes.
 */
const answerMsMax = 250

/** Returns true for server-sent events. Such a response may never end. */
export const isEventStream = (contentType: unknown): boolean => /^text\/event-stream/i.test(String(contentType))

/** A request of `fetch` or undici. */
export interface HttpRequest {
  readonly completed: boolean
  readonly aborted: boolean
}

/** A socket with the fields that Node's types leave out. */
interface NodeSocket extends Socket {
  readonly _handle?: { readonly reading?: boolean } | null
  readonly _httpMessage?: { readonly res?: IncomingMessage | null } | null
}

interface Traffic {
  read: number
  /**
   * The socket's `bytesWritten` when data last arrived. Those bytes count as answered, and any
   * later ones as a request that still waits for its answer.
   */
  answered: number
  expectedUntilMs: number
  /** The real time at which unanswered bytes were first seen. */
  askedAtMs?: number | undefined
}

/**
 * Returns the handles that keep Node alive. That leaves out the idle sockets of connection pools,
 * because pools unreference them.
 */
const referencedHandles = (): ReadonlyArray<object> => Reflect.get(process, "_getActiveHandles")?.() ?? []

const isOpenSocket = (handle: object): handle is NodeSocket =>
  handle instanceof Socket && !("fd" in handle) && !handle.destroyed

const asyncIdOf = (handle: Server | Socket): number | undefined => Reflect.get(handle, "_handle")?.getAsyncId?.()

const hasReader = (socket: Socket): boolean => socket.listenerCount("data") + socket.listenerCount("readable") > 0

const arePeers = (a: Socket, b: Socket): boolean =>
  a.localPort !== undefined && a.localPort === b.remotePort && a.remotePort === b.localPort

export class RealSockets {
  readonly requests = new WeakMap<Socket, HttpRequest>()
  readonly eventStreams = new WeakSet<HttpRequest>()
  /** The sockets on which a server of this process owed an answer at the last `scan`. */
  readonly owing = new Set<Socket | undefined>()
  /**
   * The servers of this process and their sockets, by async id. Filled only while this process
   * also has an open client socket.
   */
  readonly serving = new Map<number | undefined, Server | Socket>()
  readonly #traffic = new WeakMap<Socket, Traffic>()
  readonly #byAsyncId = new Map<number | undefined, Socket>()
  readonly #isAwaited: () => boolean
  readonly #isReading: () => boolean

  /**
   * `isAwaited` returns true if the program is known to wait for something other than Titan.
   * `isReading` returns true if the program may be waiting for server-sent events.
   */
  constructor(isAwaited: () => boolean, isReading: () => boolean) {
    this.#isReading = isReading
    this.#isAwaited = isAwaited
  }

  get isEmpty(): boolean {
    return this.#byAsyncId.size === 0
  }

  /** Treats all earlier requests on open sockets as answered, so that no data is expected. */
  reset(): void {
    for (const socket of referencedHandles().filter(isOpenSocket)) {
      this.#traffic.set(socket, { read: socket.bytesRead, answered: socket.bytesWritten, expectedUntilMs: 0 })
    }
  }

  /**
   * Records the data that has arrived on a socket, before Node runs the socket's callback. The
   * callback may write the next request, which must not count as answered by this data.
   */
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
    traffic.askedAtMs = undefined
    return traffic
  }

  #expectsData(socket: NodeSocket, isOwnServer: boolean): boolean {
    const request = this.requests.get(socket)
    if (request !== undefined && !request.completed && !request.aborted) {
      return !this.eventStreams.has(request) || this.#isReading()
    }
    const { _httpMessage: message } = socket
    if (message) {
      return message.res?.complete !== true &&
        (!isEventStream(message.res?.headers["content-type"]) || this.#isReading())
    }
    const traffic = this.#update(socket)
    if (!hasReader(socket)) return false
    const nowMs = RealTime.nowMs()
    if (socket.bytesWritten <= traffic.answered) return nowMs < traffic.expectedUntilMs
    return nowMs - (traffic.askedAtMs ??= nowMs) < answerMsMax || isOwnServer || this.#isAwaited()
  }

  /**
   * Returns true if back-pressure stops the socket's data. The clock must not wait for such data,
   * because the reader may itself be waiting for the clock.
   */
  #isBlocked(socket: NodeSocket): boolean {
    const { _handle: handle, _httpMessage: message, readableLength } = socket
    return readableLength > 0 && (handle?.reading === false || this.requests.has(socket) || Boolean(message))
  }

  /**
   * Returns the client sockets that the clock must wait for. Each expects data from another
   * process, or has data in transit to or from a server in this process.
   */
  scan(): ReadonlyArray<Socket> {
    const handles = referencedHandles()
    const sockets = handles.filter(isOpenSocket)
    if (!this.isEmpty) { for (const known of [this.#byAsyncId, this.owing, this.serving]) known.clear() }
    if (sockets.every(({ server }) => server)) return []
    for (const handle of handles) {
      if (handle instanceof Server || (isOpenSocket(handle) && handle.server)) {
        this.serving.set(asyncIdOf(handle), handle)
      }
    }
    return sockets.filter((socket) => {
      if (socket.server) return false
      this.#byAsyncId.set(asyncIdOf(socket), socket)
      if (this.#isBlocked(socket)) return false
      const peer = socket.connecting ? undefined : sockets.find((other) => other.server && arePeers(socket, other))
      const expectsData = this.#expectsData(socket, peer !== undefined)
      if (peer === undefined) return expectsData
      // The peer is a server in this process. Wait only for data in transit, because the server may
      // need the simulated clock to answer, and its own real work is detected separately.
      if (expectsData) this.owing.add(peer)
      if (expectsData && peer.writableEnded && !socket.readableEnded) return true
      return (socket.bytesWritten > peer.bytesRead && !this.#isBlocked(peer)) || peer.bytesWritten > socket.bytesRead
    })
  }
}
