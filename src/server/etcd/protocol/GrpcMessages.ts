/**
 * The messages of gRPC in a stream of bytes. Each begins with a byte that is 1 if the message is
 * compressed, and its length in 4 bytes.
 */
import { Buffer } from "node:buffer"
import { gunzipSync, inflateSync } from "node:zlib"
import * as Keepable from "../../../support/Keepable.ts"
import { codes, EtcdError } from "../Errors.ts"
import { messageBytesMax } from "../Limits.ts"

const headBytes = 5

/** The compressions that clients may use, besides none. */
const decompress: Readonly<Record<string, typeof gunzipSync>> = { gzip: gunzipSync, deflate: inflateSync }

const tooLarge = (): EtcdError =>
  new EtcdError({
    code: codes.resourceExhausted,
    message: `the message has more than ${messageBytesMax} bytes; send less at once`
  })

/** The value of `grpc-accept-encoding`. */
export const encodings = ["identity", ...Object.keys(decompress)].join(",")

const expand = (bytes: Buffer, encoding = "identity"): Buffer => {
  if (encoding === "identity") {
    const message = "the message is compressed: name the compression in the header grpc-encoding"
    throw new EtcdError({ code: codes.internal, message })
  }
  const used = Object.hasOwn(decompress, encoding) ? decompress[encoding] : undefined
  if (used === undefined) {
    const message = `the message has the unknown compression ${encoding}; use one of ${encodings}`
    throw new EtcdError({ code: codes.unimplemented, message })
  }
  try {
    return used(bytes, { maxOutputLength: messageBytesMax })
  } catch (error) {
    if (error instanceof RangeError) throw tooLarge()
    throw new EtcdError({ code: codes.internal, message: `the message can't be decompressed: ${String(error)}` })
  }
}

export const encode = (message: Uint8Array): Buffer => {
  const bytes = Buffer.allocUnsafe(headBytes + message.length)
  bytes[0] = 0
  bytes.writeUInt32BE(message.length, 1)
  bytes.set(message, headBytes)
  return bytes
}

const none = Buffer.alloc(0)

/** Puts messages together from the parts in which they arrive. */
export class Reader {
  readonly #encoding: string | undefined
  /** Collects an incomplete message. Only its first `#length` bytes are in use. */
  #buffer: Buffer = none
  #length = 0
  /**
   * The size of the next message including its head, or of the head alone until that has arrived.
   */
  #needed = headBytes

  /** `encoding` names the algorithm for messages that are flagged as compressed, such as "gzip". */
  constructor(encoding: string | undefined) {
    this.#encoding = encoding
  }

  /** The bytes that wait for the rest of their message. */
  get length(): number {
    return this.#length
  }

  /** Returns the messages that are complete, or the error for an invalid one. */
  read(part: Buffer): ReadonlyArray<Buffer> | EtcdError {
    try {
      return this.#read(part)
    } catch (error) {
      if (error instanceof EtcdError) return error
      throw error
    }
  }

  #read(part: Buffer): ReadonlyArray<Buffer> {
    let bytes = this.#length === 0 ? part : this.#append(part)
    const messages: Array<Buffer> = []
    while (bytes.length >= this.#needed) {
      const length = bytes.readUInt32BE(1)
      if (length > messageBytesMax) throw tooLarge()
      const end = headBytes + length
      this.#needed = end
      if (bytes.length < end) break
      const message = bytes.subarray(headBytes, end)
      messages.push(Keepable.bytes(bytes[0] === 0 ? message : expand(message, this.#encoding)))
      this.#needed = headBytes
      bytes = bytes.subarray(end)
    }
    if (this.#length === 0 || messages.length > 0) {
      // Copy the rest, because `part` may be a small piece of a large buffer.
      this.#buffer = none
      this.#length = 0
      if (bytes.length > 0) this.#append(bytes)
    }
    return messages
  }

  /**
   * Appends `part` to the incomplete message, and returns the bytes so far. The buffer grows by
   * doubling, because a client may send a long message in millions of parts. It is not allocated
   * whole, because a client may also announce a long message and never send it.
   */
  #append(part: Buffer): Buffer {
    const length = this.#length + part.length
    if (length > this.#buffer.length) {
      const larger = Buffer.allocUnsafeSlow(Math.max(length, Math.min(2 * length, this.#needed)))
      this.#buffer.copy(larger, 0, 0, this.#length)
      this.#buffer = larger
    }
    part.copy(this.#buffer, this.#length)
    this.#length = length
    return this.#buffer.subarray(0, length)
  }
}
