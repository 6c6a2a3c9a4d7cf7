/**
 * The metrics of a server in Prometheus' text format.
 *
 * The server's state is read only when the metrics are requested, so it costs nothing in between.
 * Events are counted when they happen. `docs/reference/metrics.md` in the repository lists all
 * metrics.
 *
 * @since 0.1.0
 */
import * as Effect from "effect/Effect"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Layer from "effect/Layer"
import { MetricRegistry } from "effect/Metric"
import * as KnownOptions from "../../services/options/KnownOptions.ts"
import { RaftNode } from "../../services/RaftNode.ts"
import type { Sources } from "./Metric.ts"
import * as ProgramMetrics from "./ProgramMetrics.ts"
import * as PrometheusText from "./PrometheusText.ts"
import * as Reading from "./Reading.ts"

export type { Sources } from "./Metric.ts"

const refused = (sources: Sources): Effect.Effect<void> =>
  KnownOptions.refused(sources, { connections: true, eventLoop: true, workload: true }, "the metrics")
    ?? KnownOptions.refused(sources.eventLoop ?? {}, { delay: true, blocked: true, longPauses: true }, "eventLoop")
    ?? Effect.void

/**
 * Returns the current metrics of this process's node as text.
 *
 * **When to use**
 *
 * Use with an HTTP server other than Effect's, or to send the text elsewhere. {@link layer} is a
 * route for Effect's server.
 *
 * **Example** (Checking whether a node leads)
 *
 * ```ts
 * import { Effect } from "effect"
 * import { Metrics } from "titan-raft"
 *
 * const leads = Effect.map(Metrics.text(), (text) => text.includes(`titan_raft_role{role="leader"} 1`))
 * ```
 *
 * @category running
 * @since 0.1.0
 */
export const text = (sources: Sources = {}): Effect.Effect<string, never, RaftNode> =>
  Effect.gen(function*() {
    yield* refused(sources)
    return PrometheusText.format(yield* Reading.take(sources))
  })

/**
 * The route `GET /metrics`, for an `HttpRouter`. With `shareMetrics`, the response also includes
 * the metrics that your program defines with Effect's `Metric` module.
 *
 * **Gotchas**
 *
 * Provide the node outside of `HttpRouter.serve`, as below. Inside, `serve` would build another
 * node, which nothing else uses.
 *
 * **Example** (Metrics of an embedded node on their own port)
 *
 * ```ts
 * import { NodeHttpServer } from "@effect/platform-node"
 * import { Layer } from "effect"
 * import { HttpRouter } from "effect/http"
 * import { createServer } from "node:http"
 * import { Metrics, type RaftNode } from "titan-raft"
 *
 * const served = <E, R>(node: Layer.Layer<RaftNode.RaftNode, E, R>) =>
 *   HttpRouter.serve(Metrics.layer()).pipe(
 *     Layer.provide(node),
 *     Layer.provide(NodeHttpServer.layer(createServer, { port: 9100, gracefulShutdownTimeout: "1 second" }))
 *   )
 * ```
 *
 * @category layers
 * @since 0.1.0
 */
export const layer = (
  sources: Sources = {},
  { shareMetrics = false }: { readonly shareMetrics?: boolean } = {}
): Layer.Layer<never, never, HttpRouter.HttpRouter | RaftNode> =>
  Layer.effectDiscard(Effect.gen(function*() {
    yield* refused(sources)
    const router = yield* HttpRouter.HttpRouter
    const node = yield* RaftNode
    const registry = yield* MetricRegistry
    const answer = Effect.map(Effect.provideService(Reading.take(sources), RaftNode, node), (families) => {
      const body = PrometheusText.format(families) + (shareMetrics ? ProgramMetrics.format(registry, families) : "")
      return HttpServerResponse.text(body, { contentType: PrometheusText.contentType })
    })
    yield* router.add("GET", "/metrics", answer)
  }))
