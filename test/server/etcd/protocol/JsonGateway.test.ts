/** The JSON gateway, as a client of HTTP/1.1 sees it. The methods behind it are the test's own. */
import { assert, describe, it } from "@effect/vitest"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import * as Http from "node:http"
import type { AddressInfo } from "node:net"
import * as Tokens from "../../../../src/layers/http/Tokens.ts"
import * as Errors from "../../../../src/server/etcd/Errors.ts"
import * as Messages from "../../../../src/server/etcd/Messages.ts"
import { type Method, streaming, unary } from "../../../../src/server/etcd/Method.ts"
import * as Callers from "../../../../src/server/etcd/protocol/Callers.ts"
import * as JsonGateway from "../../../../src/server/etcd/protocol/JsonGateway.ts"
import * as RaftClient from "../../../../src/services/RaftClient.ts"
import { RaftNode } from "../../../../src/services/RaftNode.ts"
import { connect, until } from "../../../layers/connectionEnds.ts"
import * as FakeNode from "../../../layers/fakeNode.ts"
import { bytes, json, send } from "../../../layers/httpRequests.ts"
import * as FakeHere from "../fakeHere.ts"
import * as Defects from "../plantedDefects.ts"

const start = (given: { readonly methods: ReadonlyArray<Method>; readonly tokens?: Tokens.Tokens }) =>
  Effect.gen(function*() {
    const fake = FakeNode.make()
    const node = Layer.succeed(RaftNode, fake.service)
    const here = FakeHere.make(fake, given.tokens)
    const admit = yield* Callers.make(here, () => Layer.provide(RaftClient.layerNode(), node))
    const options = {
      methods: given.methods,
      admit,
      here,
      isOwnHost: (host: string) => !host.startsWith("page.example"),
      metrics: Effect.succeed("a 1\n"),
      onOtherProtocol: () => undefined
    }
    const server = yield* Effect.acquireRelease(
      Effect.map(Effect.context<never>(), (context) => JsonGateway.make(options, context).http1),
      (server) => Effect.sync(() => server.close().closeAllConnections())
    )
    yield* Effect.callback<void>((resume) => void server.listen(0, "127.0.0.1", () => resume(Effect.void)))
    const { port } = server.address() as AddressInfo
    return { fake, server, url: `http://127.0.0.1:${port}` }
  })

const path = "/v3/kv/range"
const described = {
  path: "/etcdserverpb.KV/Range",
  routes: [path],
  request: Messages.RangeRequest,
  response: Messages.HashResponse,
  needs: undefined
}

/** Fails for a request without fields. */
const read = unary(described, ({ limit }) => limit === 0n ? Effect.fail(Errors.leaseNotFound()) : Effect.succeed({}))

const post = (url: string, body: string | Uint8Array, headers: Record<string, string> = {}, agent?: Http.Agent) =>
  send(url, "POST", typeof body === "string" ? bytes(body) : body, headers, agent)

/** Returns the text of a request whose body has the given parts. */
const chunked = (...parts: ReadonlyArray<string>) => parts.map((part) => `${part.length.toString(16)}\r\n${part}\r\n`)
const head = `POST ${path} HTTP/1.1\r\nhost: localhost\r\ntransfer-encoding: chunked\r\n\r\n`

