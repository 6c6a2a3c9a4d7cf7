import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { Buffer } from "node:buffer"
import { createServer, type IncomingMessage, type Server } from "node:http"
import * as Net from "node:net"
import * as ConnectionLimits from "../../../src/layers/http/ConnectionLimits.ts"
import { connect, endOf, until, upgrade } from "../connectionEnds.ts"
import { serving } from "../guardedServer.ts"

/** A client that never closes its side. */
const connectForGood = (url: string) =>
  Effect.acquireRelease(
    Effect.sync(() => Net.connect({ port: Number(new URL(url).port), host: "127.0.0.1", allowHalfOpen: true })),
    (socket) => Effect.sync(() => void socket.destroy())
  ).pipe(Effect.flatMap(endOf))

const total = ({ counts: { client, peer, surplus } }: ConnectionLimits.Connections): number => client + peer + surplus

describe("a connection with a request for another protocol", () => {
  it.live("is an ordinary one at a path without other protocols", () =>
    Effect.gen(function*() {
      const { connections, url } = yield* serving({}, () => createServer({ ...ConnectionLimits.serverOptions }))
      const end = yield* connect(url)
      for (const times of [1, 2]) {
        end.say(upgrade("/quick", "foo"))
        yield* until("it is answered", () => end.heard().split("quick").length === times + 1)
      }
      assert.deepInclude(connections.counts, { client: 1, surplus: 0 })
      end.say(upgrade("/raft", "foo"))
      assert.match(yield* end.closed, /strangers$/)
    }))

  it.live("is an ordinary one if it has a body", () =>
    Effect.gen(function*() {
      const { connections, url } = yield* serving({}, () => createServer({ ...ConnectionLimits.serverOptions }))
      const bodies = { "content-length: 2": "hi", "transfer-encoding: chunked": "2\r\nhi\r\n0\r\n\r\n" }
      for (const [header, body] of Object.entries(bodies)) {
        const end = yield* connect(url)
        end.say(upgrade("/raft", "foo").replace("host: x", `host: x\r\n${header}`))
        yield* until("it is answered", () => end.heard().endsWith("strangers"))
        assert.include(end.heard(), "Keep-Alive: timeout=60")
        assert.deepInclude(connections.counts, { surplus: 0 })
        end.say(body)
      }
    }))

  /** Lets only the guard see an upgrade to `early`, and answers it in place of the routes. */
  const answeringEarly = (): Server => {
    const server = createServer()
    const emit = server.emit.bind(server)
    server.emit = (event: string, ...args: ReadonlyArray<unknown>): boolean => {
      const [request, stream] = args as readonly [IncomingMessage, Net.Socket]
      if (event !== "upgrade" || request.headers.upgrade !== "early") return emit(event, ...args)
      server.listeners("upgrade")[0]?.(request, stream, Buffer.alloc(0))
      stream.end("HTTP/1.1 411 Length Required\r\n\r\n")
      return true
    }
    return server
  }

  const answered = {
    "by a route": [upgrade("/quick", "foo"), /quick$/],
    "at /raft": [upgrade("/raft", "foo"), /strangers$/],
    "at /raft, though its caller is known": [upgrade("/raft", "titan-raft"), /for servers$/],
    "at /rpc": [upgrade("/rpc", "foo"), /for clients$/]
  } as const
  for (const [where, [request, answer]] of Object.entries(answered)) {
    it.live(`gives its place back when it is answered ${where}, although its client stays`, () =>
      Effect.gen(function*() {
        const { connections, url } = yield* serving({}, answeringEarly)
        const staying = yield* connectForGood(url)
        staying.say(request)
        yield* until("it is answered", () => answer.test(staying.heard()))
        yield* until("its place is free", () => total(connections) === 0)
      }))
  }

  it.live("gives its place back when it is answered before any route is asked, whatever its client does then", () =>
    Effect.gen(function*() {
      const { connections, time, url } = yield* serving({}, answeringEarly)
      const leaving = yield* connect(url)
      const staying = yield* connectForGood(url)
      for (const end of [leaving, staying]) {
        end.say(upgrade("/raft", "early"))
        yield* until("it is answered", () => end.heard().startsWith("HTTP/1.1 411 "))
        end.say("x".repeat(100))
      }
      yield* until("who left is gone", () => {
        connections.sweep()
        return leaving.isClosed() && total(connections) === 1
      })
      time.nowMs = 1999
      connections.sweep()
      assert.strictEqual(total(connections), 1)
      time.nowMs = 4000
      connections.sweep()
      yield* until("who stayed is gone, too", () => total(connections) === 0)
    }))

  it.live("is closed if the request never ends", () =>
    Effect.gen(function*() {
      const { connections, time, url } = yield* serving()
      const end = yield* connectForGood(url)
      end.say(
        "PUT /body HTTP/1.1\r\nhost: x\r\nconnection: Upgrade\r\nupgrade: foo\r\ncontent-length: 1000\r\n\r\nabc"
      )
      yield* until("it is in", () => connections.counts.client === 1)
      yield* Effect.sleep(50)
      time.nowMs = 29_999
      connections.sweep()
      assert.strictEqual(total(connections), 1)
      time.nowMs = 31_000
      yield* until("it is cut", () => {
        connections.sweep()
        time.nowMs += 30_000
        return connections.counts.client === 0
      })
    }))
})

