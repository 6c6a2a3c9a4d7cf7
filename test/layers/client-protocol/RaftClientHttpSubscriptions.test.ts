/**
 * Tests subscriptions over real connections: what arrives, which errors callers get, and that a
 * quiet subscription stays open.
 */
import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as RpcServer from "effect/rpc/RpcServer"
import * as Stream from "effect/Stream"
import { createServer } from "node:http"
import { connect, createServer as createRelay } from "node:net"
import * as ClientHttp from "../../../src/layers/client-protocol/ClientHttp.ts"
import { ClientRpcs, path, serialization } from "../../../src/layers/client-protocol/ClientRpc.ts"
import * as RaftClientHttp from "../../../src/layers/client-protocol/RaftClientHttp.ts"
import * as ConnectionLimits from "../../../src/layers/http/ConnectionLimits.ts"
import * as Tokens from "../../../src/layers/http/Tokens.ts"
import * as WebSocketRoute from "../../../src/layers/http/WebSocketRoute.ts"
import * as RaftClient from "../../../src/services/RaftClient.ts"
import { SubscriptionFailed } from "../../../src/services/RaftNode.ts"
import { report } from "../../../src/services/status/ServerStatus.ts"
import { bytes, text } from "../../services/journal.ts"
import * as FakeNode from "../fakeNode.ts"
import { patientAttempts } from "../http/withoutPauses.ts"

const routes = ClientHttp.layer({ urlOf: () => undefined })

const clientOf = (endpoints: ReadonlyArray<string>, options: Partial<RaftClientHttp.Options> = {}) =>
  Effect.map(
    Layer.build(RaftClientHttp.layer({ endpoints, ...patientAttempts, ...options })),
    (context) => Context.get(context, RaftClient.RaftClient)
  )

/** Starts a server whose subscriptions answer with `messages`. */
const serving = (messages: Stream.Stream<Uint8Array, SubscriptionFailed>) => {
  const node = FakeNode.make()
  node.onSubscribe = () => messages
  return FakeNode.serve(node, routes)
}

const errorOf = (client: RaftClient.RaftClient["Service"]) =>
  Effect.flip(Stream.runDrain(RaftClient.subscribe(client, bytes("x"))))

/** Starts a server that reports the release 0.6.0, and answers no other call. */
const servingEarlier = Effect.suspend(() => {
  const group = ClientRpcs.omit(
    "Propose",
    "Read",
    "ReadStale",
    "OpenSession",
    "Reconfigure",
    "TransferLeadership",
    "TakeSnapshot",
    "Subscribe"
  )
  const protocol = WebSocketRoute.protocol({ path, purpose: "a test" })
  const status = Effect.map(FakeNode.make().service.status, (own) => ({
    ...report(own, () => undefined),
    version: "0.6.0"
  }))
  const earlier = RpcServer.layer(group, { disableTracing: true, disableFatalDefects: true }).pipe(
    Layer.provide([protocol, group.toLayer({ Status: () => status })]),
    Layer.provide(serialization)
  )
  return FakeNode.serve(FakeNode.make(), earlier)
})

/** Starts a relay to a server, and counts what passes in each direction. */
const relaying = Effect.fnUntraced(function*(url: string) {
  const passed = { toServer: 0, toClient: 0 }
  const { hostname, port } = new URL(url)
  const relay = createRelay((client) => {
    const server = connect(Number(port), hostname)
    client.on("data", () => passed.toServer++).on("error", () => {}).pipe(server)
    server.on("data", () => passed.toClient++).on("error", () => {}).pipe(client)
    client.on("close", () => server.destroy())
  })
  yield* Effect.callback<void>((resume) => void relay.listen(0, "127.0.0.1", () => resume(Effect.void)))
  yield* Effect.addFinalizer(() => Effect.sync(() => void relay.close()))
  const address = relay.address()
  return { passed, url: `http://127.0.0.1:${typeof address === "object" ? address?.port : 0}` }
})

