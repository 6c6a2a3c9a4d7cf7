/**
 * The JSON gateway over HTTP/2 and WebSockets. `JsonGateway.test.ts` has the rules that all share.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import { writeFileSync } from "node:fs"
import * as Http2 from "node:http2"
import { join } from "node:path"
import * as Tokens from "../../../../src/layers/http/Tokens.ts"
import { directory } from "../../../cli/titan.ts"
import { bytes, send } from "../../../layers/httpRequests.ts"
import { start } from "../etcdServer.ts"
import { callsOf, text } from "../jsonCalls.ts"
import * as Sockets from "../webSockets.ts"

const key = text("a")
const watchA = JSON.stringify({ create_request: { key } })

const connect = Effect.fnUntraced(function*(url: string) {
  const session = yield* Effect.acquireRelease(
    Effect.sync(() => Http2.connect(url)),
    (session) => Effect.sync(() => session.destroy())
  )
  const call = (method: string, path: string, body = "", headers: Http2.OutgoingHttpHeaders = {}) =>
    Effect.callback<{ readonly status: number; readonly body: string }>((resume) => {
      const stream = session.request({ ":method": method, ":path": path, ...headers }).setEncoding("utf8")
      const reply = { status: 0, body: "" }
      stream.on("response", (head) => reply.status = head[":status"] ?? 0).on("data", (part) => reply.body += part)
      stream.on("end", () => resume(Effect.succeed(reply))).on("error", (error) => resume(Effect.die(error)))
      if (method === "POST") stream.end(body)
    })
  return { call, session }
})

describe("JSON over HTTP/2", () => {
  it.live("has the answers and the refusals of HTTP/1.1", () =>
    Effect.gen(function*() {
      const { call } = yield* connect((yield* start()).url)
      // Longer than the window of a stream.
      const value = text("v".repeat(1_000_000))
      assert.strictEqual((yield* call("POST", "/v3/kv/put", JSON.stringify({ key, value }))).status, 200)
      assert.include((yield* call("POST", "/v3/kv/range?x", JSON.stringify({ key }))).body, `"value":"${value}"`)
      assert.include((yield* call("GET", "/version")).body, "etcdserver")
      const statuses = yield* Effect.all([
        call("POST", "/v3/kv/range", "{}"),
        call("POST", "/v3/kv/rang", "{}"),
        call("HEAD", "/health"),
        call("POST", "/v3/kv/put", JSON.stringify({ key }), { origin: "http://page.example" }),
        call("POST", "/v3/kv/put", JSON.stringify({ key }), { ":authority": "page.example" })
      ])
      assert.deepStrictEqual(statuses.map(({ status }) => status), [400, 404, 405, 403, 421])
    }))

  it.live("lets a client finish a request that is already refused", () =>
    Effect.gen(function*() {
      const { session } = yield* connect((yield* start()).url)
      const stream = session.request({ ":method": "POST", ":path": "/v3/kv/rang" }).resume()
      const closed = new Promise((resolve) => stream.on("close", resolve))
      const bodyBytes = 3 << 20
      stream.end(new Uint8Array(bodyBytes))
      yield* Effect.promise(() => closed)
      assert.isAbove(session.socket.bytesWritten, bodyBytes)
    }))

  it.live("carries a stream in both directions", () =>
    Effect.gen(function*() {
      const server = yield* start()
      const { session } = yield* connect(server.url)
      const lines = yield* Queue.unbounded<string>()
      const stream = session.request({ ":method": "POST", ":path": "/v3/watch" }).setEncoding("utf8")
      stream.on("data", (line: string) => Queue.offerUnsafe(lines, line)).write(watchA)
      assert.include(yield* Queue.take(lines), "\"created\":true")
      yield* callsOf(server).call("kv/put", { key })
      assert.include(yield* Queue.take(lines), `"key":"${key}"`)
      stream.write("{\"cancel_request\":{}}")
      assert.include(yield* Queue.take(lines), "\"canceled\":true")
    }))
})

describe("JSON over a WebSocket", () => {
  it.live("has one message for each request and response, for every kind of method", () =>
    Effect.gen(function*() {
      const server = yield* start()
      const open = Effect.fnUntraced(function*(path: string, request: string) {
        const socket = yield* Sockets.open(`${server.url}/v3/${path}`)
        socket.send(request)
        return socket
      })
      const watch = yield* open("watch", watchA)
      assert.match(yield* watch.take, /^\{"result":.*"created":true\}\}$/)
      const grant = yield* open("lease/grant", "{\"ID\":7,\"TTL\":600}")
      assert.match(yield* grant.take, /^\{"header":.*"TTL":"600"\}$/)
      assert.strictEqual(yield* grant.take, "closed 1000")
      const renewals = yield* open("lease/keepalive", "{\"ID\":7}")
      renewals.send("{\"ID\":8}")
      assert.match(`${yield* renewals.take} ${yield* renewals.take}`, /"ID":"7","TTL":"600".*"ID":"8"\}/)
      yield* callsOf(server).call("election/campaign", { name: key, lease: 7, value: text("me") })
      assert.include(yield* (yield* open("election/observe", JSON.stringify({ name: key }))).take, text("me"))
      yield* callsOf(server).call("kv/put", { key })
      assert.include(yield* watch.take, "\"events\"")
      watch.send("nonsense")
      assert.include(yield* watch.take, "must be JSON objects")
      assert.strictEqual(yield* watch.take, "closed 1000")
    }))

  it.live("ends its call when the client leaves", () =>
    Effect.gen(function*() {
      const server = yield* start()
      const { call, waiting } = callsOf(server)
      for (const ID of [1, 2]) yield* call("lease/grant", { ID, TTL: 600 })
      yield* call("lock/lock", { name: key, lease: 1 })
      const socket = yield* Sockets.open(`${server.url}/v3/lock/lock`)
      socket.send(JSON.stringify({ name: key, lease: 2 }))
      yield* waiting("a/", 2)
      socket.close()
      assert.strictEqual((yield* waiting("a/", 1)).kvs[0]?.lease, "1")
    }))

  it.live("needs a token with the role of its method", () =>
    Effect.gen(function*() {
      const tokens = join(yield* directory, "tokens")
      const { line, token } = Tokens.create("reader", "read")
      writeFileSync(tokens, `${line}\n`, { mode: 0o600 })
      const { url } = yield* start({ tokens })
      const first = Effect.fnUntraced(function*(path: string, protocols: ReadonlyArray<string>) {
        const socket = yield* Sockets.open(`${url}/v3/${path}`, protocols)
        socket.send(watchA)
        return yield* socket.take
      })
      assert.include(yield* first("watch", ["Bearer", token]), "\"created\":true")
      assert.include(yield* first("watch", []), "user name is empty")
      assert.include(yield* first("watch", ["Bearer", "wrong"]), "invalid auth token")
      assert.include(yield* first("lease/keepalive", ["Bearer", token]), "permission denied")
    }))

  it.live("is refused for web pages, and other upgrades are ordinary requests", () =>
    Effect.gen(function*() {
      const { url } = yield* start()
      const upgrade = {
        "connection": "Upgrade",
        "upgrade": "websocket",
        "sec-websocket-version": "13",
        "sec-websocket-key": text("0123456789abcdef")
      }
      const replies = yield* Effect.all([
        send(`${url}/v3/watch`, "GET", undefined, { ...upgrade, origin: "http://page.example" }),
        send(`${url}/v3/watch`, "GET", undefined, { ...upgrade, host: "page.example" }),
        send(`${url}/v3/wach`, "GET", undefined, upgrade),
        send(`${url}/v3/kv/put`, "POST", bytes(JSON.stringify({ key })), { connection: "Upgrade", upgrade: "h2c" }),
        send(`${url}/v3/watch`, "GET", bytes("{}"), { ...upgrade, "content-length": "2" })
      ])
      assert.deepStrictEqual(replies.map(({ status }) => status), [403, 421, 404, 200, 405])
    }))
})
