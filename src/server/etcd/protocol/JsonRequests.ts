/** Reads the requests of the JSON gateway from the body of an HTTP request. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { ChunkBuffer } from "../../../layers/wire/ChunkBuffer.ts"
import { codes, EtcdError } from "../Errors.ts"
import { bodyMs, messageBytesMax } from "../Limits.ts"
import type { JsonValue } from "../Protobuf.ts"

/** The longest request, in bytes. Base64 makes its keys and values a third longer than in gRPC. */
export const requestBytesMax = Math.ceil(messageBytesMax / 3) * 4

const tooLong = new EtcdError({
  code: codes.resourceExhausted,
  message: `the request is longer than ${requestBytesMax} bytes; send several smaller ones`
})
const tooSlow = new EtcdError({
  code: codes.cancelled,
  message: `the request did not arrive within ${bodyMs / 1000} s`
})

const invalid = (problem: string): EtcdError => new EtcdError({ code: codes.invalidArgument, message: problem })

const utf8 = new TextDecoder("utf-8", { fatal: true, ignoreBOM: true })

/**
 * Keeps whole numbers as text if they are too large for a JavaScript number. Some clients send the
 * ids of leases without quotes.
 */
const exactNumber = (_: string, value: unknown, context?: { readonly source?: string }): unknown =>
  typeof value === "number" && !Number.isSafeInteger(value) && /^-?\d+$/.test(context?.source ?? "")
    ? context?.source
    : value

/** Parses one request. An empty body and `null` count as `{}`. Throws `EtcdError`. */
export const parse = (bytes: Uint8Array): JsonValue => {
  let text: string
  try {
    text = utf8.decode(bytes)
  } catch {
    throw invalid("the request must be JSON in UTF-8, but it is not UTF-8")
  }
  if (text.startsWith("\uFEFF")) throw invalid("the request must not begin with a byte order mark")
  if (text.trim() === "") return {}
  try {
    // Use `exactNumber` only if the text has a long number, because calling it for each value is
    // slow.
    const value = JSON.parse(text, /\d{16}/.test(text) ? exactNumber : undefined) as JsonValue
    return value ?? {}
  } catch (cause) {
    throw invalid(`the request must be JSON in UTF-8: ${cause instanceof Error ? cause.message : String(cause)}`)
  }
}

const parsed = (bytes: Uint8Array): Effect.Effect<JsonValue, EtcdError> =>
  Effect.try({ try: () => parse(bytes), catch: (error) => error instanceof EtcdError ? error : invalid(String(error)) })

type Body = Stream.Stream<Uint8Array, EtcdError>

/** Reads the body of a request that has one message. */
export const readOne = (body: Body): Effect.Effect<JsonValue, EtcdError> =>
  Effect.suspend(() => {
    const chunks = new ChunkBuffer()
    return body.pipe(
      Stream.runForEach((chunk) => {
        if (chunks.length + chunk.length > requestBytesMax) return Effect.fail(tooLong)
        return Effect.sync(() => chunks.push(chunk))
      }),
      Effect.timeoutOrElse({ duration: bodyMs, orElse: () => Effect.fail(tooSlow) }),
      Effect.andThen(Effect.suspend(() => parsed(chunks.take())))
    )
  })

const quote = 0x22
const backslash = 0x5c
const opening = 0x7b
const closing = 0x7d
const spaces: ReadonlySet<number> = new Set([0x20, 0x09, 0x0a, 0x0d])

/** Finds the JSON objects in a stream of bytes, in which they follow each other directly. */
export class ObjectSplitter {
  readonly #chunks = new ChunkBuffer()
  #depth = 0
  #isInText = false
  #isEscaped = false

  /** Returns the objects that end in `chunk`. Throws `EtcdError` if there is anything else. */
  push(chunk: Uint8Array): ReadonlyArray<Uint8Array> {
    const found: Array<Uint8Array> = []
    let begin = 0
    for (const [i, byte] of chunk.entries()) {
      if (this.#depth === 0 && byte !== opening) {
        if (!spaces.has(byte)) throw invalid("the requests must be JSON objects in UTF-8")
        begin = i + 1
      } else if (this.#endsWith(byte)) {
        this.#chunks.push(chunk.subarray(begin, i + 1))
        found.push(this.#chunks.take())
        begin = i + 1
      }
    }
    this.#chunks.push(chunk.subarray(begin))
    if (this.#chunks.length > requestBytesMax) throw tooLong
    return found
  }

  /** Returns true if an object ends with this byte. */
  #endsWith(byte: number): boolean {
    if (this.#isEscaped) this.#isEscaped = false
    else if (byte === backslash) this.#isEscaped = this.#isInText
    else if (byte === quote) this.#isInText = !this.#isInText
    else if (this.#isInText) return false
    else if (byte === opening) this.#depth++
    else if (byte === closing) return --this.#depth === 0
    return false
  }
}

/** Reads a body that has a series of messages. The client may send it while it reads responses. */
export const readAll = (body: Body): Stream.Stream<JsonValue, EtcdError> =>
  Stream.suspend(() => {
    const splitter = new ObjectSplitter()
    return body.pipe(
      Stream.mapEffect((chunk) =>
        Effect.try({
          try: () => splitter.push(chunk),
          catch: (error) => error instanceof EtcdError ? error : invalid(String(error))
        })
      ),
      Stream.flattenIterable,
      Stream.mapEffect(parsed)
    )
  })
