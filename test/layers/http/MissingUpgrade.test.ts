/**
 * Tests connections through a proxy that removes the header `Upgrade`, as nginx does by default.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import { createServer, request } from "node:http"
import type { AddressInfo } from "node:net"
import * as ClientHttp from "../../../src/layers/client-protocol/ClientHttp.ts"
import * as RaftClientHttp from "../../../src/layers/client-protocol/RaftClientHttp.ts"
import * as PeerConnection from "../../../src/layers/peer/connections/PeerConnection.ts"
import * as PeerRpc from "../../../src/layers/peer/connections/PeerRpc.ts"
import * as RpcConnection from "../../../src/layers/peer/connections/RpcConnection.ts"
import * as SocketConnection from "../../../src/layers/peer/connections/SocketConnection.ts"
import { RaftClient } from "../../../src/services/RaftClient.ts"
import * as FakeNode from "../fakeNode.ts"

/** Starts a proxy in front of `target`, and returns its URL. */
const plainProxy = (target: string) =>
  Effect.acquireRelease(
    Effect.callback<{ readonly url: string; readonly close: () => void }>((resume) => {
      const server = createServer((asked, response) => {
        const { upgrade: _, ...headers } = asked.headers
        const passed = request(`${target}${asked.url}`, { headers: { ...headers, connection: "close" } }, (answer) => {
          response.writeHead(answer.statusCode ?? 500, answer.headers)
          answer.pipe(response)
        })
        passed.on("error", () => response.destroy())
        passed.end()
      })
      server.listen(0, "127.0.0.1", () => {
        const { port } = server.address() as AddressInfo
        resume(
          Effect.succeed({ url: `http://127.0.0.1:${port}`, close: () => void server.close().closeAllConnections() })
        )
      })
    }),
    ({ close }) => Effect.sync(close)
  )

const expected = /proxy .* removes the header Upgrade/

describe("a proxy that removes the header Upgrade", () => {
  it.live("is named in the errors of clients", () =>
    Effect.gen(function*() {
      const server = yield* FakeNode.serve(FakeNode.make(), ClientHttp.layer({ urlOf: () => undefined }))
      const { url } = yield* plainProxy(server)
      const context = yield* Layer.build(RaftClientHttp.layer({ endpoints: [url] }))
      const [status] = yield* Context.get(context, RaftClient).status
      assert(status?._tag === "Down")
      assert.match(status.reason, expected)
    }))

  it.live("is named in the log of a server whose peers are behind it", () =>
    Effect.gen(function*() {
      const server = createServer((_, response) => void response.writeHead(426).end())
      const target = yield* Effect.acquireRelease(
        Effect.callback<string>((resume) =>
          void server.listen(
            0,
            "127.0.0.1",
            () => resume(Effect.succeed(`http://127.0.0.1:${(server.address() as AddressInfo).port}`))
          )
        ),
        () => Effect.sync(() => void server.close().closeAllConnections())
      )
      const { url } = yield* plainProxy(target)
      const hello = { protocolVersion: PeerRpc.protocolVersion, clusterId: "c", from: "n1", to: "n2" }
      const limits = { pingIntervalMs: 100, pingTimeoutMs: 100, answerIntervalMs: 100, connectTimeoutMs: 10_000 }
      const connects: ReadonlyArray<PeerConnection.Connect> = [SocketConnection.connect, RpcConnection.connect]
      for (const connect of connects) {
        const cause = yield* connect({ url, hello, ...limits }).pipe(Effect.sandbox, Effect.flip, Effect.scoped)
        assert.match(PeerConnection.describe(cause), expected)
      }
    }))
})
