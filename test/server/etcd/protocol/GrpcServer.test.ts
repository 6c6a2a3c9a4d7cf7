/** Connections and calls of gRPC clients. */
import { assert, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Layer from "effect/Layer"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import * as Http2 from "node:http2"
import { type AddressInfo, createServer } from "node:net"
import { codes, EtcdError } from "../../../../src/server/etcd/Errors.ts"
import * as Messages from "../../../../src/server/etcd/Messages.ts"
import { type Method, streaming, unary } from "../../../../src/server/etcd/Method.ts"
import * as Callers from "../../../../src/server/etcd/protocol/Callers.ts"
import * as GrpcMessages from "../../../../src/server/etcd/protocol/GrpcMessages.ts"
import * as GrpcServer from "../../../../src/server/etcd/protocol/GrpcServer.ts"
import * as RaftClient from "../../../../src/services/RaftClient.ts"
import { RaftNode } from "../../../../src/services/RaftNode.ts"
import * as FakeNode from "../../../layers/fakeNode.ts"
import { start } from "../etcdServer.ts"
import * as FakeHere from "../fakeHere.ts"
import * as Defects from "../plantedDefects.ts"

/** More than Node allows by default. */
const calls = 2000

const headers = { ":method": "POST", ":path": "/etcdserverpb.KV/Range", "content-type": "application/grpc" }

const connectTo = (url: string) =>
  Effect.acquireRelease(
    Effect.sync(() => Http2.connect(url).on("error", () => undefined)),
    (session) => Effect.sync(() => session.destroy())
  )

/** Listens, and returns a connection. */
const serve = Effect.fnUntraced(function*({ connect }: GrpcServer.GrpcServer) {
  const server = yield* Effect.acquireRelease(
    Effect.sync(() => createServer((socket) => connect(socket.on("error", () => {})))),
    (server) => Effect.sync(() => void server.close())
  )
  yield* Effect.callback<void>((resume) => void server.listen(0, "127.0.0.1", () => resume(Effect.void)))
  const { port } = server.address() as AddressInfo
  return yield* connectTo(`http://127.0.0.1:${port}`)
})

it.live("a client may cancel thousands of calls, and keeps its connection", () =>
  Effect.gen(function*() {
    const { url } = yield* start()
    const session = yield* connectTo(url)
    const cancelled = Effect.callback<void>((resume) => {
      const stream = session.request(headers)
      stream.on("error", () => undefined).once("close", () => resume(Effect.void)).resume()
      // The server has to see the call before its end.
      setImmediate(() => stream.close(Http2.constants.NGHTTP2_CANCEL))
    })
    yield* Effect.forEach(Array.from({ length: calls }), () => cancelled, { concurrency: 100 })
    const answered = Effect.callback<Error | null>((resume) => {
      if (!session.ping((error) => resume(Effect.succeed(error)))) resume(Effect.succeed(new Error("closed")))
    })
    assert.isNull(yield* answered)
  }))

for (const path of ["/Test/Once", "/Test/Stream"]) {
  it.live(`a call that dies gets an error, and the log has the reason: ${path}`, () =>
    Defects.watched((reported) =>
      Effect.gen(function*() {
        const fake = FakeNode.make()
        const client = Layer.provide(RaftClient.layerNode(), Layer.succeed(RaftNode, fake.service))
        const admit = yield* Callers.make(FakeHere.make(fake), () => client)
        const session = yield* serve(GrpcServer.make(Defects.methods, admit, yield* Effect.context<never>()))
        const status = yield* Effect.callback<unknown>((resume) => {
          const stream = session.request({ ...headers, ":path": path })
          stream.on("response", (of) => of["grpc-status"] === undefined || resume(Effect.succeed(of["grpc-status"])))
          stream.on("trailers", (of) => resume(Effect.succeed(of["grpc-status"]))).resume()
          // One message without bytes.
          stream.end(Buffer.alloc(5))
        })
        assert.deepStrictEqual([status, yield* reported], [String(codes.internal), Defects.problem])
      })
    ))
}

const given = {
  routes: [],
  request: Messages.HealthCheckRequest,
  response: Messages.HealthCheckRequest,
  needs: undefined
}

/** Serves methods without limits for their callers. */
const serveAll = (...methods: ReadonlyArray<Method>) =>
  serve(GrpcServer.make(methods, (_needs, _header, use) => use(Object.create(null)), Context.empty()))

/** Sends parts of a request, and returns the headers and trailers of the response. */
const call = (session: Http2.ClientHttp2Session, given: Http2.OutgoingHttpHeaders, ...parts: ReadonlyArray<Buffer>) =>
  Effect.callback<Readonly<Record<string, unknown>>>((resume) => {
    let answer = {}
    const add = (more: object) => answer = { ...answer, ...more }
    const stream = session.request({ ":method": "POST", "content-type": "application/grpc", ...given })
    stream.on("response", add).on("trailers", add).on("error", () => {}).resume()
    stream.on("close", () => resume(Effect.succeed(answer)))
    for (const part of parts) stream.write(part)
    stream.end()
  })

const path = "/test/Once"
const message = GrpcMessages.encode(Buffer.alloc(0))

it.live("a call that is refused does not run", () =>
  Effect.gen(function*() {
    let runs = 0
    const session = yield* serveAll(unary({ ...given, path }, () => Effect.sync(() => ({ service: String(runs++) }))))
    const invalid = Buffer.from([1, 0, 0, 0, 0])
    for (const parts of [[message, invalid], [message, message], [message, Buffer.alloc(3)], [], [invalid]]) {
      const answer = yield* call(session, { ":path": path }, ...parts)
      assert.strictEqual(answer["grpc-status"], String(codes.internal))
    }
    assert.strictEqual(runs, 0)
    const other = yield* call(session, { ":path": path, "content-type": "application/grpc-web" }, message)
    assert.deepInclude(other, { ":status": 415 })
    const known = yield* call(session, { ":path": path, "content-type": "application/grpc+proto" }, message)
    assert.deepInclude(known, { "grpc-status": "0" })
  }))

it.live("the text of an error fits into the headers that clients accept", () =>
  Effect.gen(function*() {
    const details = "\u20ac".repeat(20_000)
    const session = yield* serveAll(
      unary({ ...given, path }, () => Effect.fail(new EtcdError({ code: codes.notFound, message: details })))
    )
    const answer = yield* call(session, { ":path": path }, message)
    assert.strictEqual(answer["grpc-status"], String(codes.notFound))
    const text = String(answer["grpc-message"])
    assert.isBelow(text.length, 8000)
    assert.isTrue(details.startsWith(decodeURI(text)))
  }))

it.live("a call ends when its time is over, also while its client does not read", () =>
  Effect.gen(function*() {
    const ended = yield* Deferred.make<void>()
    const session = yield* serveAll(streaming(
      { ...given, path, kind: "serverStream" },
      () =>
        Stream.ensuring(
          Stream.forever(Stream.succeed({ service: "a".repeat(100_000) })),
          Deferred.succeed(ended, undefined)
        )
    ))
    const stream = session.request({
      ":method": "POST",
      ":path": path,
      "content-type": "application/grpc",
      "grpc-timeout": "50m"
    })
    const trailers = new Promise<Http2.IncomingHttpHeaders>((resolve) => stream.on("trailers", resolve))
    stream.end(message)
    yield* Deferred.await(ended)
    stream.resume()
    assert.strictEqual((yield* Effect.promise(() => trailers))["grpc-status"], String(codes.deadlineExceeded))
  }))
