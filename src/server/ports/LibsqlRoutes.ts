/** The routes for clients of libSQL. Loads the code for them at the first request. */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import { RaftNode } from "../../services/RaftNode.ts"
import type { UrlOf } from "../../services/status/ServerStatus.ts"
import type { Options } from "./DashboardRoutes.ts"
import * as EmbeddedClient from "./EmbeddedClient.ts"
import { LocalSql } from "./LocalSql.ts"

export const layer = ({ cluster, security, valueBytesMax }: Options, urlOf: UrlOf) =>
  valueBytesMax === undefined ? Layer.empty : HttpRouter.use(Effect.fnUntraced(function*(router) {
    const scope = yield* Effect.scope
    const node = Layer.succeed(RaftNode, yield* RaftNode)
    const local = yield* LocalSql
    const load = Effect.flatMap(Effect.promise(() => import("../libsql/Libsql.ts")), ({ make }) =>
      make({
        id: cluster.id,
        urlOf,
        databases: local.databases,
        beforeStop: (drain) => local.drain = drain,
        valueBytesMax,
        tokens: security.tokens,
        tls: EmbeddedClient.authorities(security.tls),
        clientOf: (token) => Layer.provide(EmbeddedClient.ofCaller(cluster, security, urlOf, token), node)
      }))
    const loading = yield* Effect.cached(Effect.forkIn(Scope.provide(load, scope), scope))
    for (const version of ["v2", "v3"]) yield* router.add("GET", `/v1/sql/:name/${version}`, HttpServerResponse.empty())
    // Also serve the paths without `:name`, to answer them with a helpful error. A client requests
    // them if its URL lacks the slash after the database's name.
    for (const path of [":name/v2/pipeline", ":name/v3/pipeline", ":name/v3/cursor", "v2/pipeline", "v3/pipeline"]) {
      yield* router.add(
        "POST",
        `/v1/sql/${path}`,
        Effect.fnUntraced(function*(request) {
          const answer = yield* Fiber.join(yield* loading)
          const { name = "" } = yield* HttpRouter.params
          return yield* answer(request, name, path.endsWith("cursor"))
        })
      )
    }
  }))
