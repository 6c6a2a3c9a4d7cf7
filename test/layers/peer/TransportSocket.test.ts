/**
 * Tests for bare connections only. `TransportHttp.test.ts` tests what all transports have in
 * common.
 */
import { assert, describe, it, vi } from "@effect/vitest"
import * as Cause from "effect/Cause"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as Option from "effect/Option"
import * as Queue from "effect/Queue"
import * as Scope from "effect/Scope"
import * as Http from "node:http"
import * as Net from "node:net"
import type { NodeId } from "../../../src/domain/NodeId.ts"
import {
  describe as describeCause,
  findRefusal,
  type PeerConnection
} from "../../../src/layers/peer/connections/PeerConnection.ts"
import * as PeerFrames from "../../../src/layers/peer/connections/PeerFrames.ts"
import * as PeerRpc from "../../../src/layers/peer/connections/PeerRpc.ts"
import * as SocketConnection from "../../../src/layers/peer/connections/SocketConnection.ts"
import * as TransportHttp from "../../../src/layers/peer/TransportHttp.ts"
import * as TransportSocket from "../../../src/layers/peer/TransportSocket.ts"
import * as MessageFrame from "../../../src/layers/wire/MessageFrame.ts"
import { heartbeat, listen, sendUntilReceived } from "../../contracts/transport.ts"
import { withoutPauses } from "../http/withoutPauses.ts"
import { cluster, hello, patient, startNode, takeLine, withLog } from "../peerNode.ts"

/** Short time limits for a caller. */
const quickly = { pingIntervalMs: 10, answerIntervalMs: 10, pingTimeoutMs: 200 }

const connect = (url: string, said: Partial<PeerRpc.Greeting> = {}, pings: Partial<typeof quickly> = {}) =>
  SocketConnection.connect({
    url,
    hello: { ...hello, ...said },
    pingIntervalMs: 200,
    answerIntervalMs: 500,
    ...patient,
    ...pings
  })

/** Returns how a connection ended. Fails if it is still open after 5 s. */
const endOf = ({ broken }: PeerConnection) =>
  Effect.exit(
    Effect.timeoutOrElse(Deferred.await(broken), { duration: 5000, orElse: () => Effect.fail("it has not ended") })
  )

const batch = (round: number): ReadonlyArray<Uint8Array> => MessageFrame.pieces([heartbeat(round)])

const received = (round: number) => ({ _tag: "Received" as const, from: "n3" as NodeId, message: heartbeat(round) })

/**
 * Upgrades to the protocol of bare connections and writes `pieces`. Returns all bytes that come
 * back until the server closes the connection or is silent for 3 s.
 */
const speak = (url: string, ...pieces: ReadonlyArray<Uint8Array>) =>
  Effect.callback<Buffer>((resume) => {
    const answer: Array<Buffer> = []
    const socket = Net.connect(Number(new URL(url).port), "127.0.0.1")
    socket.on("data", (data: Buffer) => void answer.push(data)).on("error", () => {})
    socket.on("close", () => resume(Effect.succeed(Buffer.concat(answer))))
    socket.setTimeout(3000, () => socket.destroy())
    socket.write(`GET /raft HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: ${PeerFrames.protocol}\r\n\r\n`)
    for (const piece of pieces) socket.write(piece)
  })

const frame = (kind: number, body = ""): Buffer => Buffer.concat(PeerFrames.encode(kind, Buffer.from(body)))

const listening = (server: Http.Server) =>
  Effect.acquireRelease(
    Effect.callback<string>((resume) => {
      server.listen(0, "127.0.0.1", () => {
        const address = server.address()
        resume(Effect.succeed(`http://127.0.0.1:${typeof address === "object" ? address?.port : 0}`))
      })
    }),
    () => Effect.sync(() => void server.close())
  )