describe("the JSON gateway", () => {
  it.live("answers with the names of etcd, bytes in base64 and numbers as text", () =>
    Effect.gen(function*() {
      const methods = [
        unary({ ...described, response: Messages.RangeResponse }, ({ key, limit, sortOrder }, call) =>
          Effect.succeed({
            header: call.header(5),
            kvs: [{ key, createRevision: limit, version: BigInt(sortOrder), value: Uint8Array.of(0xff, 0xfe, 0xfd) }],
            count: 1n
          }))
      ]
      const { url } = yield* start({ methods })
      const expected = {
        header: { cluster_id: "1", member_id: "2", revision: "5", raft_term: "3" },
        kvs: [{ key: "Zm9v", create_revision: "7", version: "2", value: "//79" }],
        count: "1"
      }
      for (const prefixed of [path, "/v3beta/kv/range"]) {
        for (const name of ["sort_order", "sortOrder"]) {
          const got = yield* post(url + prefixed, `{"key":"Zm9v","limit":"7","${name}":"DESCEND","later_field":[]}`)
          assert.deepStrictEqual(
            [got.status, got.headers["content-type"], json(got)],
            [200, "application/json", expected]
          )
        }
      }
    }))

  it.live("reads numbers exactly that are too large for JavaScript", () =>
    Effect.gen(function*() {
      const seen: Array<bigint> = []
      const methods = [unary(described, ({ limit }) =>
        Effect.sync(() => {
          seen.push(limit)
          return {}
        }))]
      const { url } = yield* start({ methods })
      for (const limit of ["7587869463482734001", "\"7587869463482734001\"", "-9007199254740993", "12"]) {
        yield* post(url + path, `{"limit":${limit}}`)
      }
      assert.deepStrictEqual(seen, [7587869463482734001n, 7587869463482734001n, -9007199254740993n, 12n])
    }))

  it.live("returns errors with the HTTP status of etcd", () =>
    Effect.gen(function*() {
      const errors = [Errors.emptyKey(), Errors.leaseNotFound(), Errors.leaseExists(), Errors.noLeader()]
      const methods = [unary(described, ({ limit }) => Effect.fail(errors[Number(limit)] ?? Errors.noSpace()))]
      const { url } = yield* start({ methods })
      for (const [i, status] of [400, 404, 412, 503, 429].entries()) {
        const { code, message } = errors[i] ?? Errors.noSpace()
        const reply = yield* post(url + path, `{"limit":${i}}`)
        assert.deepStrictEqual([reply.status, json(reply)], [status, { error: message, message, code }])
      }
    }))

  it.live("says what is wrong with a request", () =>
    Effect.gen(function*() {
      const { url } = yield* start({ methods: [read] })
      const cases: ReadonlyArray<readonly [string, string, string | Uint8Array, number, string]> = [
        ["POST", path, "", 404, "not found"],
        ["POST", path, "null", 404, "not found"],
        ["POST", path, "hello", 400, "must be JSON"],
        ["POST", path, "{\"key\":\"Zm9v\"} more", 400, "must be JSON"],
        ["POST", path, "[]", 400, "cannot decode"],
        ["POST", path, "{\"sort_order\":\"UPWARDS\"}", 400, "UPWARDS"],
        ["POST", path, "\uFEFF{\"key\":\"Zm9v\"}", 400, "byte order mark"],
        ["POST", path, Buffer.from("{\"key\":\"Zm9v\"}", "utf16le"), 400, "must be JSON"],
        ["POST", path, Uint8Array.of(0xff, 0xfe), 400, "UTF-8"],
        ["PUT", path, "{\"key\":\"Zm9v\"}", 405, "takes only POST"],
        ["GET", path, "", 405, "takes only POST"],
        ["POST", "/version", "", 405, "takes only GET"],
        ["POST", "/v3/kv/rang", "{}", 404, "there is no /v3/kv/rang"],
        ["GET", "/v2/keys/a", "", 404, "ETCDCTL_API=3"],
        ["GET", "/v1/kv/a", "", 404, "use the server's own URL"]
      ]
      for (const [method, of, body, status, text] of cases) {
        const reply = yield* send(url + of, method, typeof body === "string" ? bytes(body) : body)
        assert.strictEqual(reply.status, status, reply.body.toString())
        assert.include((json(reply) as { readonly message: string }).message, text)
      }
    }))

  it.live("refuses requests of web pages, and changes nothing", () =>
    Effect.gen(function*() {
      let calls = 0
      const { url } = yield* start({
        methods: [unary(described, () =>
          Effect.sync(() => {
            calls++
            return {}
          }))]
      })
      const statusOf = (headers: Record<string, string>) =>
        Effect.map(post(url + path, "{}", { "content-type": "text/plain", ...headers }), ({ status }) => status)
      assert.strictEqual(yield* statusOf({ origin: "http://page.example" }), 403)
      assert.strictEqual(yield* statusOf({ origin: "null" }), 403)
      assert.strictEqual(yield* statusOf({ host: "page.example:2379" }), 421)
      assert.strictEqual(calls, 0)
      assert.strictEqual(yield* statusOf({}), 200)
    }))

  it.live("takes the token with and without a scheme", () =>
    Effect.gen(function*() {
      const { line, token } = Tokens.create("reader", "read")
      const entries = Tokens.parse(line)
      assert(Array.isArray(entries))
      const writing = unary({ ...described, routes: ["/v3/kv/put"], needs: "write" }, () => Effect.succeed({}))
      const reading = unary({ ...described, needs: "read" }, () => Effect.succeed({}))
      const { url } = yield* start({ methods: [reading, writing], tokens: new Tokens.Tokens(entries) })
      const statusOf = (of: string, headers: Record<string, string>) =>
        Effect.map(post(url + of, "{}", headers), ({ status }) => status)
      assert.strictEqual(yield* statusOf(path, { authorization: token }), 200)
      assert.strictEqual(yield* statusOf(path, { authorization: `Bearer ${token}` }), 200)
      assert.strictEqual(yield* statusOf(path, { "grpc-metadata-token": token }), 200)
      assert.strictEqual(yield* statusOf(path, { authorization: `${token}x` }), 401)
      assert.strictEqual(yield* statusOf("/v3/kv/put", { authorization: token }), 403)
      assert.strictEqual(yield* statusOf(path, {}), 400)
      assert.strictEqual((yield* send(`${url}/metrics`)).status, 400)
      const metrics = yield* send(`${url}/metrics`, "GET", undefined, { authorization: token })
      assert.strictEqual(metrics.body.toString(), "a 1\n")
    }))

  it.live("tells its version and health", () =>
    Effect.gen(function*() {
      const { fake, url } = yield* start({ methods: [read] })
      assert.deepStrictEqual(json(yield* send(`${url}/version`)), { etcdserver: "3.4.34", etcdcluster: "3.4.0" })
      const healthy = yield* send(`${url}/health`)
      assert.deepStrictEqual([healthy.status, json(healthy)], [200, { health: "true" }])
      fake.status = { ...fake.status, isStopped: true }
      const { body, status } = yield* send(`${url}/health`)
      assert.strictEqual(status, 503)
      assert.include(body.toString(), "{\"health\":\"false\",\"reason\":\"n1 has stopped")
    }))

  it.live("refuses a request that is longer than in gRPC", () =>
    Effect.gen(function*() {
      const { url } = yield* start({ methods: [read] })
      const reply = yield* post(url + path, new Uint8Array(45 << 20).fill(0x20))
      assert.strictEqual(reply.status, 429)
      assert.include(reply.body.toString(), "the request is longer than 44739244 bytes")
    }))

  it.live("keeps a connection open after an answer to an unread request", () =>
    Effect.gen(function*() {
      const { url } = yield* start({ methods: [read] })
      const agent = new Http.Agent({ keepAlive: true, maxSockets: 1 })
      yield* Effect.addFinalizer(() => Effect.sync(() => agent.destroy()))
      const large = new Uint8Array(50 << 20).fill(0x20)
      const first = yield* post(`${url}/v3/nothing`, large, {}, agent)
      const second = yield* post(url + path, large, {}, agent)
      const third = yield* post(url + path, "{\"limit\":1}", {}, agent)
      assert.deepStrictEqual([first.status, second.status, third.status], [404, 429, 200])
      assert.deepStrictEqual([second.clientPort, third.clientPort], [first.clientPort, first.clientPort])
    }), { tags: "slow" })

  it.live("ignores an upgrade to h2c", () =>
    Effect.gen(function*() {
      const { url } = yield* start({ methods: [read] })
      const upgrade = { connection: "Upgrade", upgrade: "h2c" }
      assert.strictEqual((yield* post(url + path, "{\"limit\":1}", upgrade)).status, 200)
      assert.strictEqual((yield* post(url + path, "{\"limit\":1}", { ...upgrade, origin: "null" })).status, 403)
    }))

  it.live("ends a call at the time limit of the client", () =>
    Effect.gen(function*() {
      const { url } = yield* start({ methods: [unary(described, () => Effect.never)] })
      const reply = yield* post(url + path, "{}", { "grpc-timeout": "1m" })
      assert.deepStrictEqual([reply.status, (json(reply) as { readonly code: number }).code], [504, 4])
      assert.strictEqual((yield* post(url + path, "{}", { "grpc-timeout": "soon" })).status, 400)
    }))

  it.live("interrupts the call of a client that disconnects", () =>
    Effect.gen(function*() {
      for (const kind of ["unary", "serverStream"] as const) {
        const begun = yield* Deferred.make<void>()
        const interrupted = yield* Deferred.make<void>()
        const waiting = Effect.andThen(Deferred.succeed(begun, undefined), Effect.never).pipe(
          Effect.onInterrupt(() => Deferred.succeed(interrupted, undefined))
        )
        const method = kind === "unary"
          ? unary(described, () => waiting)
          : streaming({ ...described, kind }, () => Stream.fromEffect(waiting))
        const { url } = yield* start({ methods: [method] })
        const { say, stream } = yield* connect(url)
        say(head + chunked("{}", "").join(""))
        yield* Deferred.await(begun)
        stream.destroy()
        yield* Deferred.await(interrupted)
      }
    }))
})

