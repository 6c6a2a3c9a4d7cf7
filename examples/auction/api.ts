/** Serves `protocol.ts` over a WebSocket. The handlers add the user, and call the machine. */
import { Effect, Layer } from "effect"
import { HttpRouter } from "effect/http"
import { RpcSerialization, RpcServer } from "effect/rpc"
import { Auction } from "./auction.ts"
import { AuthLive, fromOwnPage } from "./login.ts"
import { Api, User } from "./protocol.ts"

const HandlersLive = Api.toLayer(Effect.map(Auction.client, (auction) =>
  Api.of({
    Me: () => User,
    Open: (payload) => User.use((user) => auction.Open({ ...payload, user })),
    Bid: (payload) => User.use((user) => auction.Bid({ ...payload, user })),
    WatchLot: (payload) => auction.watch.Lot(payload),
    WatchLots: (payload) => auction.watch.Lots(payload)
  })))

export const ApiLive = HttpRouter.use(Effect.fnUntraced(function*(router) {
  const socket = yield* RpcServer.toHttpEffectWebsocket(Api, { disableFatalDefects: true })
  yield* router.add("GET", "/socket", yield* fromOwnPage(socket))
})).pipe(Layer.provide([HandlersLive, AuthLive, RpcSerialization.layerJson]))
