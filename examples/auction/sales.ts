/**
 * Posts each sale to `WEBHOOK_URL` until the receiver answers with 2xx, or logs it if there is no
 * such URL. A sale can arrive again after a crash or a timeout, so the receiver must drop a request
 * whose header `Idempotency-Key` it knows.
 */
import { Effect, Layer, Option } from "effect"
import { FetchHttpClient, HttpBody, HttpClient } from "effect/http"
import { Machine } from "titan-raft"
import { Auction } from "./auction.ts"
import * as Config from "./config.ts"

export const SalesLive = Layer.unwrap(Effect.gen(function*() {
  const url = yield* Config.webhook
  const http = HttpClient.withScope(HttpClient.filterStatusOk(yield* HttpClient.HttpClient))
  return Machine.fromContract(Auction).layerConsumer("sales", { start: "oldest" }, (sold, { id }) =>
    Option.isNone(url)
      ? Effect.log(`${sold.winner} has won lot ${sold.lot} (event ${id})`)
      : http.post(url.value, { headers: { "idempotency-key": id }, body: HttpBody.jsonUnsafe(sold) }).pipe(
        Effect.scoped,
        Effect.timeout("5 seconds")
      ))
})).pipe(
  Layer.provide(FetchHttpClient.layer),
  // A redirect would turn the POST into a GET without the event, whose 200 would count.
  Layer.provide(Layer.succeed(FetchHttpClient.RequestInit, { redirect: "error" }))
)
