/**
 * The server's end of a connection of HTTP/2 (RFC 9113). `decisions/http2.md` says why Titan
 * doesn't use `node:http2`.
 *
 * There is no server push, and priorities are ignored, as in most servers.
 */
import { Buffer } from "node:buffer"
import type { Socket } from "node:net"
import * as Keepable from "../../support/Keepable.ts"
import { FramePacing } from "./FramePacing.ts"
import * as Frames from "./Frames.ts"
import { errors, flags, headBytes, types } from "./Frames.ts"
import { Decoder, headerBytesMax, type Headers, InvalidHeaders, noTable } from "./Hpack.ts"
import { Output } from "./Output.ts"
import { type Receiver, type Shared, Stream, streamWindow } from "./Streams.ts"

/** Handles a new request, and returns the callbacks that receive its body. */
export type Accept = (headers: Headers, stream: Stream) => Receiver

/** Every client sends this first. */
const preface = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"

/**
 * The connection's flow control window: the bytes that a client may send on all streams together
 * before it needs a WINDOW_UPDATE.
 */
const window = 16 << 20

/** The most requests in flight on one connection. */
const streamsMax = 100_000

/** A mistake of the client after which the connection can't go on. */
class Violation extends Error {
  readonly code: number

  constructor(code: number, message: string) {
    super(message)
    this.code = code
  }
}

interface Frame {
  readonly type: number
  readonly flags: number
  readonly stream: number
  readonly payload: Buffer
}

/** The size of the optional priority fields at the start of a HEADERS frame, in bytes. */
const priorityBytes = 5

/** An incomplete block of headers, whose rest comes in CONTINUATION frames. */
interface Partial {
  readonly frame: Frame
  readonly blocks: Array<Buffer>
  bytes: number
}

const none = Buffer.alloc(0)

/** The types of frames that belong to no stream. */
const ofConnection: ReadonlySet<number> = new Set([types.settings, types.ping, types.goAway])

/**
 * After a protocol error, the socket stays open for this many milliseconds, so that the client can
 * read the reason in the GOAWAY frame.
 */
const lingerMs = 2000

/**
 * The payload of the PING with which Go's gRPC client estimates the bandwidth. The client sends
 * this ping whenever data arrives and its previous one has been answered. The server defers its
 * answer to the next write, because immediate answers would double the writes for short responses.
 * During a long response the next write comes at once, so the client still measures correctly and
 * enlarges its flow control window.
 */
const bandwidthPing = Uint8Array.of(2, 4, 16, 16, 9, 14, 7, 7)

const has = ({ flags: set }: Frame, flag: number): boolean => (set & flag) !== 0

/** Returns the payload of a frame without its padding. */
const unpadded = (frame: Frame): Buffer => {
  const { payload } = frame
  if (!has(frame, flags.padded)) return payload
  const end = payload.length - (payload[0] ?? 0)
  if (end < 1) throw new Violation(errors.protocol, "the padding is too long")
  return payload.subarray(1, end)
}

const checkLength = ({ payload }: Frame, length: number): void => {
  if (payload.length !== length) throw new Violation(errors.frameSize, "a frame has the wrong length")
}

/**
 * Limits the time that one turn of the event loop spends on frames, for all connections of this
 * process together.
 */
const allTurns = new FramePacing()

export class Connection {
  readonly #socket: Socket
  readonly #accept: Accept
  readonly #shared: Shared
  readonly #decoder = new Decoder()
  readonly #turns: FramePacing
  /**
   * Unprocessed input: an incomplete frame, or frames that wait for a later turn of the event loop.
   */
  #rest: Buffer = none
  #isWaiting = false
  #hasPreface = false
  #partial: Partial | undefined
  /** The highest stream id that the client has opened. */
  #last = 0
  /** The bytes of data received since the last WINDOW_UPDATE for the connection. */
  #received = 0
  #isLeaving = false

