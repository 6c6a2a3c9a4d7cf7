/**
 * Requests to the routes of jobs and queues, on a cluster in simulated time.
 */
import * as Effect from "effect/Effect"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import { KeyValueClient } from "../../../../src/layers/kv/KeyValueClient.ts"
import * as JobRoutes from "../../../../src/server/ui/jobs/JobRoutes.ts"
import { whileTimePasses } from "../../../../src/testing/TestCluster.ts"
import { startCluster } from "../../../features/queue/QueueProcesses.ts"

export interface Reply<A> {
  readonly status: number
  readonly json: A
}

/** Starts a cluster, and returns functions that send requests. */
export const start = Effect.gen(function*() {
  const { run, store } = yield* startCluster()
  const send = <A>(method: "GET" | "POST", path: string, body?: string): Effect.Effect<Reply<A>> => {
    const request = HttpServerRequest.fromWeb(
      new Request(`http://127.0.0.1${path}`, {
        method,
        ...(body === undefined ? {} : { body, headers: { "content-length": String(Buffer.byteLength(body)) } })
      })
    )
    const route = JobRoutes.find(request)
    if (route === undefined) return Effect.die(new Error(`no route for ${method} ${path}`))
    const handled = Effect.scoped(route.handler).pipe(
      Effect.provideService(HttpServerRequest.HttpServerRequest, request),
      Effect.provideService(KeyValueClient, store)
    )
    return Effect.gen(function*() {
      const response = HttpServerResponse.toWeb(yield* whileTimePasses(handled))
      return { status: response.status, json: (yield* Effect.promise(() => response.json())) as A }
    })
  }
  const get = <A>(path: string, query: Readonly<Record<string, string>> = {}) =>
    send<A>("GET", `${path}?${new URLSearchParams(query)}`)
  const post = <A = object>(path: string, body: object) => send<A>("POST", path, JSON.stringify(body))
  return { get, post, send, run, store }
})
