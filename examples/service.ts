import { NodeRuntime } from "@effect/platform-node"
import { Effect, Layer, Option } from "effect"
import { HttpRouter, HttpServerRequest, HttpServerResponse } from "effect/http"
import { KeyValueClient, Server } from "titan-raft"

/** Books a seat. If it is taken, the write fails, and the response has the status 409. */
const book = Effect.gen(function*() {
  const { seat } = yield* HttpRouter.params
  const name = yield* (yield* HttpServerRequest.HttpServerRequest).text
  const store = yield* KeyValueClient.KeyValueClient
  yield* store.put(`seats/${seat}`, name, { ifRevision: 0 })
  return HttpServerResponse.text(`${seat} is for ${name}\n`, { status: 201 })
})

const look = Effect.gen(function*() {
  const { seat } = yield* HttpRouter.params
  const store = yield* KeyValueClient.KeyValueClient
  return Option.match(yield* store.get(`seats/${seat}`), {
    onNone: () => HttpServerResponse.text(`${seat} is free\n`, { status: 404 }),
    onSome: ({ value }) => HttpServerResponse.uint8Array(value)
  })
})

export const routes = Layer.merge(
  HttpRouter.add("PUT", "/seats/:seat", book),
  HttpRouter.add("GET", "/seats/:seat", look)
)

/**
 * Run three copies with `titan dev -- node examples/service.ts`. The routes share Titan's ports,
 * 7101 to 7103, so anywhere else the copies need tokens and TLS.
 */
if (import.meta.main) NodeRuntime.runMain(Effect.provide(Server.running, Server.layerConfig({ routes })))
