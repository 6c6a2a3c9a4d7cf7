/** The port for gRPC and JSON. */
import { assert, it } from "@effect/vitest"
import * as Grpc from "@grpc/grpc-js"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import { createServer } from "node:http"
import * as Net from "node:net"
import * as Tls from "node:tls"
import { Connections, defaults } from "../../../src/layers/http/ConnectionLimits.ts"
import * as Messages from "../../../src/server/etcd/Messages.ts"
import { type Method, streaming, unary } from "../../../src/server/etcd/Method.ts"
import * as Port from "../../../src/server/etcd/Port.ts"
import * as Protobuf from "../../../src/server/etcd/Protobuf.ts"
import * as GrpcServer from "../../../src/server/etcd/protocol/GrpcServer.ts"
import * as Frames from "../../../src/server/http2/Frames.ts"
import * as Hpack from "../../../src/server/http2/Hpack.ts"
import { authority, tlsOf } from "../../layers/certificates.ts"
import { freePorts } from "../../processes/LocalCluster.ts"

const connections = (clientsMax: number) => new Connections({ ...defaults, clientsMax }, () => 0)

const same = (bytes: Buffer) => bytes

/** A server without limits for its callers. */
const serverOf = (methods: ReadonlyArray<Method>) =>
  GrpcServer.make(methods, (_needs, _header, use) => use(Object.create(null)), Context.empty())

const described = {
  routes: [],
  request: Messages.HealthCheckRequest,
  response: Messages.HealthCheckRequest,
  needs: undefined
}

it.live("over TLS, a client gets HTTP/2 whenever it offers it", () =>
  Effect.gen(function*() {
    const port = yield* freePorts(1)
    const { options } = tlsOf("n1")
    yield* Port.listen({
      host: "127.0.0.1",
      port,
      tls: { options: () => options, onRenewed: () => {}, failed: () => {} },
      grpc: serverOf([]),
      gateway: createServer(),
      connections: connections(10)
    })
    const protocolOf = (ALPNProtocols: Array<string>) =>
      Effect.callback<string | false | null, Error>((resume) => {
        const ca = authority().certificate
        const socket = Tls.connect({ host: "127.0.0.1", port, ca, ALPNProtocols }, () => {
          resume(Effect.succeed(socket.alpnProtocol))
          socket.destroy()
        })
        socket.once("error", (error) => resume(Effect.fail(error)))
      })
    assert.strictEqual(yield* protocolOf(["h2", "http/1.1"]), "h2")
    assert.strictEqual(yield* protocolOf(["http/1.1", "h2"]), "h2")
    assert.strictEqual(yield* protocolOf(["http/1.1"]), "http/1.1")
    assert.strictEqual(yield* protocolOf(["h2"]), "h2")
  }))

it.live("when the server stops, calls in flight get their answer, and streams end as unavailable", () =>
  Effect.gen(function*() {
    const port = yield* freePorts(1)
    const called = yield* Deferred.make<void>()
    const answer = yield* Deferred.make<string>()
    const grpc = serverOf([
      unary(
        { ...described, path: "/test/Once" },
        () =>
          Effect.andThen(Deferred.succeed(called, undefined), Deferred.await(answer)).pipe(
            Effect.map((service) => ({ service }))
          )
      ),
      streaming(
        { ...described, path: "/test/Stream", kind: "serverStream" },
        () => Stream.concat(Stream.succeed({ service: "first" }), Stream.never)
      )
    ])
    const scope = yield* Scope.make()
    const options = { host: "127.0.0.1", port, tls: undefined, grpc, gateway: createServer() }
    yield* Scope.provide(Port.listen({ ...options, connections: connections(10) }), scope)

    const client = new Grpc.Client(`127.0.0.1:${port}`, Grpc.credentials.createInsecure())
    yield* Effect.addFinalizer(() => Effect.sync(() => client.close()))
    const stream = client.makeServerStreamRequest("/test/Stream", same, same, Buffer.alloc(0))
    const ended = new Promise<number>((resolve) => stream.on("error", ({ code }: Grpc.ServiceError) => resolve(code)))
    yield* Effect.promise(() => new Promise((resolve) => stream.once("data", resolve)))
    const answered = new Promise((resolve) =>
      client.makeUnaryRequest(
        "/test/Once",
        same,
        same,
        Buffer.alloc(0),
        (error, answer) =>
          resolve(error?.details ?? (answer && Protobuf.decode(Messages.HealthCheckRequest, answer).service))
      )
    )
    yield* Deferred.await(called)
    const closing = yield* Effect.forkChild(Scope.close(scope, Exit.void), { startImmediately: true })
    yield* Deferred.succeed(answer, "done")
    assert.strictEqual(yield* Effect.promise(() => answered), "done")
    assert.strictEqual(yield* Effect.promise(() => ended), Grpc.status.UNAVAILABLE)
    yield* Fiber.join(closing)
  }))