describe("a subscription over the network", () => {
  it.live("delivers all messages in order, of any size, and ends with the server's stream", () =>
    Effect.gen(function*() {
      const sent = Array.from({ length: 5000 }, (_, i) => bytes(`${i}`.padEnd(i % 1000 === 0 ? 1 << 20 : 10)))
      const client = yield* clientOf([yield* serving(Stream.fromArray(sent))])
      const received = yield* Stream.runCollect(RaftClient.subscribe(client, bytes("x")))
      assert.deepStrictEqual(received.map(({ length }) => length), sent.map(({ length }) => length))
      assert.deepStrictEqual(received.map((message) => Number.parseInt(text(message))), sent.map((_, i) => i))
    }))

  it.live("passes on the server's error", () =>
    Effect.gen(function*() {
      for (const reason of ["Refused", "TooMany"] as const) {
        const url = yield* serving(Stream.fail(new SubscriptionFailed({ reason, message: "as the test wants" })))
        const error = yield* errorOf(yield* clientOf([url]))
        assert.strictEqual(error.reason, reason)
        assert.include(error.message, "as the test wants")
      }
      const dying = yield* errorOf(yield* clientOf([yield* serving(Stream.die(new Error("a bug")))]))
      assert.deepStrictEqual([dying.reason, dying.canRetry], ["Refused", false])
    }))

  it.live("uses a newer server if there is one, and otherwise asks for an upgrade", () =>
    Effect.gen(function*() {
      const earlier = yield* servingEarlier
      const error = yield* errorOf(yield* clientOf([earlier]))
      assert.strictEqual(error.reason, "Unauthorized")
      assert.include(error.message, "upgrade the servers")
      const client = yield* clientOf([earlier, yield* serving(Stream.succeed(bytes("new")))])
      for (let i = 0; i < 2; i++) {
        assert.deepStrictEqual((yield* Stream.runCollect(RaftClient.subscribe(client, bytes("x")))).map(text), ["new"])
      }
    }))

  it.live("needs a token, and ends when it is revoked", () =>
    Effect.gen(function*() {
      const { line, token } = Tokens.create("reader", "read")
      const entries = Tokens.parse(line)
      assert(!("problem" in entries))
      const tokens = new Tokens.Tokens(entries)
      const node = FakeNode.make()
      node.onSubscribe = () => Stream.concat(Stream.succeed(bytes("a")), Stream.never)
      const url = yield* FakeNode.serve(node, ClientHttp.layer({ urlOf: () => undefined, tokens }))
      assert.strictEqual((yield* errorOf(yield* clientOf([url]))).reason, "Unauthorized")
      const client = yield* clientOf([url], { token })
      const first = yield* Deferred.make<void>()
      const reading = yield* Effect.forkChild(Effect.flip(
        Stream.runForEach(RaftClient.subscribe(client, bytes("x")), () => Deferred.succeed(first, undefined))
      ))
      yield* Deferred.await(first)
      tokens.replace([])
      const error = yield* Fiber.join(reading)
      assert.deepStrictEqual([error.reason, error.canRetry], ["Interrupted", true])
      assert.strictEqual((yield* errorOf(client)).reason, "Unauthorized")
    }))

  it.live("stays open while it is quiet: both sides send something, and the server closes nothing", () =>
    Effect.gen(function*() {
      const time = { nowMs: 0 }
      const connections = new ConnectionLimits.Connections(ConnectionLimits.defaults, () => time.nowMs)
      const guard = ConnectionLimits.layer({ connections, node: "n1", drain: () => Effect.void })
      const node = FakeNode.make()
      const began = yield* Deferred.make<void>()
      const late = yield* Deferred.make<Uint8Array>()
      node.onSubscribe = () =>
        Stream.fromEffect(Effect.andThen(Deferred.succeed(began, undefined), Deferred.await(late)))
      const server = yield* FakeNode.serve(node, Layer.merge(routes, guard), {
        server: () => connections.guard(createServer())
      })
      const { passed, url } = yield* relaying(server)
      const client = yield* clientOf([url])
      const reading = yield* Effect.forkChild(Stream.runCollect(RaftClient.subscribe(client, bytes("x"))))
      yield* Deferred.await(began)
      const before = { ...passed }
      while (passed.toServer < before.toServer + 2 || passed.toClient < before.toClient + 2) yield* Effect.sleep(10)
      for (let hour = 0; hour < 24; hour++) {
        time.nowMs += 3_600_000
        connections.sweep()
      }
      yield* Deferred.succeed(late, bytes("late"))
      assert.deepStrictEqual((yield* Fiber.join(reading)).map(text), ["late"])
    }))
})
