/**
 * Posts each transfer to `WEBHOOK_URL`, in order, until the receiver answers with 2xx. A transfer
 * can arrive again after a crash or a timeout, so the receiver must drop a request whose header
 * `Idempotency-Key` it knows. The transfer's own `id` would repeat after the restore of a backup.
 */
import { Config, Effect, Layer } from "effect"
import { FetchHttpClient, HttpBody, HttpClient } from "effect/http"
import { Machine } from "titan-raft"
import { Wallet } from "./wallet.ts"

export const WebhookLive = Layer.unwrap(Effect.gen(function*() {
  const url = yield* Config.URL("WEBHOOK_URL")
  const http = HttpClient.withScope(HttpClient.filterStatusOk(yield* HttpClient.HttpClient))
  return Machine.fromContract(Wallet).layerConsumer(
    "webhook",
    { start: "oldest" },
    (event, { id }) =>
      http.post(url, { headers: { "idempotency-key": id }, body: HttpBody.jsonUnsafe(event) }).pipe(
        Effect.scoped,
        Effect.timeout("5 seconds")
      )
  )
})).pipe(
  Layer.provide(FetchHttpClient.layer),
  // A redirect would turn the POST into a GET without the event, whose 200 would count.
  Layer.provide(Layer.succeed(FetchHttpClient.RequestInit, { redirect: "error" }))
)
