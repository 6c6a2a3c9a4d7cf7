import { assert, describe, it } from "@effect/vitest"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Layer from "effect/Layer"
import * as Socket from "effect/socket/Socket"
import { createServer, request, type Server } from "node:http"
import type { Duplex } from "node:stream"
import * as Protocol from "../../../../src/features/KeyValueProtocol.ts"
import * as FrameClient from "../../../../src/layers/client-protocol/client/FrameClient.ts"
import * as ClientFrames from "../../../../src/layers/client-protocol/ClientFrames.ts"
import * as ClientHttp from "../../../../src/layers/client-protocol/ClientHttp.ts"
import { callsMax, path } from "../../../../src/layers/client-protocol/ClientRpc.ts"
import * as FrameSocket from "../../../../src/layers/client-protocol/FrameSocket.ts"
import * as RaftClientHttp from "../../../../src/layers/client-protocol/RaftClientHttp.ts"
import * as Frames from "../../../../src/layers/wire/Frames.ts"
import { RaftClient } from "../../../../src/services/RaftClient.ts"
import { Overloaded } from "../../../../src/services/RaftNode.ts"
import * as RawSocket from "../../../fuzz/RawSocket.ts"
import * as FakeNode from "../../fakeNode.ts"
import { settled } from "../../pausableClient.ts"

const routes = ClientHttp.layer({ urlOf: () => undefined })

/** Opens a connection and reads from it. */
const opened = Effect.fnUntraced(function*(url: string) {
  const direct = yield* FrameClient.open({ url: `${url}${path}`, ca: undefined, headers: {}, timeoutMs: 5000 })
  assert(typeof direct !== "string")
  const { pull } = yield* direct.socket.reader
  yield* Effect.forkScoped(Effect.forever(pull), { startImmediately: true })
  return direct
})

/** Starts a server on a free port, and closes it with the scope. */
const listening = (server: Server) =>
  Effect.acquireRelease(
    Effect.callback<string>((resume) => {
      server.listen(0, "127.0.0.1", () => {
        const address = server.address()
        resume(Effect.succeed(`http://127.0.0.1:${typeof address === "object" ? address?.port : 0}`))
      })
    }),
    () => Effect.sync(() => server.close())
  )

const asked = [{ command: Uint8Array.of(7), sequenced: undefined }]

