/**
 * One server of the wallet. For a cluster, list three servers in `TITAN_PEERS`, and start each.
 *
 * ```sh
 * export WALLET_TOKENS=ada=secret WEBHOOK_URL=http://127.0.0.1:9000/transfers
 * TITAN_ID=n1 TITAN_PEERS=n1=http://127.0.0.1:7101 TITAN_DATA_DIR=.titan/wallet PORT=8080 node examples/wallet/main.ts
 * curl --oauth2-bearer secret -H 'Idempotency-Key: 1' --json '{"cents":50}' http://127.0.0.1:8080/deposits
 * curl --oauth2-bearer secret http://127.0.0.1:8080/statement
 * ```
 *
 * It sends traces if `OTEL_TRACES_EXPORTER=otlp` and `OTEL_EXPORTER_OTLP_ENDPOINT` are set.
 */
import { NodeHttpServer, NodeRuntime } from "@effect/platform-node"
import { ByteSize, Config, Effect, Layer } from "effect"
import { FetchHttpClient, HttpIncomingMessage, HttpRouter } from "effect/http"
import { OtlpSerialization, OtlpTracer } from "effect/observability"
import { createServer } from "node:http"
import { Machine, Server } from "titan-raft"
import { ApiLive } from "./api.ts"
import { WalletLive } from "./handlers.ts"
import { databases, HistoryLive } from "./history.ts"
import { WebhookLive } from "./webhook.ts"

const HttpLive = NodeHttpServer.layerConfig(createServer, {
  host: Config.String("HOST").pipe(Config.withDefault("127.0.0.1")),
  port: Config.Port("PORT").pipe(Config.withDefault(8080)),
  // A stop would otherwise wait 20 seconds for callers that keep their connections busy.
  gracefulShutdownTimeout: Config.succeed("3 seconds")
})

const TitanLive = Machine.serve(
  [WalletLive],
  (machines) => Server.layerConfig({ machines, databases, shareMetrics: true, client: { deadlineMs: 30_000 } })
)

const TracesLive = OtlpTracer.layerFromConfig({ resource: { serviceName: "wallet" } }).pipe(
  Layer.provide([FetchHttpClient.layer, OtlpSerialization.layerJson])
)

// Layers close from the top, so the API stops while Titan still answers.
const MainLive = HttpRouter.serve(ApiLive).pipe(
  // Effect reads a body of any size, and parsing a huge one would block the leader.
  Layer.provide(Layer.succeed(HttpIncomingMessage.MaxBodySize, ByteSize.mebibytes(1))),
  Layer.provide([HttpLive, WebhookLive, HistoryLive]),
  Layer.provideMerge(TitanLive),
  Layer.provide(TracesLive)
)

NodeRuntime.runMain(Effect.provide(Server.running, MainLive))
