/** Takes real errors, so that these tests fail if Node, `ws` or Effect changes their fields. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as HttpClientRequest from "effect/http/HttpClientRequest"
import type * as Scope from "effect/Scope"
import * as Socket from "effect/socket/Socket"
import { once } from "node:events"
import { type AddressInfo, createServer, type Socket as NetSocket } from "node:net"
import * as ConnectionErrors from "../../../src/layers/http/ConnectionErrors.ts"
import * as NodeHttpClient from "../../../src/layers/http/platform/NodeHttpClient.ts"
import * as WebSocketRoute from "../../../src/layers/http/WebSocketRoute.ts"

/** Starts a server that calls `answer` when a client's first bytes arrive. */
const listening = Effect.fnUntraced(function*(answer: (socket: NetSocket) => void) {
  const server = createServer((socket) => socket.on("error", () => {}).once("data", () => answer(socket)))
  yield* Effect.addFinalizer(() => Effect.sync(() => server.close()))
  yield* Effect.promise(() => once(server.listen(0, "127.0.0.1"), "listening"))
  return `127.0.0.1:${(server.address() as AddressInfo).port}`
})

const webSocketError = (url: string, openTimeout = 30_000) =>
  Socket.makeWebSocket(url, { openTimeout }).pipe(
    Effect.flatMap(({ reader }) => reader),
    Effect.provideService(Socket.WebSocketConstructor, WebSocketRoute.constructor()),
    Effect.flip
  )

const upgradeError = (url: string) =>
  NodeHttpClient.make({}).pipe(
    Effect.flatMap((client) => client.execute(HttpClientRequest.upgrade(HttpClientRequest.get(url), "test"))),
    Effect.flatMap(({ upgrade }) => upgrade),
    Effect.flip
  )

describe.each([["ws", webSocketError], ["http", upgradeError]] as const)("a failed upgrade over %s", (scheme, open) => {
  const errorAt: (url: string) => Effect.Effect<unknown, unknown, Scope.Scope> = open

  it.live("has the status of the answer", () =>
    Effect.gen(function*() {
      const host = yield* listening((socket) => socket.end("HTTP/1.1 403 Forbidden\r\ncontent-length: 0\r\n\r\n"))
      assert.strictEqual(ConnectionErrors.statusOf(yield* errorAt(`${scheme}://${host}`)), 403)
    }))

  it.live("tells a closed port from a broken handshake, and from a missing answer", () =>
    Effect.gen(function*() {
      const hangsUp = yield* listening((socket) => socket.end())
      const closed = yield* Effect.scoped(listening(() => {}))
      const errors = yield* Effect.forEach(
        [`${scheme}://${closed}`, `${scheme}s://${hangsUp}`, `${scheme}://${hangsUp}`],
        (url) => errorAt(url)
      )
      assert.deepStrictEqual(errors.map(ConnectionErrors.obstacleOf), ["NotListening", "Handshake", undefined])
    }))
})

it.live("a WebSocket that gets no answer has timed out", () =>
  Effect.gen(function*() {
    const error = yield* webSocketError(`ws://${yield* listening(() => {})}`, 1)
    assert.strictEqual(ConnectionErrors.obstacleOf(error), "Timeout")
  }))

it("words such as \"timeout\" in an error's message don't affect its diagnosis", () => {
  const error = new Error("connect EHOSTUNREACH timeout-TLS.example:403, after ECONNREFUSED")
  assert.deepStrictEqual([ConnectionErrors.obstacleOf(error), ConnectionErrors.statusOf(error)], [undefined, undefined])
})
