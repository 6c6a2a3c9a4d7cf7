/**
 * Tracks when a handler of a real server in this process, such as a test's HTTP server, is running.
 * This distinguishes the real timers that a handler sets from those of the test. The simulated
 * clock waits for a handler's timer while a client waits for that handler's answer.
 */
import { AsyncLocalStorage, executionAsyncResource } from "node:async_hooks"
import type { ServerResponse } from "node:http"
import { Socket } from "node:net"
import { type Claim, limitMsMin } from "./RealOperations.ts"
import type { RealSockets } from "./RealSockets.ts"

/** A server's reaction to a connection, to data or to an HTTP request. */
export interface Handler {
  socket: Socket | undefined
  readonly response?: ServerResponse
  /**
   * The number of Titan's calls that the handler awaits. While there are any, the handler's timers
   * are assumed to be time limits for those calls, and the clock doesn't wait for the timers.
   */
  waits: number
  /**
   * `timers` counts the handler's timers that have fired since the handler last wrote to its
   * socket. `written` is the socket's `bytesWritten` when the latest of those timers fired.
   */
  silence?: { readonly written: number | undefined; readonly timers: number }
}

/**
 * Before a handler has begun its response, the clock waits only for timers shorter than this, in
 * milliseconds. Waiting for a longer one is useless, because the clock gives up on real work after
 * two seconds.
 */
const delayMsMax = 2000

/**
 * A handler that has sent nothing after this many timers is assumed to be polling, perhaps for
 * something that needs simulated time to pass. The clock then stops waiting for its timers.
 */
const silentTimersMax = 3

const silentTimers = ({ silence, socket }: Handler): number =>
  silence !== undefined && silence.written === socket?.bytesWritten ? silence.timers : 0

export class RealServers {
  readonly #inside = new AsyncLocalStorage<Handler>()
  readonly #byTimer = new WeakMap<object, Handler>()
  readonly #sockets: RealSockets

  readonly channels = {
    "http.server.request.start": (message: unknown): void => {
      const { response, socket } = message as Required<Handler>
      this.#inside.enterWith({ socket, response, waits: 0 })
    },
    // Node publishes this message after the server's `connection` listeners have run, so only here
    // does their `Handler` learn its socket.
    "net.server.socket": (message: unknown): void => {
      if (this.handler !== undefined) this.handler.socket ??= (message as Handler).socket
      this.#sockets.scan()
    }
  }

  constructor(sockets: RealSockets) {
    this.#sockets = sockets
  }

  /** The handler that is running. */
  get handler(): Handler | undefined {
    return this.#inside.getStore()
  }

  close(): void {
    this.#inside.disable()
  }

  beforeCallback(asyncId: number): void {
    const woken = this.#byTimer.get(executionAsyncResource())
    if (woken !== undefined) woken.silence = { written: woken.socket?.bytesWritten, timers: silentTimers(woken) + 1 }
    const handle = this.#sockets.serving.get(asyncId)
    if (handle !== undefined) {
      this.#inside.enterWith({ socket: handle instanceof Socket ? handle : undefined, waits: 0 })
    }
  }

  /**
   * Returns a `Claim` for a timer that the running handler sets. It makes the clock wait for the
   * timer while a client waits for the handler's answer.
   */
  claim(timer: object): Claim | undefined {
    const { handler } = this
    if (handler === undefined) return undefined
    this.#byTimer.set(timer, handler)
    return (ms) => {
      const { response, socket, waits } = handler
      if (waits > 0 || response?.writableEnded === true || !this.#sockets.owing.has(socket)) return false
      return silentTimers(handler) < silentTimersMax && ms < (response?.headersSent === true ? limitMsMin : delayMsMax)
    }
  }
}
