/** One server of the auction. `npm run dev` starts three of them as a cluster. */
import { NodeHttpServer, NodeRuntime } from "@effect/platform-node"
import { ByteSize, Config, Effect, Layer } from "effect"
import { HttpIncomingMessage, HttpRouter } from "effect/http"
import { createServer } from "node:http"
import { Machine, Server } from "titan-raft"
import { ApiLive } from "./api.ts"
import { AuctionLive } from "./handlers.ts"
import { LoginLive } from "./login.ts"
import { SalesLive } from "./sales.ts"
import { SiteLive } from "./site.ts"

/** The limit of forms and WebSocket messages. Parsing a huge one would block the leader. */
const maxBytes = 16 * 1024

const HttpLive = NodeHttpServer.layerConfig(createServer, {
  host: Config.String("HOST").pipe(Config.withDefault("127.0.0.1")),
  port: Config.Port("PORT").pipe(Config.withDefault(8080)),
  // Busy clients keep their connections open, so a stop under load takes all of this time.
  gracefulShutdownTimeout: Config.succeed("3 seconds"),
  websocket: Config.succeed({ maxPayload: maxBytes })
})

const TitanLive = Machine.serve(
  [AuctionLive],
  (machines) => Server.layerConfig({ machines, client: { deadlineMs: "30 seconds" } })
)

// Layers close from the top, so the routes stop while Titan still answers.
const MainLive = HttpRouter.serve(Layer.mergeAll(SiteLive, LoginLive, ApiLive), { disableLogger: true }).pipe(
  Layer.provide(Layer.succeed(HttpIncomingMessage.MaxBodySize, ByteSize.bytes(maxBytes))),
  Layer.provide([HttpLive, SalesLive]),
  Layer.provideMerge(TitanLive)
)

NodeRuntime.runMain(Effect.provide(Server.running, MainLive))
