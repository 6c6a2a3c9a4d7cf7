/** Runs the webhook against a receiver that misbehaves. */
import { assert, it } from "@effect/vitest"
import { ConfigProvider, Effect, Layer } from "effect"
import { TestClock } from "effect/testing"
import { once } from "node:events"
import { createServer, type ServerResponse } from "node:http"
import type { AddressInfo } from "node:net"
import { text } from "node:stream/consumers"
import { setImmediate } from "node:timers/promises"
import { Machine } from "titan-raft"
import { TestCluster } from "titan-raft/testing"
import { Auction } from "./auction.ts"
import { AuctionLive } from "./handlers.ts"
import { SalesLive } from "./sales.ts"

const faults: ReadonlyArray<(response: ServerResponse) => unknown> = [
  (response) => response.writeHead(500).end(),
  // The simulated clock warns once that it has stopped waiting for this request.
  () => "never answers",
  (response) => response.destroy(),
  (response) => response.writeHead(302, { location: "/moved" }).end()
]

const sale = (lot: number) => JSON.stringify({ _tag: "Sold", lot, seller: "eve", winner: "ada", cents: 5 })

it.effect("a sale is repeated with the same key until its receiver accepts it", () =>
  Effect.gen(function*() {
    const requests: Array<{ readonly key: unknown; readonly body: string }> = []
    const receiver = createServer((request, response) =>
      void text(request).then((body) => {
        const fault = faults[requests.length]
        requests.push({ key: request.headers["idempotency-key"], body })
        return fault === undefined ? response.writeHead(204).end() : fault(response)
      }, () => response.destroy())
    )
    yield* Effect.addFinalizer(() => Effect.sync(() => receiver.close().closeAllConnections()))
    yield* Effect.promise(() => once(receiver.listen(0, "127.0.0.1"), "listening"))
    const env = { WEBHOOK_URL: `http://127.0.0.1:${(receiver.address() as AddressInfo).port}` }
    yield* Layer.build(Layer.provide(SalesLive, ConfigProvider.layer(ConfigProvider.fromEnv({ env }))))

    const auction = yield* Auction.client
    for (const key of ["first", "second"]) {
      const lot = yield* auction.Open({ user: "eve", key, title: "A lamp", cents: 1, minutes: 60 })
      yield* auction.Bid({ user: "ada", key, lot, cents: 5 })
      yield* auction.Close({ lot })
    }
    while (requests.at(-1)?.body !== sale(2)) {
      yield* TestClock.adjust("100 millis")
      yield* Effect.promise(() => setImmediate())
    }

    const attempts = requests.filter(({ body }) => body !== sale(2))
    assert.isAbove(attempts.length, faults.length)
    for (const attempt of attempts) assert.deepStrictEqual(attempt, { key: requests[0]?.key, body: sale(1) })
    assert.notStrictEqual(requests.at(-1)?.key, requests[0]?.key)
  }).pipe(Effect.provide(Machine.serve([AuctionLive], (machines) => TestCluster.layer({ machines })))))
