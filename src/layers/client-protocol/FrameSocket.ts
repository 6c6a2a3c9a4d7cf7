/**
 * Splits a connection into frames (`ClientFrames.ts`). Some frames carry the bytes of Effect RPC,
 * which reads and writes them through a virtual socket. All other frames are handled as soon as
 * they arrive.
 */
import * as Effect from "effect/Effect"
import * as Socket from "effect/socket/Socket"
import { Buffer } from "node:buffer"
import type { Duplex } from "node:stream"
import { afterEvent } from "../../services/scheduling/Handoffs.ts"
import * as Keepable from "../../support/Keepable.ts"
import { forEachChunk } from "../http/StreamReads.ts"
import * as WebSocketRoute from "../http/WebSocketRoute.ts"
import { joined } from "../wire/Buffers.ts"
import * as Frames from "../wire/Frames.ts"
import { kinds } from "./ClientFrames.ts"

/**
 * A frame of at least this size is written at once, so that the receiver can work on it while the
 * next one is made.
 */
const urgentBytesMin = 16 << 10

/**
 * Writes frames. Short frames that are written in the same tick are sent in one write, so that the
 * receiver wakes only once.
 */
export class FrameWriter {
  readonly #stream: Duplex
  #frames: Array<Buffer> = []
  #bytes = 0

  constructor(stream: Duplex) {
    this.#stream = stream
  }

  /** The size of the frames that wait in this process. */
  get waitingBytes(): number {
    return this.#bytes + this.#stream.writableLength
  }

  write(frame: Buffer): void {
    if (this.#frames.push(frame) === 1 && !afterEvent(this.#flush)) process.nextTick(this.#flush)
    this.#bytes += frame.length
    if (frame.length >= urgentBytesMin) this.#flush()
  }

  readonly #flush = (): void => {
    const frames = this.#frames
    const bytes = this.#bytes
    this.#frames = []
    this.#bytes = 0
    const stream = this.#stream
    if (frames.length === 0 || stream.destroyed || stream.writableEnded) return
    if (frames.length === 1 || bytes <= Frames.joinedBytesMax) {
      const whole = joined(frames)
      const mustWait = stream.writableLength > 0
      stream.write(mustWait ? Keepable.bytes(whole) : whole)
    } else {
      stream.cork()
      for (const frame of frames) stream.write(frame)
      stream.uncork()
    }
  }
}

const broken = (cause: unknown): Socket.SocketError =>
  new Socket.SocketError({ reason: new Socket.SocketReadError({ cause }) })

const toBytes = (chunk: Uint8Array | string): Uint8Array => typeof chunk === "string" ? Buffer.from(chunk) : chunk

/**
 * Effect's RPC client closes a connection on which it has received nothing for its ping timeout,
 * which is at least two seconds. It sees only `rpc` frames, although any frame shows that the
 * server is alive. So when only other frames have arrived for this many milliseconds, the RPC
 * client is handed a pong as if the server had sent one.
 */
const aliveMs = 500

interface SocketOptions {
  /**
   * The stream behind the socket. If given, it is read in callbacks, which saves resuming a fiber
   * for each chunk.
   */
  readonly stream?: Duplex
  /**
   * Set only by clients, to simulate pongs (see `aliveMs`). `pong` is the encoded message, and
   * `now` is a monotonic clock in milliseconds.
   */
  readonly alive?: { readonly pong: Uint8Array; readonly now: () => number }
  /**
   * While this returns true, the node acts on each chunk at once, instead of batching its requests
   * with those of other connections. See `forEachChunk`.
   */
  readonly isUrgent?: () => boolean
  /** Called after each read with the number of bytes that wait for the rest of their frame. */
  readonly onRead?: (incompleteBytes: number) => void
}

/** Sorts the frames of a connection: collects the bytes of the RPCs, and handles all others. */
class Sorter {
  readonly #receive: (frame: Frames.Frame) => void
  readonly #options: SocketOptions
  readonly #frames = new Frames.Reader(WebSocketRoute.frameBytesMax)
  #found: Array<Uint8Array> = []
  #problem: Socket.SocketError | undefined
  #heardMs = -Infinity

  constructor(receive: (frame: Frames.Frame) => void, options: SocketOptions) {
    this.#receive = receive
    this.#options = options
  }

  /**
   * Returns true if too many answers are waiting for the client to read them. No more requests may
   * then be read from it.
   */
  get isFull(): boolean {
    const { stream } = this.#options
    return stream !== undefined && WebSocketRoute.isFull(stream)
  }

  /** Returns true if `take` has something for the RPCs: bytes, or the end of the connection. */
  get isReady(): boolean {
    return this.#found.length > 0 || this.#problem !== undefined
  }

  add(chunks: Iterable<Uint8Array | string>): void {
    try {
      for (const chunk of chunks) this.#sort(chunk)
    } catch (cause) {
      this.#problem = broken(cause)
    }
    this.#options.onRead?.(this.#frames.incompleteBytes)
    this.#hear()
  }

  #sort(chunk: Uint8Array | string): void {
    const read = this.#frames.read(toBytes(chunk))
    if ("problem" in read) throw new RangeError(read.problem)
    for (const frame of read) {
      if (frame.kind === kinds.rpc) this.#found.push(frame.body)
      else this.#receive(frame)
    }
  }

  #hear(): void {
    const { alive } = this.#options
    if (alive === undefined) return
    const nowMs = alive.now()
    if (this.#found.length === 0 && nowMs - this.#heardMs < aliveMs) return
    this.#heardMs = nowMs
    if (this.#found.length === 0) this.#found.push(alive.pong)
  }

  take(): Effect.Effect<readonly [Uint8Array, ...Array<Uint8Array>], Socket.SocketError> {
    const [first, ...others] = this.#found
    this.#found = []
    return this.#problem === undefined && first !== undefined
      ? Effect.succeed([first, ...others] as const)
      : Effect.fail(this.#problem ?? broken("no frame"))
  }
}

/**
 * Returns a socket that carries only the RPC bytes of a connection. `receive` gets all frames of
 * other kinds. A frame's body may be a small view of a larger buffer. `receive` throws if a frame
 * is malformed, which ends the connection.
 */
export const rpcs = (
  { reader, writer }: Socket.Socket,
  receive: (frame: Frames.Frame) => void,
  options: SocketOptions
): Socket.Socket =>
  Socket.make({
    reader: Effect.map(reader, ({ pull, upgrade }) => {
      const { isUrgent, stream } = options
      const sorter = new Sorter(receive, options)
      const pulled = Effect.map(pull, (chunks) => sorter.add(chunks))
      const read = (chunk: Uint8Array): Effect.Effect<void> | undefined => {
        sorter.add([chunk])
        return sorter.isReady || sorter.isFull ? Effect.void : undefined
      }
      const search = Effect.whileLoop({
        while: () => !sorter.isReady,
        // While the client doesn't read its answers (`isFull`), read through `pull`, because it
        // waits until the stream has drained.
        body: () => stream === undefined || sorter.isFull ? pulled : forEachChunk(stream, read, pulled, isUrgent),
        step: () => {}
      })
      return { upgrade, pull: Effect.flatMap(search, () => sorter.take()) }
    }),
    writer: Effect.map(writer, ({ write, writeAll }) => ({
      write: (chunk) => Socket.isCloseEvent(chunk) ? write(chunk) : writeAll(Frames.encode(kinds.rpc, toBytes(chunk))),
      writeAll: (chunks) => writeAll(Frames.encode(kinds.rpc, ...chunks.map(toBytes)))
    }))
  })
