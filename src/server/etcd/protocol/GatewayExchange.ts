/** One request to the JSON gateway with its response, over HTTP/1.1 or HTTP/2. */
import type * as Cause from "effect/Cause"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import type { IncomingMessage, ServerResponse } from "node:http"
import * as NodeStream from "../../../layers/http/platform/NodeStream.ts"
import { requestPath } from "../../../layers/http/RequestUrl.ts"
import type { Accept } from "../../http2/Connection.ts"
import { errors } from "../../http2/Frames.ts"
import * as Hpack from "../../http2/Hpack.ts"
import type { Receiver, Stream as Http2Stream } from "../../http2/Streams.ts"
import { codes, EtcdError } from "../Errors.ts"
import type { JsonValue } from "../Protobuf.ts"
import * as JsonRequests from "./JsonRequests.ts"

export type Headers = Readonly<Record<string, string>>

export interface Exchange {
  readonly method: string
  readonly path: string
  readonly header: (name: string) => string | undefined
  /** The request message, for a method that takes a single one. */
  readonly request: Effect.Effect<JsonValue, EtcdError>
  /** The request messages, for a method that takes a stream of them. */
  readonly requests: Stream.Stream<JsonValue, EtcdError>
  /** Sends one message of a streamed response. Waits while the client does not read. */
  readonly write: (line: string) => Effect.Effect<void>
  /** Ends the response. The status and the headers count only if nothing was written. */
  readonly end: (status: number, text: string, headers?: Headers) => void
  /** Breaks off the response if it has begun, and returns true. Otherwise returns false. */
  readonly abort: () => boolean
}

/** Answers a request. Returns a function that cancels the call. */
export type Serve = (exchange: Exchange) => () => void

const jsonType: Headers = { "content-type": "application/json" }

const headersOf = (body: Uint8Array, more: Headers | undefined): Headers => ({
  ...jsonType,
  "content-length": String(body.length),
  ...more
})

export const headerIn = ({ headers }: IncomingMessage) => (name: string): string | undefined => {
  const value = headers[name]
  return Array.isArray(value) ? value[0] : value
}

const lost = (cause: unknown): EtcdError => new EtcdError({ code: codes.cancelled, message: String(cause) })

/**
 * After its request has been answered, a client has this many milliseconds to send the rest of the
 * body. Then the connection is closed.
 */
const lingerMs = 30_000

/** Reads the rest of a request that is already answered, so that the connection can be reused. */
const discardRest = (request: IncomingMessage): void => {
  if (request.complete) return
  const timer = setTimeout(() => request.destroy(), lingerMs)
  request.once("close", () => clearTimeout(timer)).resume()
}

export const overHttp1 = (serve: Serve) => (request: IncomingMessage, response: ServerResponse): void => {
  const body = NodeStream.fromReadable<Uint8Array, EtcdError>({
    evaluate: () => request,
    onError: lost,
    closeOnDone: false
  })
  const cancel = serve({
    method: request.method ?? "",
    path: requestPath(request),
    header: headerIn(request),
    request: JsonRequests.readOne(body),
    requests: JsonRequests.readAll(body),
    write: (line) =>
      Effect.callback((resume) => {
        if (!response.headersSent) response.writeHead(200, jsonType)
        if (response.write(line)) return resume(Effect.void)
        const drained = (): void => resume(Effect.void)
        response.once("drain", drained)
        return Effect.sync(() => response.off("drain", drained))
      }),
    end: (status, text, headers) => {
      const bytes = Buffer.from(text)
      if (!response.headersSent) response.writeHead(status, headersOf(bytes, headers))
      response.end(bytes)
    },
    abort: () => {
      if (response.headersSent) response.destroy()
      return response.headersSent
    }
  })
  response.once("finish", () => discardRest(request)).once("close", cancel)
}

/**
 * After an HTTP/2 request has been answered, the server stops waiting for the rest of its body once
 * the client has sent nothing for this many milliseconds.
 */
const quietMs = 1000

/**
 * Discards the rest of a request that is already answered, and only then ends the response. Ending
 * it earlier would reset the stream, and curl would drop the response.
 */
const drain = (stream: Http2Stream): Receiver => {
  const end = (): void => {
    clearTimeout(timer)
    stream.end()
  }
  const timer = setTimeout(end, quietMs)
  return {
    onData: ({ length }) => {
      timer.refresh()
      stream.consumed(length)
    },
    onEnd: end,
    onReset: end
  }
}

export const overHttp2 = (serve: Serve): Accept => (head, stream) => {
  const chunks = Effect.runSync(Queue.unbounded<Uint8Array, Cause.Done>())
  /** The bytes in the queue. */
  let queued = 0
  /** The bytes that have left the queue, but don't form a complete message yet. */
  let taken = 0
  const body = Stream.tap(Stream.fromQueue(chunks), ({ length }) =>
    Effect.sync(() => {
      queued -= length
      taken += length
      stream.consumed(length)
    }))
  const release = Effect.sync(() => {
    taken = 0
    stream.holds(queued)
  })
  let hasBegun = false
  let draining: Receiver | undefined
  const begin = (status: number, headers: Headers): void => {
    if (!hasBegun) stream.begin(Hpack.encode({ ":status": String(status), ...headers }))
    hasBegun = true
  }
  const method = head.get(":method") ?? ""
  const cancel = serve({
    method,
    path: requestPath({ url: head.get(":path") }),
    header: (name) => (name === "host" ? head.get(":authority") : undefined) ?? head.get(name),
    request: JsonRequests.readOne(body),
    requests: Stream.tap(JsonRequests.readAll(body), () => release),
    write: (line) =>
      Effect.callback((resume) => {
        begin(200, jsonType)
        stream.write(Buffer.from(line), () => resume(Effect.void))
      }),
    end: (status, text, headers) => {
      const bytes = Buffer.from(text)
      const isEarly = !hasBegun && !stream.isComplete
      begin(status, headersOf(bytes, headers))
      if (method !== "HEAD" && bytes.length > 0) stream.write(bytes)
      if (!isEarly) return stream.end()
      stream.consumed(queued)
      stream.receiver = draining = drain(stream)
    },
    abort: () => {
      if (hasBegun) stream.reset(errors.internal)
      return hasBegun
    }
  })
  return draining ?? {
    onData: (bytes) => {
      queued += bytes.length
      stream.holds(queued + taken)
      Queue.offerUnsafe(chunks, bytes)
    },
    onEnd: () => void Queue.endUnsafe(chunks),
    onReset: () => cancel()
  }
}
