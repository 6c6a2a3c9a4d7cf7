/**
 * Sends requests to a key-value server with a fake node.
 */
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Http from "node:http"
import type { AddressInfo } from "node:net"
import * as ClientHttp from "../../src/layers/client-protocol/ClientHttp.ts"
import * as KvHttp from "../../src/server/api/KeyValueHttp.ts"
import * as FakeNode from "./fakeNode.ts"

export interface Reply {
  readonly status: number
  readonly clientPort: number | undefined
  readonly headers: Http.IncomingHttpHeaders
  readonly body: Buffer
}

/**
 * Sends one request with node:http, which, unlike fetch, leaves paths unchanged and reports broken
 * sockets.
 */
export const send = (
  url: string,
  method = "GET",
  body?: Uint8Array,
  headers: Record<string, string> = {},
  agent?: Http.Agent
) =>
  Effect.callback<Reply, Error>((resume) => {
    const { hostname, port } = new URL(url)
    const path = url.slice(url.indexOf("/", "http://".length))
    const request = Http.request({ hostname, port, path, method, headers, ...(agent ? { agent } : {}) }, (response) => {
      const clientPort = response.socket.localPort
      const chunks: Array<Buffer> = []
      response.on("data", (chunk: Buffer) => chunks.push(chunk))
      response.on("error", (error) => resume(Effect.fail(error)))
      response.on("end", () => {
        resume(Effect.succeed({
          status: response.statusCode ?? 0,
          clientPort,
          headers: response.headers,
          body: Buffer.concat(chunks)
        }))
      })
    })
    request.on("error", (error) => resume(Effect.fail(error)))
    request.end(body)
  })

/** Lets a server listen until the scope closes. Returns its base URL. */
export const listen = (server: Http.Server) =>
  Effect.acquireRelease(
    Effect.callback<string>((resume) => {
      server.listen(
        0,
        "127.0.0.1",
        () => resume(Effect.succeed(`http://127.0.0.1:${(server.address() as AddressInfo).port}`))
      )
    }),
    () => Effect.sync(() => server.close().closeAllConnections())
  )

export const json = (reply: Reply): unknown => JSON.parse(reply.body.toString())
export const bytes = (text: string): Uint8Array => new TextEncoder().encode(text)
export const keyPath = (key: string): string => `/v1/kv/${encodeURIComponent(key)}`

export const start = (options: Partial<KvHttp.Options> & { readonly node?: FakeNode.FakeNode } = {}) =>
  Effect.gen(function*() {
    const { node = FakeNode.make(), urlOf = () => undefined, ...others } = options
    const url = yield* FakeNode.serve(
      node,
      Layer.merge(KvHttp.layer({ ...others, urlOf }), ClientHttp.layer({ urlOf, tokens: options.tokens }))
    )
    return { node, url }
  })

/** The body of the response to a write that was not confirmed. */
export const outcomeUnknown = {
  _tag: "OutcomeUnknown",
  message: "the request was not confirmed in time. It may still take effect, even after a read that doesn't show it, "
    + "so repeat it only if it has an idempotency key, a condition or a unique id, or with the same number in its session",
  outcome: "unknown"
} as const
