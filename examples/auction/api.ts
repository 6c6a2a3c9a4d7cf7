/** Serves `protocol.ts` over a WebSocket. The handlers add the user, and call the machine. */
import { Effect, Latch, Layer, Schedule } from "effect"
import { HttpRouter, HttpServerResponse } from "effect/http"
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

/** Returns a latch that is open while this server can't reach the cluster. */
const watchCluster = Effect.gen(function*() {
  const auction = yield* Auction.client
  const cutOff = yield* Latch.make()
  yield* auction.position.pipe(
    Effect.timeout("5 seconds"),
    Effect.matchEffect({ onFailure: () => cutOff.open, onSuccess: () => cutOff.close }),
    Effect.repeat(Schedule.spaced("1 second")),
    Effect.forkScoped
  )
  return cutOff
})

export const ApiLive = HttpRouter.use(Effect.fnUntraced(function*(router) {
  const serve = yield* RpcServer.toHttpEffectWebsocket(Api, { disableFatalDefects: true })
  // The pages of a server that is cut off would miss all new bids, so it sends them away.
  const cutOff = yield* watchCluster
  const unavailable = HttpServerResponse.empty({ status: 503 })
  // A stream is checked only at its start, so it would outlive its session without this limit.
  const ended = Effect.as(Effect.timeoutOption(cutOff.await, "15 minutes"), unavailable)
  const socket = Effect.suspend(() => cutOff.isOpen() ? Effect.succeed(unavailable) : Effect.raceFirst(serve, ended))
  yield* router.add("GET", "/socket", yield* fromOwnPage(socket))
})).pipe(Layer.provide([HandlersLive, AuthLive, RpcSerialization.layerJson]))
