/**
 * Encodes a batch of messages between servers as one sequence of bytes, called a *frame*.
 *
 * ```
 * frame   = message × as many as there are                                     (big-endian)
 * message = kind u8 · fields:
 *   0 any            length u32 · SchemaBinary of `MessageCodec.WireMessage`
 *   1 AppendEntries  term f64 · prev.term f64 · prev.index f64 · leaderCommit f64 · round f64 · length u32 · its entries
 *   2 AppendEntriesResponse with Matched   term f64 · round f64 · matchIndex f64
 * ```
 *
 * Nearly all messages are of the last two kinds. They are encoded by hand because Schema processes
 * each field several times. With 1,000 puts in flight, the hand-written encodings here, in
 * `ByteLists.ts` and in `kv/fast-path/Wire.ts` together save 25 of the 83 µs of CPU time that a put
 * would take on the client and the servers.
 *
 * Numbers are f64, which holds any number that the schema accepts, so that `MessageCodec.fromWire`
 * performs the same checks for all kinds.
 */
import * as Schema from "effect/Schema"
import { Buffer } from "node:buffer"
import type { AppendEntries } from "../../domain/Message.ts"
import { type Codec, codec } from "../../services/StateMachine.ts"
import type { PeerMessage } from "../../services/Transport.ts"
import { countBytes, joined } from "./Buffers.ts"
import { readF64, readU32 } from "./Bytes.ts"
import { encodeInPieces } from "./EntryCodec.ts"
import { toWire, WireMessage } from "./MessageCodec.ts"

const kinds = { any: 0, appendEntries: 1, matched: 2 } as const

let made: Codec<WireMessage> | undefined

/**
 * Returns the Schema codec for messages that are not encoded by hand. It is made on first use,
 * because making it takes 15 ms.
 */
const anyMessage = (): Codec<WireMessage> => made ??= codec(WireMessage)

/** The bytes are not a valid frame. */
class FrameError extends Error {}

interface Part {
  readonly kind: number
  readonly numbers: ReadonlyArray<number>
  /** The encoded message or its block of entries, in consecutive pieces. */
  readonly bytes: ReadonlyArray<Uint8Array> | undefined
}

const appendEntriesPart = (
  { leaderCommit, prev, round, term }: Pick<AppendEntries, "leaderCommit" | "prev" | "round" | "term">,
  bytes: ReadonlyArray<Uint8Array>
): Part => ({ kind: kinds.appendEntries, numbers: [term, prev.term, prev.index, leaderCommit, round], bytes })

const toPart = (message: WireMessage): Part => {
  // A heartbeat with `silences` takes the Schema codec, in which earlier versions skip that field.
  if (message._tag === "AppendEntries" && message.silences === undefined) {
    return appendEntriesPart(message, [message.entries])
  }
  if (message._tag === "AppendEntriesResponse" && message.result._tag === "Matched") {
    const { result, round, term } = message
    return { kind: kinds.matched, numbers: [term, round, result.matchIndex], bytes: undefined }
  }
  return { kind: kinds.any, numbers: [], bytes: [anyMessage().encode(message)] }
}

/**
 * The largest `Part.bytes`, in bytes, that is copied into the frame's buffer. Larger ones stay
 * separate pieces.
 */
const copiedBytesMax = 4096

const encodeParts = (parts: ReadonlyArray<Part>): ReadonlyArray<Uint8Array> => {
  let size = 0
  for (const { bytes, numbers } of parts) {
    const length = bytes === undefined ? 0 : countBytes(bytes)
    size += 1 + 8 * numbers.length + (bytes === undefined ? 0 : 4) + (length <= copiedBytesMax ? length : 0)
  }
  const written = Buffer.allocUnsafe(size)
  const all: Array<Uint8Array> = []
  let from = 0
  let at = 0
  for (const { bytes, kind, numbers } of parts) {
    written[at++] = kind
    for (const number of numbers) at = written.writeDoubleBE(number, at)
    if (bytes === undefined) continue
    const length = countBytes(bytes)
    at = written.writeUInt32BE(length, at)
    if (length <= copiedBytesMax) {
      for (const piece of bytes) {
        written.set(piece, at)
        at += piece.length
      }
    } else {
      all.push(written.subarray(from, at), ...bytes)
      from = at
    }
  }
  if (from < at) all.push(from === 0 ? written : written.subarray(from, at))
  return all
}

/**
 * Encodes a frame as several consecutive pieces. Large blocks of entries, and large commands in
 * those blocks, stay separate pieces, so that the leader need not copy them for each follower.
 */
export const pieces = (messages: ReadonlyArray<PeerMessage>): ReadonlyArray<Uint8Array> =>
  encodeParts(messages.map((message) =>
    message._tag === "AppendEntries" && message.entries.length > 0
      ? appendEntriesPart(message, encodeInPieces(message.entries))
      : toPart(toWire(message))
  ))

/** Encodes a frame as one piece. Example: `encode([MessageCodec.toWire(message)])`. */
export const encode = (messages: ReadonlyArray<WireMessage>): Uint8Array => joined(encodeParts(messages.map(toPart)))

/** Reads a frame from beginning to end. */
class Reader {
  readonly #frame: Uint8Array
  #at = 0

  constructor(frame: Uint8Array) {
    this.#frame = frame
  }

  get isAtEnd(): boolean {
    return this.#at === this.#frame.length
  }

  #take(bytes: number): number {
    const at = this.#at
    if (at + bytes > this.#frame.length) throw new FrameError("the last one is incomplete")
    this.#at += bytes
    return at
  }

  kind(): number {
    return this.#frame[this.#take(1)] ?? 0
  }

  number(): number {
    return readF64(this.#frame, this.#take(8))
  }

  bytes(): Uint8Array {
    const length = readU32(this.#frame, this.#take(4))
    const at = this.#take(length)
    // Return a plain Uint8Array, even if the frame is a Buffer, because `slice` of a Buffer does
    // not copy.
    return new Uint8Array(this.#frame.buffer, this.#frame.byteOffset + at, length)
  }
}

const readAny = (bytes: Uint8Array): WireMessage => {
  try {
    return anyMessage().decode(bytes)
  } catch (error) {
    if (!Schema.isSchemaError(error)) throw error
    throw new FrameError(`${bytes.length} bytes can't be decoded`)
  }
}

const read = (reader: Reader): WireMessage => {
  const kind = reader.kind()
  switch (kind) {
    case kinds.any:
      return readAny(reader.bytes())
    case kinds.appendEntries: {
      const term = reader.number()
      const prev = { term: reader.number(), index: reader.number() }
      const leaderCommit = reader.number()
      const round = reader.number()
      return { _tag: "AppendEntries", term, prev, leaderCommit, round, entries: reader.bytes() }
    }
    case kinds.matched: {
      const term = reader.number()
      const round = reader.number()
      return { _tag: "AppendEntriesResponse", term, round, result: { _tag: "Matched", matchIndex: reader.number() } }
    }
    default:
      throw new FrameError(`unknown kind ${kind}`)
  }
}

/**
 * Returns the messages, or why the bytes are not a valid frame. Entries are views of `frame`, so
 * the caller must not reuse it.
 */
export const decode = (frame: Uint8Array): ReadonlyArray<WireMessage> | { readonly problem: string } => {
  const reader = new Reader(frame)
  const messages: Array<WireMessage> = []
  try {
    while (!reader.isAtEnd) messages.push(read(reader))
  } catch (error) {
    if (error instanceof FrameError) {
      return { problem: `${frame.length} bytes are not valid messages: ${error.message}` }
    }
    throw error
  }
  return messages
}