describe("a connection with frames", () => {
  it.live("gives way to a WebSocket if the upgrade to frames is refused", () =>
    Effect.gen(function*() {
      const node = FakeNode.make()
      const protocols: Array<string | undefined> = []
      const server = () =>
        createServer().prependListener("upgrade", ({ headers }) => {
          protocols.push(headers.upgrade)
          // The server then treats it as a protocol that it does not know.
          if (headers.upgrade === ClientFrames.protocol) headers.upgrade = "another"
        })
      const url = yield* FakeNode.serve(node, routes, { server })
      const context = yield* Layer.build(RaftClientHttp.layer({ endpoints: [url], sessions: false }))
      const store = Protocol.wire.on(Context.get(context, RaftClient))
      const written = yield* store.propose({ _tag: "Put", key: "k", value: Uint8Array.of(1) })
      assert.deepStrictEqual(written, { _tag: "Written", revision: 1 })
      assert.strictEqual((yield* store.read({ _tag: "Get", key: "k" }))._tag, "Found")
      assert.deepStrictEqual(protocols, [ClientFrames.protocol, "websocket"])
    }))

  it.live("tells servers that refuse it from those that only do not answer", () =>
    Effect.gen(function*() {
      const outcomes = []
      for (const answer of ["HTTP/1.1 404 Not Found\r\n\r\n", "", undefined]) {
        const server = createServer().on("upgrade", (_, stream) => answer === undefined || stream.end(answer))
        const url = yield* listening(server)
        outcomes.push(yield* FrameClient.open({ url, ca: undefined, headers: {}, timeoutMs: 5000 }))
      }
      assert.deepStrictEqual(outcomes, ["Refused", "Silent", "Silent"])
    }))

  it.live("does not take a pause of its own process for a silent server", () =>
    Effect.gen(function*() {
      const server = createServer().on("upgrade", (_, stream) => {
        stream.end("HTTP/1.1 404 Not Found\r\n\r\n")
        Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0, 1200)
      })
      const url = yield* listening(server)
      assert.strictEqual(yield* FrameClient.open({ url, ca: undefined, headers: {}, timeoutMs: 5000 }), "Refused")
    }), { tags: "slow" })

  it.live("can wait longer than Node's timers", () =>
    Effect.gen(function*() {
      const url = yield* FakeNode.serve(FakeNode.make(), routes)
      const warnings: Array<string> = []
      const onWarning = ({ name }: Error) => void warnings.push(name)
      yield* Effect.acquireRelease(
        Effect.sync(() => process.on("warning", onWarning)),
        () => Effect.sync(() => process.off("warning", onWarning))
      )
      const options = { url: `${url}${path}`, ca: undefined, headers: {}, timeoutMs: 2 ** 32 }
      assert.isObject(yield* FrameClient.open(options))
      assert.notInclude(warnings, "TimeoutOverflowWarning")
    }))

  it.live("tells the server when a caller no longer waits", () =>
    Effect.gen(function*() {
      const node = FakeNode.make()
      const arrived = yield* Deferred.make<void>()
      const ended = yield* Deferred.make<void>()
      node.onRead = Effect.onInterrupt(
        Effect.andThen(Deferred.succeed(arrived, undefined), Effect.never),
        () => Deferred.succeed(ended, undefined)
      )
      const { read } = yield* opened(yield* FakeNode.serve(node, routes))
      const reading = yield* Effect.forkChild(read([new Uint8Array()], "linearizable"))
      yield* Deferred.await(arrived)
      yield* Fiber.interrupt(reading)
      yield* Deferred.await(ended)
    }))

  it.live("has a limit for the calls that wait", () =>
    Effect.gen(function*() {
      const node = FakeNode.make()
      node.onPropose = Effect.never
      const { propose } = yield* opened(yield* FakeNode.serve(node, routes))
      for (let i = 0; i < callsMax; i++) yield* Effect.forkChild(propose(asked), { startImmediately: true })
      assert.deepStrictEqual(yield* propose(asked), [Exit.fail(new Overloaded())])
      assert.strictEqual(node.proposed, callsMax)
    }))

  it.live("ends with a malformed frame, and takes no other connection with it", () =>
    Effect.gen(function*() {
      const url = yield* FakeNode.serve(FakeNode.make(), routes)
      const good = yield* opened(url)
      // A request begins with four bytes for its id, and only a server sends answers.
      for (
        const [kind, body] of [
          [ClientFrames.kinds.read, "abc"],
          [ClientFrames.kinds.answers, "abcdefgh"],
          [99, "abcd"]
        ] as const
      ) {
        const bad = yield* RawSocket.upgraded(Number(new URL(url).port), path, ClientFrames.protocol)
        bad.send(Buffer.concat(Frames.encode(kind, Buffer.from(body))))
        yield* bad.closed(`a frame of kind ${kind} with ${body} was accepted`)
      }
      assert.isTrue(Exit.isSuccess((yield* good.propose(asked))[0] ?? Exit.die("no answer")))
    }))

  it.live("ends if two calls have the same id", () =>
    Effect.gen(function*() {
      const node = FakeNode.make()
      node.onPropose = Effect.never
      const url = yield* FakeNode.serve(node, routes)
      const socket = yield* RawSocket.upgraded(Number(new URL(url).port), path, ClientFrames.protocol)
      for (let i = 0; i < 2; i++) socket.send(ClientFrames.propose(1, asked))
      yield* socket.closed("two calls with the same id were accepted")
      assert.strictEqual(node.proposed, 1)
    }))

  it.live("is read no further while its client does not read the answers", () =>
    Effect.gen(function*() {
      const node = FakeNode.make()
      node.onRead = Effect.succeed(new Uint8Array(300_000))
      const url = yield* FakeNode.serve(node, routes)
      const headers = { connection: "Upgrade", upgrade: ClientFrames.protocol }
      const stream = yield* Effect.acquireRelease(
        Effect.callback<Duplex>((resume) => {
          request(`${url}${path}`, { headers }).on("upgrade", (_, stream) => resume(Effect.succeed(stream))).end()
        }),
        (stream) => Effect.sync(() => stream.destroy())
      )
      const count = 100
      for (let id = 0; id < count; id++) {
        stream.write(ClientFrames.read(id, [new Uint8Array()], "linearizable"))
        yield* Effect.sleep(1)
      }
      assert.isBelow(yield* settled(() => node.reads), count)
      stream.resume()
      assert.strictEqual(yield* settled(() => node.reads), count)
    }))

  it.live("answers with a defect if an answer cannot be encoded", () =>
    Effect.gen(function*() {
      const node = FakeNode.make()
      // This value has no text, so even the message about it fails.
      node.onRead = Effect.die(Object.create(null))
      const { propose, read } = yield* opened(yield* FakeNode.serve(node, routes))
      const [answer] = yield* read([new Uint8Array()], "linearizable")
      assert.match(String(answer), /the server failed at this call/)
      assert.isTrue(Exit.isSuccess((yield* propose(asked))[0] ?? Exit.die("no answer")))
    }))

  it.live("can be given up while the server does not answer", () =>
    Effect.gen(function*() {
      const silent = yield* FakeNode.serve(FakeNode.make(), routes, {
        server: () => createServer().on("connection", (socket) => socket.pause().removeAllListeners("data"))
      })
      const options = { url: `${silent}${path}`, ca: undefined, headers: {}, timeoutMs: 2 ** 30 }
      const opening = yield* Effect.forkChild(Effect.scoped(FrameClient.open(options)), { startImmediately: true })
      yield* Fiber.interrupt(opening)
    }))

  it.live("reports a connection that never opens as a timeout", () =>
    Effect.gen(function*() {
      const silent = yield* listening(createServer().on("clientError", () => {}))
      const url = silent.replace("http:", "https:")
      const error = yield* Effect.flip(FrameClient.open({ url, ca: undefined, headers: {}, timeoutMs: 0 }))
      assert.deepInclude(error.reason, { kind: "Timeout" })
    }))

  it.live("reports why a server refuses for now, and does not try a WebSocket", () =>
    Effect.gen(function*() {
      const protocols: Array<string | undefined> = []
      const url = yield* listening(
        createServer().on("upgrade", ({ headers }, socket) => {
          protocols.push(headers.upgrade)
          socket.end("HTTP/1.1 503 Service Unavailable\r\nconnection: close\r\n\r\n")
        })
      )
      const context = yield* Layer.build(RaftClientHttp.layer({ endpoints: [url] }))
      const [status] = yield* Context.get(context, RaftClient).status
      assert.deepInclude(status, { _tag: "Down", reason: "Unexpected server response: 503" })
      assert.deepStrictEqual(protocols, [ClientFrames.protocol])
    }))

  it.live("reports a token that no header can have", () =>
    Effect.gen(function*() {
      const url = yield* FakeNode.serve(FakeNode.make(), routes)
      const context = yield* Layer.build(RaftClientHttp.layer({ endpoints: [url], token: "two\nlines" }))
      const [status] = yield* Context.get(context, RaftClient).status
      assert(status?._tag === "Down")
      assert.include(status.reason, "Invalid character in header content")
    }))
})

describe("the socket of the RPCs", () => {
  it.effect("gets an answer to its probe while other frames arrive, because they share the connection", () =>
    Effect.gen(function*() {
      let nowMs = 0
      const answers = Buffer.concat(Frames.encode(ClientFrames.kinds.answers, new Uint8Array(100)))
      const arrives = Effect.sync(() => {
        nowMs += 100
        return [Uint8Array.from(answers)] as const
      })
      const socket = Socket.make({
        reader: Effect.succeed({ pull: arrives, upgrade: () => Effect.void }),
        writer: Effect.never
      })
      const pong = Uint8Array.of(1, 2, 3)
      const { reader } = FrameSocket.rpcs(socket, () => {}, { alive: { pong, now: () => nowMs } })
      const { pull } = yield* reader
      const times: Array<number> = []
      for (let i = 0; i < 3; i++) {
        assert.deepStrictEqual(yield* pull, [pong])
        times.push(nowMs)
      }
      assert.deepStrictEqual(times, [100, 600, 1100])
    }))
})
