/**
 * Reads request bodies to their end, even if the request will be refused. A client reads no answer
 * while it is still sending, so after an early answer it would only see a broken connection.
 */
import * as Effect from "effect/Effect"
import type * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as Stream from "effect/Stream"
import * as JsonText from "../../services/text/JsonText.ts"
import { ChunkBuffer } from "../wire/ChunkBuffer.ts"

/** A body longer than this, in bytes, is not read to its end: the connection closes. */
const drainBytesMax = 64 << 20

type Body =
  | { readonly _tag: "Read"; readonly bytes: Uint8Array }
  | { readonly _tag: "TooLong" }
  | { readonly _tag: "NoLength" }

/** The error message for a request for which `read` has returned `NoLength`. */
export const noLength =
  "the request has neither Content-Length nor chunks, so its body, if there was one, was lost on the way; nothing was changed. Send Content-Length: 0 for an empty body"

/** Returns true if the client waits for `100 Continue` before it sends the body. */
const isWaiting = (request: HttpServerRequest.HttpServerRequest): boolean =>
  request.headers["expect"]?.toLowerCase() === "100-continue"

const declaredBytes = (request: HttpServerRequest.HttpServerRequest): number | undefined => {
  const header = request.headers["content-length"]
  return header === undefined ? undefined : Number(header)
}

const isChunked = (request: HttpServerRequest.HttpServerRequest): boolean =>
  request.headers["transfer-encoding"] !== undefined

/**
 * The request bodies that were saved for a second read (see `keeping`). The key is the request's
 * `source`, because modified copies of a request share it.
 */
const kept = new WeakMap<object, { bytes?: Uint8Array }>()

/** Lets `handled` read the body of the request more than once. */
export const keeping = <A, E, R>(
  { source }: HttpServerRequest.HttpServerRequest,
  handled: Effect.Effect<A, E, R>
): Effect.Effect<A, E, R> =>
  Effect.suspend(() => {
    kept.set(source, {})
    return Effect.ensuring(handled, Effect.sync(() => kept.delete(source)))
  })

/** Reads the rest of the body and discards it. */
export const drain = (request: HttpServerRequest.HttpServerRequest): Effect.Effect<void> =>
  drainUpTo(request, drainBytesMax)

const drainUpTo = (request: HttpServerRequest.HttpServerRequest, bytesMax: number): Effect.Effect<void> => {
  if (isWaiting(request) || (declaredBytes(request) ?? 0) > bytesMax) return Effect.void
  if (kept.get(request.source)?.bytes !== undefined) return Effect.void
  let bytes = 0
  return request.stream.pipe(
    Stream.takeWhile((chunk) => (bytes += chunk.length) <= bytesMax),
    Stream.runDrain,
    Effect.ignore
  )
}

/**
 * Reads the whole body if it has at most `limitBytes`. A longer one is drained and discarded. Fails
 * when the client goes away.
 *
 * Returns `NoLength` for a request with neither a length nor chunks. In HTTP it has no body, but
 * its client may have meant to send one, because HTTP/1.0 clients and proxies can lose the length.
 * This differs from an empty body, which has the length 0.
 *
 * `pace` can delay a chunk, and discards it by returning false.
 */
export const read = (
  request: HttpServerRequest.HttpServerRequest,
  limitBytes: number,
  pace?: (chunk: Uint8Array) => Effect.Effect<boolean>
) =>
  Effect.gen(function*() {
    const copy = kept.get(request.source) ?? {}
    if (copy.bytes !== undefined) {
      return copy.bytes.length > limitBytes ? { _tag: "TooLong" } as Body : { _tag: "Read", bytes: copy.bytes } as Body
    }
    const drainedMax = Math.max(drainBytesMax, 4 * limitBytes)
    const declared = declaredBytes(request)
    if (declared === undefined && !isChunked(request)) return { _tag: "NoLength" } as Body
    if (declared !== undefined && declared > limitBytes) {
      yield* drainUpTo(request, drainedMax)
      return { _tag: "TooLong" } as Body
    }
    const chunks = new ChunkBuffer()
    let size = 0
    const stream = pace === undefined ? request.stream : Stream.filterEffect(request.stream, pace)
    yield* stream.pipe(
      Stream.takeWhile((chunk) => {
        size += chunk.length
        if (size <= limitBytes) chunks.push(chunk)
        else chunks.clear()
        return size <= drainedMax
      }),
      Stream.runDrain
    )
    if (size > limitBytes) return { _tag: "TooLong" } as Body
    copy.bytes = chunks.take()
    return { _tag: "Read", bytes: copy.bytes } as Body
  })

const hasBody = (request: HttpServerRequest.HttpServerRequest): boolean =>
  (declaredBytes(request) ?? 0) > 0 || isChunked(request)

/**
 * Reads and discards the body of a request that needs none. Returns a problem if the body is too
 * long. Call this before executing the request: a body that breaks off or violates HTTP causes an
 * error response, and a request with such a response must not have had an effect.
 */
export const unread = (request: HttpServerRequest.HttpServerRequest): Effect.Effect<string | undefined> =>
  hasBody(request)
    ? Effect.map(Effect.orDie(read(request, jsonBytesMax)), ({ _tag }) => _tag === "TooLong" ? tooLong() : undefined)
    : Effect.undefined

/** The default limit for a JSON body, in bytes. It is enough for any body without user data. */
const jsonBytesMax = 64 << 10

const tooLong = (bytesMax: number = jsonBytesMax): string => `body: at most ${bytesMax} bytes are taken`

export type Json = { readonly value: unknown } | { readonly problem: string } | "NoLength"

/**
 * Returns true if the request has a content type. If its body is empty nevertheless, the body was
 * lost on the way. `curl -X POST` without data sends no content type.
 */
export const announcesBody = (request: HttpServerRequest.HttpServerRequest): boolean =>
  request.headers["content-type"] !== undefined

/**
 * Reads the body as JSON, whatever its content type is, because `curl -d` declares a form. A
 * missing body counts as `{}`, unless a content type says that there was one.
 */
export const json = (
  request: HttpServerRequest.HttpServerRequest,
  bytesMax: number = jsonBytesMax
): Effect.Effect<Json> =>
  Effect.map(Effect.orDie(read(request, bytesMax)), (body): Json => {
    if (body._tag === "TooLong") return { problem: tooLong(bytesMax) }
    if (body._tag === "NoLength") return announcesBody(request) ? "NoLength" : { value: {} }
    return parseJson(body.bytes)
  })

const utf8 = new TextDecoder("utf-8", { fatal: true })

/** Parses a body. An empty one counts as `{}`. */
export const parseJson = (bytes: Uint8Array, strictness?: JsonText.Strictness): Exclude<Json, "NoLength"> => {
  try {
    const text = utf8.decode(bytes)
    const value: unknown = text.trim() === "" ? {} : JSON.parse(text)
    const loss = JsonText.lossIn(text, strictness)
    return loss === undefined ? { value } : { problem: `body: ${loss}` }
  } catch {
    return { problem: "body: must be JSON" }
  }
}
