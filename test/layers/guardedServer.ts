/** Starts a server with the limits of `ConnectionLimits.ts`, for their tests. */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Layer from "effect/Layer"
import { createServer, type Server } from "node:http"
import * as ConnectionLimits from "../../src/layers/http/ConnectionLimits.ts"
import * as RpcPaths from "../../src/layers/http/RpcPaths.ts"
import * as FakeNode from "./fakeNode.ts"

/** The size of the response to `GET /large`, in bytes. */
export const largeBytes = 40 << 20

/**
 * Starts a server with routes that answer at once, when the test allows it, never, or with a large
 * response.
 */
export const serving = Effect.fnUntraced(function*(
  limits: Partial<ConnectionLimits.Limits> = {},
  server: () => Server = createServer
) {
  const time = { nowMs: 0 }
  const connections = new ConnectionLimits.Connections({ ...ConnectionLimits.defaults, ...limits }, () => time.nowMs)
  const gate = yield* Deferred.make<void>()
  const asked = { held: 0 }
  const text = HttpServerResponse.text
  const routes = Layer.mergeAll(
    HttpRouter.add("GET", "/quick", text("quick")),
    HttpRouter.add("GET", "/livez", text("alive")),
    HttpRouter.add(
      "GET",
      "/raft",
      Effect.gen(function*() {
        const request = yield* HttpServerRequest.HttpServerRequest
        const protocol = request.headers["upgrade"]
        if (protocol === "silence") return yield* Effect.never
        if (protocol !== "titan-raft" && protocol !== "lasting") return text("strangers")
        const introduced = yield* RpcPaths.OnPeerIdentified
        introduced()
        return protocol === "lasting" ? yield* Effect.never : text("for servers")
      })
    ),
    HttpRouter.add(
      "PUT",
      "/body",
      Effect.flatMap(
        HttpServerRequest.HttpServerRequest,
        (request) => Effect.as(Effect.orDie(request.text), text("all of it"))
      )
    ),
    HttpRouter.add("GET", "/rpc", text("for clients")),
    HttpRouter.add("GET", "/large", text("x".repeat(largeBytes))),
    HttpRouter.add(
      "GET",
      "/held",
      Effect.suspend(() => {
        asked.held++
        return Effect.as(Deferred.await(gate), text("held"))
      })
    ),
    ConnectionLimits.layer({ connections, node: "n1", drain: () => Effect.void })
  )
  const url = yield* FakeNode.serve(FakeNode.make(), routes, { server: () => connections.guard(server()) })
  return { url, connections, time, asked, letGo: Deferred.succeed(gate, undefined) }
})