describe("a caller at /raft", () => {
  it.live("counts as a server once it is identified, and is disconnected if it never is", () =>
    Effect.gen(function*() {
      const { connections, time, url } = yield* serving({ surplusMs: 0 })
      const known = yield* connectForGood(url)
      const unknown = yield* connectForGood(url)
      known.say(upgrade("/raft", "lasting"))
      yield* until("it is known", () => connections.counts.peer === 1)
      unknown.say(upgrade("/raft", "silence"))
      yield* until("another one is not", () => connections.counts.surplus === 1)
      assert.deepInclude(connections.counts, { client: 0, surplus: 1, peer: 1, refused: 0 })
      time.nowMs = 10_000
      connections.sweep()
      yield* until("none is left", () => connections.counts.surplus === 0)
    }))

  it.live("takes no place from servers: the oldest unidentified caller is disconnected", () =>
    Effect.gen(function*() {
      const { connections, url } = yield* serving({ reserve: 4 })
      const ends = yield* Effect.forEach([1, 2, 3], (n) =>
        Effect.gen(function*() {
          const end = yield* connect(url)
          end.say(upgrade("/raft", "silence"))
          yield* until("it is there", () => connections.counts.surplus + connections.counts.refused === n)
          return end
        }))
      yield* until("the first is cut", () => ends[0]?.isClosed() === true)
      assert.deepStrictEqual(ends.map((end) => end.isClosed()), [true, false, false])
      assert.deepInclude(connections.counts, { client: 0, surplus: 2, peer: 0, refused: 1 })
    }))
})

describe("a server before its routes exist", () => {
  it.live("answers a request for another protocol, and closes its connection", () =>
    Effect.gen(function*() {
      const connections = new ConnectionLimits.Connections(ConnectionLimits.defaults, () => 0)
      const server = yield* Effect.acquireRelease(
        Effect.callback<Server>((resume) => {
          const made = connections.guard(createServer())
          made.listen(0, "127.0.0.1", () => resume(Effect.succeed(made)))
        }),
        (made) => Effect.sync(() => void made.close())
      )
      const address = server.address()
      const end = yield* connectForGood(`http://127.0.0.1:${typeof address === "object" ? address?.port : 0}`)
      end.say(upgrade("/raft", "titan-raft"))
      yield* until("it is answered", () => end.heard().startsWith("HTTP/1.1 503 "))
      yield* until("its place is free", () => total(connections) === 0)
      end.stream.end()
      assert.match(yield* end.closed, /^HTTP\/1.1 503 /)
    }))

  it("survives a reset of the connection", () => {
    const server = new ConnectionLimits.Connections(ConnectionLimits.defaults, () => 0).guard(createServer())
    const socket = new Net.Socket()
    server.emit("upgrade", { socket, url: "/raft" }, socket)
    // Throws without a listener, as it does in the event loop.
    socket.emit("error", new Error("read ECONNRESET"))
    socket.destroy()
  })
})
