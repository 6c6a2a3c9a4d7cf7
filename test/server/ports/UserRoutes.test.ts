/** Tests the routes of a program beside those of its server. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as HttpApi from "effect/http-api/HttpApi"
import * as HttpApiBuilder from "effect/http-api/HttpApiBuilder"
import * as HttpApiEndpoint from "effect/http-api/HttpApiEndpoint"
import * as HttpApiGroup from "effect/http-api/HttpApiGroup"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Layer from "effect/Layer"
import * as Schema from "effect/Schema"
import { join } from "node:path"
import { KeyValueClient } from "../../../src/layers/kv/KeyValueClient.ts"
import * as Server from "../../../src/server/Server.ts"
import { RaftNode } from "../../../src/services/RaftNode.ts"
import { directory } from "../../cli/titan.ts"
import { json, send } from "../../layers/httpRequests.ts"
import { freePorts } from "../../processes/LocalCluster.ts"
import { asOperator, withTokens } from "../singleServer.ts"

const single = Effect.gen(function*() {
  const path = yield* directory
  const url = `http://127.0.0.1:${yield* freePorts(1)}`
  return { id: "n1", peers: { n1: url }, directory: join(path, "n1"), ...yield* withTokens, url }
})

const text = HttpServerResponse.text

class Shop extends HttpApi.make("shop").add(
  HttpApiGroup.make("orders").add(
    HttpApiEndpoint.get("order", "/orders/:id", { params: { id: Schema.String }, success: Schema.Finite })
  )
) {}

const orders = HttpApiBuilder.group(Shop, "orders", (handlers) =>
  Effect.gen(function*() {
    const store = yield* KeyValueClient
    return handlers.handle("order", ({ params: { id } }) =>
      store.put(id, "x", { ifRevision: 0 }).pipe(
        Effect.map(({ revision }) => revision),
        Effect.orDie
      ))
  }))

describe("the routes of a program", () => {
  it.live("take precedence at /ui, where the dashboard is otherwise", () =>
    Effect.gen(function*() {
      const { url, ...options } = yield* single
      yield* Layer.build(Server.layer({ ...options, routes: HttpRouter.add("GET", "/ui/dashboard.js", text("mine")) }))
      assert.strictEqual((yield* send(`${url}/ui/dashboard.js`)).body.toString(), "mine")
      assert.strictEqual((yield* send(`${url}/mine`)).status, 404)
      const status = yield* send(`${url}/ui/v1/status`, "GET", undefined, asOperator)
      assert.deepStrictEqual([status.status, (json(status) as { readonly id: string }).id], [200, "n1"])
      const refused = yield* send(`${url}/ui/v1/status`, "GET", undefined, {
        ...asOperator,
        origin: "https://shop.example"
      })
      assert.strictEqual(refused.status, 403)
    }))

  it.live("have their own tokens and middleware, and Titan's routes keep theirs", () =>
    Effect.gen(function*() {
      const { url, ...options } = yield* single
      const marked = HttpRouter.middleware(Effect.map(HttpServerResponse.setHeader("x-mine", "yes")), { global: true })
      const routes = Layer.mergeAll(marked, HttpRouter.add("POST", "/mine", text("mine")))
      const program = Effect.gen(function*() {
        const own = yield* send(`${url}/mine`, "POST", undefined, { origin: "https://shop.example" })
        assert.deepStrictEqual([own.status, own.headers["x-mine"]], [200, "yes"])
        for (const at of ["/v1/kv/a", "/v1/status", "/metrics", "//v1/status", "/V1/status"]) {
          const { headers, status } = yield* send(url + at)
          assert.deepStrictEqual([status, headers["x-mine"]], [401, undefined], at)
        }
        assert.strictEqual(
          (yield* send(`${url}/%76%31/status`)).status,
          404,
          "no escape leads to Titan's routes"
        )
      })
      yield* Effect.provide(program, Server.layer({ ...options, routes }))
    }))

  it.live("can be an HttpApi, whose handlers answer with Titan's errors", () =>
    Effect.gen(function*() {
      const { url, ...options } = yield* single
      const program = Effect.gen(function*() {
        assert.isNumber(json(yield* send(`${url}/orders/7`)))
        const refused = yield* send(`${url}/orders/7`)
        assert.strictEqual(refused.status, 409)
        assert.include(json(refused), { _tag: "RevisionMismatch", outcome: "not-applied" })
      })
      const routes = Layer.provide(HttpApiBuilder.layer(Shop), orders)
      yield* Effect.provide(program, Server.layer({ ...options, routes }))
    }))

  it.live("must not have a path of Titan, also with a prefix", () =>
    Effect.gen(function*() {
      const { url: _, ...options } = yield* single
      const routes = Layer.mergeAll(
        HttpRouter.add("GET", "/metrics", text("mine")),
        HttpRouter.addAll([HttpRouter.route("GET", "/orders", text("mine"))], { prefix: "/v1" }),
        HttpRouter.add("GET", "/v10", text("mine"))
      )
      const refused = yield* Effect.flip(Effect.provide(RaftNode, Server.layer({ ...options, routes })))
      assert.strictEqual(refused._tag, "SettingsError")
      assert.include(refused.message, "routes: /metrics and /v1/orders belong to Titan")
    }))
})
