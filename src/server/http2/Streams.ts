/**
 * The streams of an HTTP/2 connection, each with one request and its response, and their flow
 * control.
 */
import { Buffer } from "node:buffer"
import { errors, flags, headBytes, make, numbers, payloadBytesMax, types, writeHead } from "./Frames.ts"
import type { Output } from "./Output.ts"

/** Callbacks that receive the body of a request as it arrives. */
export interface Receiver {
  /**
   * Call {@link Stream.consumed} once the bytes are processed, so that the client may send more.
   */
  readonly onData: (bytes: Buffer) => void
  readonly onEnd: () => void
  /** Called when the request is cancelled before its response is complete. */
  readonly onReset: () => void
}

/**
 * A stream's flow control window: the most bytes that a client may send before they are consumed.
 */
export const streamWindow = 1 << 20

/** Response data that waits for room in the client's flow control window. */
interface Waiting {
  readonly bytes: Uint8Array
  sent: number
  readonly onSent: (() => void) | undefined
}

/** The state that all streams of a connection share. */
export interface Shared {
  readonly output: Output
  /** The connection's send window: the bytes that may still be sent on all streams together. */
  window: number
  /** The initial send window of a new stream, in bytes. */
  streamWindow: number
  /** An HPACK table size update (`noTable` in `Hpack.ts`) that must start the next header block. */
  prefix: Uint8Array | undefined
  readonly streams: Map<number, Stream>
  /** Streams that wait for the connection's window or socket, and not for their own window. */
  readonly blocked: Set<Stream>
  /** Called with each change in the number of bytes that the streams hold in memory. */
  readonly onHeld: (change: number) => void
  /** Called when a stream has ended. */
  readonly onClosed: () => void
}

/** Ignores the rest of a request that is already answered. */
export const nobody: Receiver = { onData: () => {}, onEnd: () => {}, onReset: () => {} }

/** One request and its response. */
export class Stream {
  readonly id: number
  receiver: Receiver = nobody
  /** False when the response is complete, or when there will be none. */
  isOpen = true
  /** True once the client has sent its whole request. */
  isComplete = false
  /** This stream's send window: the bytes that may still be sent. */
  window: number
  /** The bytes of the request that have arrived, but are not yet reported as `consumed`. */
  unused = 0
  readonly #shared: Shared
  readonly #waiting: Array<Waiting> = []
  #isEnding = false
  #trailers: Uint8Array | undefined
  #consumed = 0
  /** The bytes of the request that the receiver holds in memory. */
  #held = 0

  constructor(id: number, shared: Shared) {
    this.id = id
    this.#shared = shared
    this.window = shared.streamWindow
  }

  #headers(block: Uint8Array, set: number): Buffer {
    const { prefix } = this.#shared
    this.#shared.prefix = undefined
    return prefix === undefined
      ? make(types.headers, flags.endHeaders | set, this.id, block)
      : make(types.headers, flags.endHeaders | set, this.id, prefix, block)
  }

  /** Begins the response. */
  begin(headers: Uint8Array): void {
    if (this.isOpen) this.#shared.output.push(this.#headers(headers, 0))
  }

  /** Sends data, and calls `onSent` once flow control has let all of it through. */
  write(bytes: Uint8Array, onSent?: () => void): void {
    if (!this.isOpen) return
    this.#waiting.push({ bytes, sent: 0, onSent })
    this.#shared.onHeld(bytes.length)
    this.send()
  }

  /** Ends the response after its data. */
  end(trailers?: Uint8Array): void {
    if (!this.isOpen) return
    this.#isEnding = true
    this.#trailers = trailers
    this.send()
  }

  /**
   * Sends a whole response. If flow control allows it, all frames go into one buffer, which is
   * faster.
   */
  respond(headers: Uint8Array, data: Uint8Array, trailers: Uint8Array): void {
    const { blocked, output, prefix, window } = this.#shared
    const isFast = prefix === undefined && blocked.size === 0 && !output.isFull && data.length <= payloadBytesMax &&
      data.length <= window && data.length <= this.window
    if (!isFast) {
      this.begin(headers)
      this.write(data)
      return this.end(trailers)
    }
    if (!this.isOpen) return
    this.#shared.window -= data.length
    const bytes = Buffer.allocUnsafe(3 * headBytes + headers.length + data.length + trailers.length)
    const add = (at: number, type: number, set: number, payload: Uint8Array): number => {
      const start = writeHead(bytes, at, { type, flags: set, stream: this.id, length: payload.length })
      bytes.set(payload, start)
      return start + payload.length
    }
    const afterHeaders = add(0, types.headers, flags.endHeaders, headers)
    const afterData = add(afterHeaders, types.data, 0, data)
    add(afterData, types.headers, flags.endHeaders | flags.endStream, trailers)
    output.push(bytes)
    this.#close()
  }

  /**
   * Reports that the receiver has processed `bytes` more bytes of the request, so that the client
   * may send more.
   */
  consumed(bytes: number): void {
    this.unused -= bytes
    this.#consumed += bytes
    if (this.#consumed < streamWindow / 4 || this.isComplete || !this.isOpen) return
    this.#shared.output.push(make(types.windowUpdate, 0, this.id, numbers(this.#consumed)))
    this.#consumed = 0
  }

  /** Reports how many bytes of the request the receiver now holds, for the memory budget. */
  holds(bytes: number): void {
    if (!this.isOpen) return
    this.#shared.onHeld(bytes - this.#held)
    this.#held = bytes
  }

  /** Cancels the request, and tells the client why. */
  reset(code: number): void {
    if (!this.isOpen) return
    this.#shared.output.push(make(types.reset, 0, this.id, numbers(code)))
    this.cancel()
  }

  /** Cancels the request. */
  cancel(): void {
    if (!this.isOpen) return
    this.#leave()
    this.receiver.onReset()
  }

  /** Forgets the stream. */
  #leave(): void {
    const { blocked, onClosed, onHeld, streams } = this.#shared
    this.isOpen = false
    streams.delete(this.id)
    blocked.delete(this)
    let held = this.#held
    for (const { bytes, sent } of this.#waiting) held += bytes.length - sent
    this.#waiting.length = 0
    if (held > 0) onHeld(-held)
    onClosed()
  }

  /** Sends as much of the waiting data as the client permits. */
  send(): void {
    const shared = this.#shared
    for (;;) {
      const [next] = this.#waiting
      if (next === undefined) break
      const left = next.bytes.length - next.sent
      if (left > 0 && this.window <= 0) return void shared.blocked.delete(this)
      if (shared.output.isFull || (left > 0 && shared.window === 0)) return void shared.blocked.add(this)
      const length = left === 0 ? 0 : Math.min(left, this.window, shared.window, payloadBytesMax)
      const isLast = length === left
      this.window -= length
      shared.window -= length
      shared.onHeld(-length)
      shared.output.push(make(types.data, 0, this.id, next.bytes.subarray(next.sent, next.sent += length)))
      if (!isLast) continue
      this.#waiting.shift()
      next.onSent?.()
    }
    shared.blocked.delete(this)
    if (!this.#isEnding || !this.isOpen) return
    shared.output.push(
      this.#trailers === undefined
        ? make(types.data, flags.endStream, this.id)
        : this.#headers(this.#trailers, flags.endStream)
    )
    this.#close()
  }

  /**
   * Closes the stream after its complete response. A client that is still sending its request is
   * told to stop.
   */
  #close(): void {
    if (!this.isComplete) this.#shared.output.push(make(types.reset, 0, this.id, numbers(errors.none)))
    this.#leave()
  }
}
