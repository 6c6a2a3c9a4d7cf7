/** Tests what a program's visitors can reach on a port that the program shares with Titan. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Layer from "effect/Layer"
import { readdirSync } from "node:fs"
import { createServer, request } from "node:http"
import { vi } from "vitest"
import { serve } from "../../../src/promise.ts"
import { developmentVariable } from "../../../src/server/ports/SharedPort.ts"
import * as Server from "../../../src/server/Server.ts"
import { listen, send } from "../../layers/httpRequests.ts"
import { quietly } from "../../layers/storageDirectory.ts"
import { freePorts } from "../../processes/LocalCluster.ts"
import { single, withTokens } from "../singleServer.ts"

const routes = HttpRouter.add("GET", "/hello", HttpServerResponse.text("hello"))

/** The options of the first of two servers. The second never runs. */
const firstOfTwo = Effect.gen(function*() {
  const one = yield* single
  return { ...one, peers: { ...one.peers, n2: `http://127.0.0.1:${yield* freePorts(1)}` } }
})

const refusalOf = <A, E extends Error>(layer: Layer.Layer<A, E>): Effect.Effect<string> =>
  Effect.match(Effect.scoped(Layer.build(layer)), { onFailure: ({ message }) => message, onSuccess: () => "started" })

/** Asks for a WebSocket at a path, and returns the status of the answer. */
const upgradeStatus = (url: string, path: string, more: object = {}): Effect.Effect<number | undefined> =>
  Effect.callback((resume) => {
    const key = btoa("0123456789abcdef")
    const headers = {
      connection: "Upgrade",
      upgrade: "websocket",
      "sec-websocket-version": "13",
      "sec-websocket-key": key,
      ...more
    }
    request(url, { path, headers, agent: false })
      .on("response", (response) => resume(Effect.succeed(response.resume().statusCode)))
      .on("upgrade", ({ statusCode }, socket) => {
        socket.destroy()
        resume(Effect.succeed(statusCode))
      })
      .on("error", (error) => resume(Effect.die(error)))
      .end()
  })

const assertClosed = Effect.fnUntraced(function*(url: string) {
  assert.strictEqual(yield* upgradeStatus(url, "/raft"), 403)
  for (const path of ["/raft?a", "//raft", "/RAFT", "/raft/", "/raft;a", "/%72aft", "/v1/../raft", `${url}/raft`]) {
    assert.isAtLeast((yield* upgradeStatus(url, path)) ?? 0, 400, path)
  }
})

describe("a server's own port without TLS", () => {
  it.live("closes /raft to the callers of a reverse proxy, but not /rpc", () =>
    Effect.gen(function*() {
      const options = yield* single
      yield* Layer.build(Server.layer(options))
      const url = options.peers.n1
      for (const upgrade of ["websocket", "titan-raft"]) {
        assert.strictEqual(yield* upgradeStatus(url, "/raft", { upgrade }), 101)
        for (const header of ["Forwarded", "Via", "X-Forwarded-For", "X-Real-IP"]) {
          assert.strictEqual(yield* upgradeStatus(url, "/raft", { upgrade, [header]: "192.0.2.1" }), 403, header)
        }
      }
      assert.strictEqual(yield* upgradeStatus(url, "/rpc", { "X-Forwarded-For": "192.0.2.1" }), 101)
    }).pipe(quietly))
})

describe("a server with a program's routes", () => {
  it.live("refuses to start without tokens, before it creates a file", () =>
    Effect.gen(function*() {
      const options = yield* single
      assert.match(yield* refusalOf(Server.layer({ ...options, routes })), /^routes: .* needs tokens/)
      assert.isEmpty(readdirSync(options.directory))
    }))

  it.live("closes /raft in every spelling if it has no TLS, even with allowPlaintext", () =>
    Effect.gen(function*() {
      const options = { ...yield* single, ...yield* withTokens, allowPlaintext: true }
      yield* Layer.build(Server.layer({ ...options, routes }))
      yield* assertClosed(options.peers.n1)
      assert.strictEqual((yield* send(`${options.peers.n1}/hello`)).status, 200)
    }))

  it.live("refuses to start without TLS if it lists other servers, or joins them", () =>
    Effect.gen(function*() {
      const { peers, ...options } = { ...yield* firstOfTwo, ...yield* withTokens, routes }
      for (const others of [{ peers }, { peers: { n1: peers.n1 }, join: [peers.n2] }]) {
        assert.match(yield* refusalOf(Server.layer({ ...options, ...others })), /^routes: .* needs TLS/)
      }
      assert.isEmpty(readdirSync(options.directory))
    }))

  it.live("refuses to start without TLS if only its Raft configuration shows that other voters need /raft", () =>
    Effect.gen(function*() {
      const options = { ...yield* firstOfTwo, ...yield* withTokens, routes }
      const layer = Server.layer({ ...options, transport: (_, standard) => standard })
      assert.match(yield* refusalOf(layer), /^routes: .* needs TLS/)
    }))

  it.live("needs neither tokens nor TLS under titan dev", () =>
    Effect.gen(function*() {
      yield* Effect.acquireRelease(
        Effect.sync(() => vi.stubEnv(developmentVariable, "true")),
        () => Effect.sync(() => vi.unstubAllEnvs())
      )
      const options = yield* firstOfTwo
      yield* Layer.build(Server.layer({ ...options, routes }))
      assert.strictEqual(yield* upgradeStatus(options.peers.n1, "/raft"), 101)
    }))
})

describe("a server that is attached to a program's HTTP server without TLS", () => {
  it.live("closes /raft there, and keeps it open on its own port", () =>
    Effect.gen(function*() {
      const options = { ...yield* single, ...yield* withTokens }
      const titan = yield* Effect.acquireRelease(
        Effect.promise(() => serve(options)),
        (titan) => Effect.promise(() => titan.close())
      )
      const app = createServer((_, response) => response.writeHead(404).end())
      titan.attach(app)
      yield* assertClosed(yield* listen(app))
      assert.strictEqual(yield* upgradeStatus(titan.url, "/raft"), 101)
    }))

  it.live("treats the option tokens: null as having no tokens", () =>
    Effect.gen(function*() {
      const options = { ...yield* single, tokens: null as never }
      const titan = yield* Effect.acquireRelease(
        Effect.promise(() => serve(options)),
        (titan) => Effect.promise(() => titan.close())
      )
      assert.throws(() => titan.attach(createServer()), /needs tokens/)
    }))

  it.live("refuses to start without tokens if other servers can reach it only on a shared port", () =>
    Effect.gen(function*() {
      const options = { ...yield* firstOfTwo, listen: false } as const
      const refusal = yield* Effect.promise(() => serve(options).then((titan) => titan.close(), String))
      assert.match(String(refusal), /listen: false: .* needs tokens/)
    }))

  it.live("refuses to start if it lists other servers, and has no port of its own", () =>
    Effect.gen(function*() {
      const options = { ...yield* firstOfTwo, ...yield* withTokens, listen: false } as const
      const refusal = yield* Effect.promise(() => serve(options).then((titan) => titan.close(), String))
      assert.match(String(refusal), /listen: false: .* needs TLS/)
    }))
})