it.live("connections count as clients of the server, and those beyond its limit are closed", () =>
  Effect.gen(function*() {
    const port = yield* freePorts(1)
    const counted = connections(1)
    const options = { host: "127.0.0.1", port, tls: undefined, grpc: serverOf([]), gateway: createServer() }
    yield* Port.listen({ ...options, connections: counted })
    const connect = Effect.acquireRelease(
      Effect.callback<Net.Socket>((resume) => {
        const socket = Net.connect(port, "127.0.0.1", () => resume(Effect.succeed(socket)))
      }),
      (socket) => Effect.sync(() => socket.destroy())
    )
    yield* connect
    const second = yield* connect
    yield* Effect.promise(() => new Promise((resolve) => second.once("close", resolve).resume()))
    assert.deepInclude(counted.counts, { client: 1, refused: 1 })
  }))

it.live("the first bytes of a connection may arrive one by one", () =>
  Effect.gen(function*() {
    const port = yield* freePorts(1)
    const gateway = createServer((_request, response) => response.end("HTTP/1.1"))
    yield* Port.listen({
      host: "127.0.0.1",
      port,
      tls: undefined,
      grpc: serverOf([]),
      gateway,
      connections: connections(10)
    })
    for (
      const [request, answer] of [
        ["PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n", "\0\0\x12\x04"],
        ["PUT / HTTP/1.1\r\nhost: a\r\n\r\n", "HTTP/1.1 200"]
      ] as const
    ) {
      const first = yield* Effect.callback<string>((resume) => {
        const socket = Net.connect({ port, host: "127.0.0.1", noDelay: true }, () => {
          const [byte, ...rest] = request
          socket.write(byte ?? "")
          // The server has to see the first byte alone.
          setTimeout(() => socket.write(rest.join("")), 20)
        })
        socket.once("data", (bytes) => {
          socket.destroy()
          resume(Effect.succeed(bytes.toString("latin1")))
        })
      })
      assert.strictEqual(first.slice(0, answer.length), answer)
    }
  }))

it.live("a connection whose client reads nothing is closed and counted", () =>
  Effect.gen(function*() {
    const port = yield* freePorts(1)
    const counted = new Connections({ ...defaults, stalledMs: 50 }, () => 0)
    const grpc = serverOf([
      streaming(
        { ...described, path: "/test/Stream", kind: "serverStream" },
        () => Stream.forever(Stream.succeed({ service: "a".repeat(100_000) }))
      )
    ])
    yield* Port.listen({ host: "127.0.0.1", port, tls: undefined, grpc, gateway: createServer(), connections: counted })
    const block = Hpack.encode({ ":method": "POST", ":path": "/test/Stream", "content-type": "application/grpc" })
    const request = Buffer.concat([
      Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"),
      Frames.makeSettings([[Frames.settings.initialWindow, 2 ** 30]]),
      Frames.make(Frames.types.windowUpdate, 0, 0, Frames.numbers(2 ** 30)),
      Frames.make(Frames.types.headers, Frames.flags.endHeaders, 1, block),
      Frames.make(Frames.types.data, Frames.flags.endStream, 1, Buffer.alloc(5))
    ])
    yield* Effect.acquireRelease(
      Effect.sync(() => Net.connect(port, "127.0.0.1").on("error", () => {}).pause()),
      (socket) => Effect.sync(() => socket.destroy())
    ).pipe(Effect.map((socket) => socket.write(request)))
    const isClosed = Effect.suspend(() => counted.counts.client === 0 ? Effect.void : Effect.fail("not yet"))
    yield* Effect.eventually(Effect.suspend(() => counted.counts.cut === 0 ? Effect.fail("not yet") : isClosed))
    assert.deepInclude(counted.counts, { client: 0, cut: 1 })
  }))
