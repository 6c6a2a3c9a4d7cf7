/** The dashboard at `/ui`. Loads the code for it when somebody opens it. */
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerRequest from "effect/http/HttpServerRequest"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import { RecentEvents } from "../../services/node/RecentEvents.ts"
import { RaftNode } from "../../services/RaftNode.ts"
import type { UrlOf } from "../../services/status/ServerStatus.ts"
import * as ClusterName from "../ClusterName.ts"
import type * as Security from "../security/Security.ts"
import type { Cluster } from "../settings/ClusterSettings.ts"
import type * as Dashboard from "../ui/Dashboard.ts"
import * as EmbeddedClient from "./EmbeddedClient.ts"
import { isDashboardPath } from "./UserRoutes.ts"

export interface Options {
  readonly cluster: Cluster
  readonly directory: string
  readonly security: Pick<Security.Open, "tls" | "tokens">
  readonly valueBytesMax?: number | undefined
}

const load = Effect.fnUntraced(function*(
  options: Options,
  own: Pick<Dashboard.Options, "node" | "recentEvents" | "urlOf">
) {
  const { cluster, directory, security: { tls, tokens }, valueBytesMax } = options
  const { make } = yield* Effect.promise(() => import("../ui/Dashboard.ts"))
  return yield* make({
    ...own,
    name: yield* Effect.orElseSucceed(ClusterName.read(directory), () => undefined),
    tls: EmbeddedClient.authorities(tls),
    tokens,
    valueBytesMax,
    clientOf: (token) =>
      Layer.provide(
        EmbeddedClient.ofCaller(cluster, { tls, tokens }, own.urlOf, token),
        Layer.succeed(RaftNode, own.node)
      )
  })
})

/**
 * Adds a middleware that answers requests below `/ui`. It runs before the API's access control,
 * which would refuse requests that come from a web page.
 */
export const layer = (options: Options, urlOf: UrlOf): Layer.Layer<never, never, HttpRouter.HttpRouter | RaftNode> =>
  Layer.effectDiscard(Effect.gen(function*() {
    const router = yield* HttpRouter.HttpRouter
    const scope = yield* Effect.scope
    const own = { node: yield* RaftNode, recentEvents: yield* RecentEvents, urlOf }
    const loaded = Scope.provide(load(options, own), scope)
    // Load the dashboard in a separate fiber. Several requests may wait for the load, and an
    // interruption of the first request must not fail the others.
    const loading = yield* Effect.cached(Effect.forkIn(loaded, scope))
    yield* router.addGlobalMiddleware((titan) =>
      Effect.flatMap(HttpServerRequest.HttpServerRequest, ({ url }) =>
        isDashboardPath(url)
          ? Effect.flatMap(Effect.flatMap(loading, Fiber.join), (dashboard) => dashboard(titan))
          : titan)
    )
  }))
