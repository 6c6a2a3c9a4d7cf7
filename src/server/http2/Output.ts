/**
 * Collects the frames for a connection, so that several share one write. The first `push` queues a
 * microtask, which writes all frames that have been pushed by the time it runs.
 */
import { Buffer } from "node:buffer"
import type { Socket } from "node:net"
import * as Keepable from "../../support/Keepable.ts"

/** Once the collected frames exceed this many bytes, they are written without waiting for more. */
const togetherBytesMax = 64 << 10

/**
 * The server stops reading a client's requests while more than this many bytes wait to be sent to
 * that client. Flow control limits only DATA frames, so without this limit, headers and answers to
 * pings could pile up.
 */
const unreadBytesMax = 4 << 20

/** The longest time that a deferred frame waits for the next write, in milliseconds. */
const deferredMsMax = 100

export class Output {
  readonly #socket: Socket
  #frames: Array<Uint8Array> = []
  #bytes = 0
  #isScheduled = false
  #deferred: { readonly frame: Uint8Array; readonly timer: NodeJS.Timeout } | undefined
  /** True while the client reads more slowly than this program writes. */
  isFull = false

  /** Calls `onDrain` when the client has read what was written. */
  constructor(socket: Socket, onDrain: () => void) {
    this.#socket = socket
    socket.on("drain", () => {
      this.isFull = false
      onDrain()
    })
  }

  push(frame: Uint8Array): void {
    this.#frames.push(frame)
    this.#bytes += frame.length
    if (this.#bytes > togetherBytesMax) this.flush()
    else if (!this.#isScheduled) {
      this.#isScheduled = true
      queueMicrotask(() => this.flush())
    }
  }

  /** Holds a frame back until the next write, so that it needs no write of its own. */
  defer(frame: Uint8Array): void {
    if (this.#deferred !== undefined) return this.push(frame)
    this.#deferred = { frame, timer: setTimeout(() => this.flush(), deferredMsMax).unref() }
  }

  flush(): void {
    this.#isScheduled = false
    if (this.#deferred !== undefined) {
      const { frame, timer } = this.#deferred
      this.#deferred = undefined
      clearTimeout(timer)
      this.#frames.push(frame)
      this.#bytes += frame.length
    }
    const [first] = this.#frames
    if (first === undefined) return
    const bytes = this.#frames.length === 1 ? first : Buffer.concat(this.#frames, this.#bytes)
    this.#frames = []
    this.#bytes = 0
    if (!this.#socket.writable) return
    const mustWait = this.#socket.writableLength > 0
    this.isFull = !this.#socket.write(mustWait ? Keepable.bytes(bytes) : bytes)
    if (this.isOverfull) this.#socket.pause()
  }

  /** True if the client has left so much unread that the server stops reading its requests. */
  get isOverfull(): boolean {
    return this.#socket.writableLength > unreadBytesMax
  }
}