/** Starts a server that accepts every caller and passes later frames to `onFrame`. */
const called = (
  onFrame: (socket: Net.Socket, frame: PeerFrames.Frame) => void,
  { accepted = [], isDeaf = false }: { readonly accepted?: Array<Net.Socket>; readonly isDeaf?: boolean } = {}
) => {
  const server = Http.createServer()
  server.on("upgrade", (_, stream) => {
    const socket = stream as Net.Socket
    accepted.push(socket)
    const reader = new PeerFrames.Reader(64 << 20)
    socket.write(`HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: ${PeerFrames.protocol}\r\n\r\n`)
    socket.on("error", () => {}).on("data", (data: Buffer) => {
      const read = reader.read(data)
      assert(!("problem" in read))
      for (const one of read) {
        if (one.kind !== PeerFrames.kinds.hello) {
          onFrame(socket, one)
          continue
        }
        socket.write(frame(PeerFrames.kinds.welcome, "{}"))
        if (isDeaf) socket.pause()
      }
    })
  })
  return listening(server)
}

describe("a bare connection", () => {
  it.live("turns off Nagle's algorithm once it is open", () =>
    Effect.gen(function*() {
      const n2 = yield* Effect.flatMap(cluster(), ({ start }) => start("n2"))
      const ports: Array<number | undefined> = []
      using _ = vi.spyOn(Net.Socket.prototype, "setNoDelay").mockImplementation(function(this: Net.Socket, isOn) {
        if (isOn === true) ports.push(this.remotePort)
        return this
      })
      yield* connect(n2.url)
      assert.include(ports, Number(new URL(n2.url).port))
    }))

  it.live("delivers batches in order, with and without an acknowledgement", () =>
    Effect.gen(function*() {
      const n2 = yield* Effect.flatMap(cluster(), ({ start }) => start("n2"))
      const events = yield* listen(n2)
      const { deliver, notify } = yield* connect(n2.url)
      yield* notify(batch(1))
      yield* deliver(batch(2))
      assert.deepStrictEqual(yield* Queue.clear(events), [received(1), received(2)])
    }))

  it.live("handles all frames of one packet in order, whether they need an acknowledgement or not", () =>
    Effect.gen(function*() {
      const n2 = yield* Effect.flatMap(cluster(), ({ start }) => start("n2"))
      const events = yield* listen(n2)
      const { asking, heard, messages } = PeerFrames.kinds
      const kindOf = (round: number) => round % 2 === 0 ? asking : messages
      const rounds = [1, 2, 3, 4, 5]
      const frames = rounds.flatMap((round) => PeerFrames.encode(kindOf(round), ...batch(round)))
      const greeting = frame(PeerFrames.kinds.hello, JSON.stringify(hello))
      const answer = yield* speak(n2.url, greeting, Buffer.concat(frames))
      assert.deepStrictEqual(yield* Queue.clear(events), rounds.map(received))
      // Each acknowledgement has the time of its sender.
      const length = Buffer.concat(PeerFrames.encode(heard, PeerFrames.encodeTime(0))).length
      const last = new PeerFrames.Reader(8).read(answer.subarray(-2 * length))
      assert.deepStrictEqual("problem" in last ? last : last.map(({ kind }) => kind), [heard, heard])
    }))

  it.live("is refused with a typed error that says why, as over RPC", () =>
    Effect.gen(function*() {
      const { url } = yield* Effect.flatMap(cluster(), ({ start }) => start("n2"))
      const version = yield* Effect.exit(connect(url, { protocolVersion: 1 }))
      assert(Exit.isFailure(version))
      assert.include(findRefusal(version.cause)?.message, `n2 speaks peer protocol ${PeerRpc.protocolVersion}`)
      const self = yield* Effect.exit(connect(url, { from: "n2" }))
      assert(Exit.isFailure(self))
      assert.strictEqual(findRefusal(self.cause)?.reason, "Self")
    }))

  it.live("closes at the next hello of the same server, with an error that says why", () =>
    Effect.gen(function*() {
      const n2 = yield* Effect.flatMap(cluster(), ({ start }) => start("n2"))
      const events = yield* listen(n2)
      const older = yield* connect(n2.url)
      const newer = yield* connect(n2.url)
      yield* older.notify(batch(1))
      const broken = yield* endOf(older)
      assert(Exit.isFailure(broken))
      assert.strictEqual(findRefusal(broken.cause)?.reason, "UnknownToken")
      assert.isTrue(Exit.isFailure(yield* Effect.exit(older.deliver(batch(2)))))
      yield* newer.deliver(batch(3))
      assert.deepStrictEqual(yield* Queue.clear(events), [received(3)])
    }))

  it.live("is pinged again and again while it is idle", () =>
    Effect.gen(function*() {
      const asked = yield* Queue.unbounded<number>()
      const url = yield* called((socket, { kind }) => {
        if (kind === PeerFrames.kinds.asking) socket.write(frame(PeerFrames.kinds.heard))
        Queue.offerUnsafe(asked, kind)
      })
      const { broken } = yield* connect(url, {}, quickly)
      const soon = Effect.timeoutOption(Queue.takeN(asked, 5), 5000)
      assert.deepStrictEqual(yield* soon, Option.some(Array.from({ length: 5 }, () => PeerFrames.kinds.asking)))
      assert.isFalse(Deferred.isDoneUnsafe(broken))
    }).pipe(withoutPauses))

  it.live("closes when the server stops answering, and pending calls fail", () =>
    Effect.gen(function*() {
      const url = yield* called(() => {})
      const conversation = yield* connect(url, {}, quickly)
      const delivered = yield* Effect.forkChild(Effect.exit(conversation.deliver(batch(1))))
      const exit = yield* endOf(conversation)
      assert.strictEqual(Exit.isFailure(exit) && String(Cause.squash(exit.cause)), "TimeoutError: ping timeout")
      const told = yield* Fiber.join(delivered)
      assert.strictEqual(Exit.isFailure(told) && String(Cause.squash(told.cause)), "TimeoutError: ping timeout")
    }))

  it.live("closes with its caller's scope if the server stops reading, and discards unsent bytes", () =>
    Effect.gen(function*() {
      const accepted: Array<Net.Socket> = []
      const url = yield* called(() => {}, { accepted, isDeaf: true })
      const scope = yield* Scope.make()
      const conversation = yield* Scope.provide(connect(url, {}, quickly), scope)
      yield* Effect.forkChild(Effect.ignore(conversation.notify([new Uint8Array(32 << 20)])))
      yield* endOf(conversation)
      yield* Scope.close(scope, Exit.void)
      const [socket] = accepted
      if (socket === undefined) return assert.fail("nobody called")
      yield* Effect.callback<void>((resume) => {
        const over = () => resume(Effect.void)
        socket.on("end", over).on("close", over).resume()
      })
      assert.isBelow(socket.bytesRead, 32 << 20)
    }))

  it.live("reports a normal end in plain words", () =>
    Effect.gen(function*() {
      const url = yield* called((socket) => void socket.end())
      const conversation = yield* connect(url)
      yield* conversation.notify(batch(1))
      const exit = yield* endOf(conversation)
      assert.strictEqual(Exit.isFailure(exit) && Cause.squash(exit.cause), "the connection closed")
    }))

  it.live("accepts nothing longer than an introduction before the caller has introduced itself", () =>
    Effect.gen(function*() {
      const { url } = yield* Effect.flatMap(cluster(), ({ start }) => start("n2"))
      const long = frame(PeerFrames.kinds.hello, JSON.stringify({ ...hello, url: "x".repeat(70_000) }))
      assert.match((yield* speak(url, long)).toString("latin1"), /^HTTP\/1.1 101 [^{]*$/s)
    }))

  it.live("with an invalid start is logged once", () =>
    withLog((lines) =>
      Effect.gen(function*() {
        const { url } = yield* Effect.flatMap(cluster(), ({ start }) => start("n2"))
        for (let times = 0; times < 2; times++) yield* speak(url, Buffer.alloc(100, 0xff))
        const text = "closed a connection that did not start as a server's does"
        const said = (yield* Queue.clear(lines)).filter((line) => line.text === text)
        assert.deepStrictEqual(said.map(({ level }) => level), ["Warn"])
        assert.match(String(said[0]?.annotations["problem"]), /^a frame .* is too long/)
      })
    ))

  it.live("is refused to web pages", () =>
    Effect.gen(function*() {
      const { url } = yield* Effect.flatMap(cluster(), ({ start }) => start("n2"))
      const status = yield* Effect.callback<number | undefined>((resume) => {
        const headers = { connection: "Upgrade", upgrade: PeerFrames.protocol, origin: "http://example.com" }
        const request = Http.get(`${url}/raft`, { headers }, ({ statusCode }) => resume(Effect.succeed(statusCode)))
        request.on("upgrade", () => resume(Effect.succeed(101)))
      })
      assert.strictEqual(status, 403)
    }))

  it.live("closes if its receiver throws, and the error is logged", () =>
    withLog((lines) =>
      Effect.gen(function*() {
        const n2 = yield* Effect.flatMap(cluster(), ({ start }) => start("n2"))
        yield* n2.inbound(() => {
          throw new Error("a receiver's bug")
        })
        const conversation = yield* connect(n2.url)
        yield* conversation.notify(batch(1))
        yield* endOf(conversation)
        const line = yield* Queue.take(lines).pipe(Effect.repeat({ until: ({ level }) => level === "Error" }))
        assert.include(line.text, "a connection has ended with a defect")
        assert.include(String(line.annotations["problem"]), "a receiver's bug")
      })
    ))

  it.live("with invalid frames is closed, and affects no other connection", () =>
    Effect.gen(function*() {
      const { start } = yield* cluster({ layer: TransportSocket.layer })
      const n1 = yield* start("n1")
      const n2 = yield* start("n2")
      const events = yield* listen(n2)
      yield* sendUntilReceived(n1, "n2", heartbeat(1), events)
      const greeting = frame(PeerFrames.kinds.hello, JSON.stringify(hello))
      const senseless = [
        [Buffer.alloc(100, 0xff)],
        [frame(PeerFrames.kinds.messages)],
        [frame(PeerFrames.kinds.hello, "{")],
        [frame(PeerFrames.kinds.hello, JSON.stringify({ ...hello, protocolVersion: "?" }))],
        [greeting, frame(77)],
        [greeting, greeting],
        [greeting, Buffer.alloc(64, 0xff)]
      ]
      for (const pieces of senseless) {
        assert.match((yield* speak(n2.url, ...pieces)).toString("latin1"), /^HTTP\/1.1 101 /)
      }
      yield* sendUntilReceived(n1, "n2", heartbeat(2), events)
    }))

  it.live("with invalid messages stays open, with a warning", () =>
    withLog((lines) =>
      Effect.gen(function*() {
        const n2 = yield* Effect.flatMap(cluster(), ({ start }) => start("n2"))
        const events = yield* listen(n2)
        const { deliver } = yield* connect(n2.url)
        yield* deliver([...batch(1), Uint8Array.of(1)])
        yield* takeLine(lines, "n2", "dropped malformed messages")
        yield* deliver(batch(2))
        assert.deepStrictEqual(yield* Queue.clear(events), [received(2)])
      })
    ))

  it.live("fails with the reason if the URL is invalid or the server does not support it", () =>
    Effect.gen(function*() {
      const nowhere = yield* Effect.exit(connect("n2:7101"))
      assert(Exit.isFailure(nowhere))
      assert.include(String(Cause.squash(nowhere.cause)), `"n2:7101" must start with http:// or https://`)
      const url = yield* listening(Http.createServer((_, response) => void response.writeHead(426).end()))
      const refused = yield* Effect.exit(connect(url))
      assert(Exit.isFailure(refused))
      assert.include(describeCause(refused.cause), "expected 101 Switching Protocols (426")
    }))

  it.live("can be mixed with RPC: each server of a cluster may call with its own transport", () =>
    Effect.gen(function*() {
      const urls = new Map<NodeId, string>()
      const n1 = yield* startNode({ id: "n1", urls, layer: TransportHttp.layer })
      const n2 = yield* startNode({ id: "n2", urls, layer: TransportSocket.layer })
      const at1 = yield* listen(n1)
      const at2 = yield* listen(n2)
      yield* n1.reconfigure(yield* Effect.map(cluster(), ({ configuration }) => configuration("n1", "n2")))
      yield* n2.reconfigure(yield* Effect.map(cluster(), ({ configuration }) => configuration("n1", "n2")))
      yield* sendUntilReceived(n1, "n2", heartbeat(1), at2)
      yield* sendUntilReceived(n2, "n1", heartbeat(2), at1)
    }))
})