  /**
   * Calls `onHeld` whenever the memory held for requests and responses changes, with the difference
   * in bytes.
   */
  constructor(socket: Socket, accept: Accept, onHeld: (change: number) => void, turns = allTurns) {
    this.#socket = socket
    this.#turns = turns
    this.#accept = accept
    this.#shared = {
      output: new Output(socket, () => this.#goOn()),
      window: Frames.initialWindow,
      streamWindow: Frames.initialWindow,
      prefix: undefined,
      streams: new Map(),
      blocked: new Set(),
      onHeld,
      onClosed: () => this.#leaveIfDone()
    }
    this.#push(Frames.makeSettings([
      [Frames.settings.streamsMax, streamsMax],
      [Frames.settings.initialWindow, streamWindow],
      [Frames.settings.headerBytesMax, headerBytesMax]
    ]))
    this.#push(Frames.make(types.windowUpdate, 0, 0, Frames.numbers(window - Frames.initialWindow)))
    socket.on("data", (bytes: Buffer) => this.#receive(bytes)).once("close", () => this.#end()).resume()
  }

  /**
   * Tells the client to send no further requests (GOAWAY), and ends the connection once the running
   * requests have finished.
   */
  leave(): void {
    if (this.#isLeaving) return
    this.#isLeaving = true
    this.#push(Frames.make(types.goAway, 0, 0, Frames.numbers(this.#last, errors.none)))
    this.#leaveIfDone()
  }

  #leaveIfDone(): void {
    if (!this.#isLeaving || this.#shared.streams.size > 0 || this.#socket.writableEnded) return
    this.#shared.output.flush()
    this.#socket.end()
  }

  #push(frame: Buffer): void {
    this.#shared.output.push(frame)
  }

  /** Cancels all requests. If there are thousands, it spreads them over turns of the event loop. */
  #end(): void {
    for (const stream of this.#shared.streams.values()) {
      if (this.#turns.isOver()) return this.#turns.wait(() => this.#end())
      stream.cancel()
    }
  }

  /** Resumes reading and sends the waiting data, after the socket has drained. */
  #goOn(): void {
    if (!this.#isWaiting) this.#socket.resume()
    this.#send()
  }

  #wait(): void {
    this.#isWaiting = true
    this.#socket.pause()
    this.#turns.wait(() => {
      this.#isWaiting = false
      if (this.#socket.destroyed) return
      this.#takeAll()
      if (!this.#isWaiting && !this.#shared.output.isOverfull) this.#socket.resume()
    })
  }

  #receive(more: Buffer): void {
    this.#rest = this.#rest.length === 0 ? more : Buffer.concat([this.#rest, more])
    if (!this.#isWaiting) this.#takeAll()
  }

  #takeAll(): void {
    const bytes = this.#rest
    let at = 0
    try {
      if (!this.#hasPreface) {
        const isComplete = bytes.length >= preface.length
        if (isComplete && bytes.toString("latin1", 0, preface.length) !== preface) {
          throw new Violation(errors.protocol, "this is not HTTP/2")
        }
        this.#hasPreface = isComplete
        at = isComplete ? preface.length : 0
      }
      while (this.#hasPreface && bytes.length >= at + headBytes) {
        const length = bytes.readUIntBE(at, 3)
        if (length > Frames.payloadBytesMax) throw new Violation(errors.frameSize, "a frame is too long")
        const start = at + headBytes
        if (bytes.length < start + length) break
        if (this.#turns.isOver()) {
          this.#wait()
          break
        }
        const payload = bytes.subarray(start, start + length)
        const type = bytes[at + 3] ?? 0
        const set = bytes[at + 4] ?? 0
        this.#take({ type, flags: set, stream: bytes.readUInt32BE(at + 5) & Frames.windowMax, payload })
        at = start + length
      }
      this.#rest = at === bytes.length ? none : bytes.subarray(at)
    } catch (error) {
      this.#fail(error)
    }
  }

  #fail(error: unknown): void {
    const code = error instanceof Violation ? error.code : errors.compression
    if (!(error instanceof Violation || error instanceof InvalidHeaders)) throw error
    this.#push(Frames.make(types.goAway, 0, 0, Frames.numbers(this.#last, code), Buffer.from(error.message)))
    this.#shared.output.flush()
    // Close only our side, and discard further input for a while. If the socket were destroyed at
    // once, the client could lose the GOAWAY frame with the reason.
    this.#socket.removeAllListeners("data").resume().end()
    const timer = setTimeout(() => this.#socket.destroy(), lingerMs)
    this.#socket.once("close", () => clearTimeout(timer))
    this.#end()
  }

  #take(frame: Frame): void {
    if (this.#partial !== undefined && frame.type !== types.continuation) {
      throw new Violation(errors.protocol, "headers are incomplete")
    }
    if (frame.stream !== 0 && ofConnection.has(frame.type)) {
      throw new Violation(errors.protocol, "a frame for the connection has a stream")
    }
    switch (frame.type) {
      case types.data:
        return this.#data(frame)
      case types.headers:
        return this.#headers(frame)
      case types.continuation:
        return this.#continuation(frame)
      case types.reset:
        return this.#reset(frame)
      case types.settings:
        return this.#settings(frame)
      case types.ping:
        return this.#ping(frame)
      case types.windowUpdate:
        return this.#windowUpdate(frame)
      case types.pushPromise:
        throw new Violation(errors.protocol, "only servers push")
    }
  }

  #ping(frame: Frame): void {
    checkLength(frame, 8)
    if (has(frame, flags.ack)) return
    const answer = Frames.make(types.ping, flags.ack, 0, frame.payload)
    if (frame.payload.equals(bandwidthPing)) this.#shared.output.defer(answer)
    else this.#push(answer)
  }

  #data(frame: Frame): void {
    const { length } = frame.payload
    this.#received += length
    if (this.#received >= window / 4) {
      this.#push(Frames.make(types.windowUpdate, 0, 0, Frames.numbers(this.#received)))
      this.#received = 0
    }
    const bytes = unpadded(frame)
    const stream = this.#known(frame)
    if (stream === undefined) return
    if (stream.isComplete) return stream.reset(errors.streamClosed)
    stream.unused += length
    if (stream.unused > streamWindow) throw new Violation(errors.flowControl, "a request is longer than permitted")
    if (length > bytes.length) stream.consumed(length - bytes.length)
    if (bytes.length > 0) stream.receiver.onData(bytes)
    if (has(frame, flags.endStream)) this.#complete(stream)
  }

  /** Returns the stream of a frame, unless it has ended. */
  #known({ stream }: Frame): Stream | undefined {
    if (stream === 0 || stream > this.#last) throw new Violation(errors.protocol, `there is no stream ${stream}`)
    return this.#shared.streams.get(stream)
  }

  #complete(stream: Stream): void {
    stream.isComplete = true
    // The stream is already closed if the receiver responded before the request was complete.
    if (stream.isOpen) stream.receiver.onEnd()
  }

  #headers(frame: Frame): void {
    if (frame.stream === 0) throw new Violation(errors.protocol, "a request has no stream")
    const payload = unpadded(frame)
    const start = has(frame, flags.priority) ? priorityBytes : 0
    if (payload.length < start) throw new Violation(errors.frameSize, "a priority is incomplete")
    const block = payload.subarray(start)
    if (has(frame, flags.endHeaders)) this.#request(frame, block)
    else this.#partial = { frame, blocks: [block], bytes: block.length }
  }

  #continuation(frame: Frame): void {
    const partial = this.#partial
    if (partial?.frame.stream !== frame.stream) throw new Violation(errors.protocol, "there is nothing to continue")
    partial.blocks.push(Keepable.bytes(frame.payload))
    // Count the frame's head too, or a client could send empty CONTINUATION frames for ever.
    partial.bytes += frame.payload.length + headBytes
    if (partial.bytes > headerBytesMax) throw new Violation(errors.enhanceYourCalm, "the headers are too long")
    if (!has(frame, flags.endHeaders)) return
    this.#partial = undefined
    this.#request(partial.frame, Buffer.concat(partial.blocks))
  }

  #request(frame: Frame, block: Buffer): void {
    const { stream: id } = frame
    const isLast = has(frame, flags.endStream)
    // Decode even if the request is then ignored, because later headers may refer to table entries
    // that this block adds.
    const headers = this.#decoder.decode(block)
    const { streams } = this.#shared
    if (id <= this.#last) {
      const known = streams.get(id)
      if (known === undefined) return
      return isLast && !known.isComplete ? this.#complete(known) : known.reset(errors.protocol)
    }
    if (id % 2 === 0) throw new Violation(errors.protocol, "a client's streams have odd numbers")
    this.#last = id
    const stream = new Stream(id, this.#shared)
    streams.set(id, stream)
    if (this.#isLeaving || streams.size > streamsMax) return stream.reset(errors.refusedStream)
    stream.isComplete = isLast
    stream.receiver = this.#accept(headers, stream)
    if (isLast) this.#complete(stream)
  }

  #reset(frame: Frame): void {
    checkLength(frame, 4)
    this.#known(frame)?.cancel()
  }

  #settings(frame: Frame): void {
    if (has(frame, flags.ack)) return checkLength(frame, 0)
    if (frame.payload.length % 6 !== 0) throw new Violation(errors.frameSize, "the settings have the wrong length")
    const before = this.#shared.streamWindow
    let window = before
    for (const [id, value] of Frames.readSettings(frame.payload)) {
      if (id === Frames.settings.headerTableSize) this.#shared.prefix = noTable
      if (id !== Frames.settings.initialWindow) continue
      if (value > Frames.windowMax) throw new Violation(errors.flowControl, "the window is too large")
      window = value
    }
    this.#push(Frames.make(types.settings, flags.ack, 0))
    if (window !== before) this.#changeWindows(window, window - before)
  }

  /** Applies the client's new initial window size, also to the streams that are already open. */
  #changeWindows(window: number, change: number): void {
    this.#shared.streamWindow = window
    for (const stream of this.#shared.streams.values()) {
      stream.window += change
      if (stream.window > Frames.windowMax) throw new Violation(errors.flowControl, "a window is too large")
      if (change > 0) stream.send()
    }
  }

  #windowUpdate(frame: Frame): void {
    checkLength(frame, 4)
    const more = frame.payload.readUInt32BE() & Frames.windowMax
    if (frame.stream === 0) {
      this.#shared.window += more
      if (more === 0 || this.#shared.window > Frames.windowMax) {
        throw new Violation(errors.flowControl, "invalid window")
      }
      return this.#send()
    }
    const stream = this.#known(frame)
    if (stream === undefined) return
    stream.window += more
    if (more === 0 || stream.window > Frames.windowMax) stream.reset(errors.flowControl)
    else stream.send()
  }

  /**
   * Sends the data of the streams that wait for the connection's window or socket. A stream that
   * has to wait again moves to the end of `blocked`, so that the streams take turns.
   */
  #send(): void {
    const { blocked, output } = this.#shared
    let turns = blocked.size
    for (const stream of blocked) {
      if (output.isFull || this.#shared.window === 0 || turns-- === 0) return
      blocked.delete(stream)
      stream.send()
    }
  }
}