describe("streams of the JSON gateway", () => {
  it.live("answer each request while the client sends further ones", () =>
    Effect.gen(function*() {
      const echo = streaming(
        { ...described, kind: "bidi" },
        (requests) => Stream.map(requests, ({ key, limit }) => ({ hash: Number(limit) + key.length }))
      )
      const { url } = yield* start({ methods: [echo] })
      const { heard, say } = yield* connect(url)
      say(head + chunked("{\"limit\":1}").join(""))
      yield* until("the first response", () => heard().includes("{\"result\":{\"hash\":1}}\n"))
      say(chunked(" {\"limit\":\"2\",\"x\":\"}\\\"{\"}{\"li", "mit\":3}\n{\"limit\":4,\"x\":{}}").join(""))
      yield* until("the fourth response", () => heard().includes("{\"result\":{\"hash\":4}}\n"))
      say(chunked("").join(""))
      yield* until("the end", () => heard().endsWith("0\r\n\r\n"))
      assert.deepStrictEqual(heard().match(/hash":\d/g), ["hash\":1", "hash\":2", "hash\":3", "hash\":4"])
    }))

  it.live("begin with an HTTP status for an error, and end with a line for a later one", () =>
    Effect.gen(function*() {
      const failing = streaming(
        { ...described, kind: "serverStream" },
        (requests) =>
          Stream.flatMap(
            requests,
            ({ limit }) =>
              Stream.concat(limit === 0n ? Stream.empty : Stream.succeed({ hash: 5 }), Stream.fail(Errors.compacted()))
          )
      )
      const { url } = yield* start({ methods: [failing] })
      const error = {
        error: { grpc_code: 11, http_code: 400, message: Errors.compacted().message, http_status: "Bad Request" }
      }
      const first = yield* post(url + path, "{}")
      assert.deepStrictEqual([first.status, json(first)], [400, error])
      const later = yield* post(url + path, "{\"limit\":1}")
      const lines = later.body.toString().trim().split("\n").map((line) => JSON.parse(line) as unknown)
      assert.deepStrictEqual([later.status, lines], [200, [{ result: { hash: 5 } }, error]])
    }))

  it.live("wait for a client that reads slowly", () =>
    Effect.gen(function*() {
      const lineBytes = 1 << 20
      const lines = 60
      let made = 0
      const token = "x".repeat(lineBytes)
      const source = streaming(
        { ...described, response: Messages.AuthenticateResponse, kind: "serverStream" },
        () =>
          Stream.mapEffect(Stream.range(1, lines), () =>
            Effect.sync(() => {
              made++
              return { token }
            }))
      )
      const { url } = yield* start({ methods: [source] })
      let read = 0
      let mostAhead = 0
      yield* Effect.callback<void>((resume) => {
        const request = Http.request(url + path, { method: "POST" }, (response) => {
          response.on("data", (chunk: Buffer) => {
            read += chunk.length
            mostAhead = Math.max(mostAhead, made - read / lineBytes)
            response.pause()
            setImmediate(() => response.resume())
          })
          response.on("end", () => resume(Effect.void))
        })
        request.end("{}")
      })
      assert.strictEqual(made, lines)
      assert.isBelow(mostAhead, lines / 2)
    }), { tags: "slow" })
})

for (const route of ["/v3/once", "/v3/stream"]) {
  it.live(`a JSON request that dies fails, and the log has the reason: ${route}`, () =>
    Defects.watched((reported) =>
      Effect.gen(function*() {
        const { url } = yield* start(Defects)
        yield* Effect.exit(post(`${url}${route}`, "{}"))
        assert.strictEqual(yield* reported, Defects.problem)
      })
    ))
}
