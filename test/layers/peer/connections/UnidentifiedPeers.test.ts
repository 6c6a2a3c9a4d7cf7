/** Callers at `/raft` that have not introduced themselves, or that fall silent afterwards. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import * as TestClock from "effect/testing/TestClock"
import * as Net from "node:net"
import * as PeerFrames from "../../../../src/layers/peer/connections/PeerFrames.ts"
import * as PeerRpc from "../../../../src/layers/peer/connections/PeerRpc.ts"
import { UnidentifiedPeers } from "../../../../src/layers/peer/connections/UnidentifiedPeers.ts"
import { unintroducedMax } from "../../../../src/layers/peer/PeerLimits.ts"
import * as MessageCodec from "../../../../src/layers/wire/MessageCodec.ts"
import * as MessageFrame from "../../../../src/layers/wire/MessageFrame.ts"
import { heartbeat, listen } from "../../../contracts/transport.ts"
import { connect, type End, until, upgrade } from "../../connectionEnds.ts"
import { withoutPauses } from "../../http/withoutPauses.ts"
import { cluster, hello, type Line, rawClient, withLog } from "../../peerNode.ts"

const { kinds, protocol } = PeerFrames

const webSocket =
  "GET /raft HTTP/1.1\r\nhost: x\r\nconnection: Upgrade\r\nupgrade: websocket\r\nsec-websocket-version: 13\r\n" +
  "sec-websocket-key: dGhlIHNhbXBsZSBub25jZQ==\r\n\r\n"

const protocols = { "a WebSocket": webSocket, "a bare connection": upgrade("/raft", protocol) }

const server = Effect.flatMap(cluster(), ({ start }) => start("n2"))

const waiting = (what: string, isSo: () => boolean) => TestClock.withLive(until(what, isSo))

/** Connects and waits until the server has upgraded the connection. */
const called = Effect.fnUntraced(function*(url: string, request: string) {
  const end = yield* connect(url)
  end.say(request)
  yield* waiting("the connection is another protocol's", () => end.heard().startsWith("HTTP/1.1 101 "))
  return end
})

const send = (end: End, kind: number, body = "") => void end.stream.write(frame(kind, body))

const frame = (kind: number, body: string): Buffer => Buffer.concat(PeerFrames.encode(kind, Buffer.from(body)))

/** Waits for a moment of real time, in which bytes between two sockets arrive. */
const aMoment = TestClock.withLive(withoutPauses(Effect.sleep(50)))

const strange = (lines: ReadonlyArray<Line>) =>
  lines.filter(({ text }) => text === "closed a connection that did not start as a server's does")

describe("a caller that does not introduce itself", () => {
  for (const [what, request] of Object.entries(protocols)) {
    it.effect(`over ${what} is disconnected after five seconds, and this is logged`, () =>
      withLog((lines) =>
        Effect.gen(function*() {
          const { url } = yield* server
          const end = yield* called(url, request)
          yield* TestClock.adjust(4900)
          yield* aMoment
          assert.isFalse(end.isClosed())
          yield* TestClock.adjust(200)
          yield* waiting("it is cut", end.isClosed)
          const said = strange(yield* Queue.clear(lines))
          assert.deepStrictEqual(said.map(({ annotations }) => annotations["problem"]), [
            "it did not introduce itself within 5 s"
          ])
        })
      ))

    it.effect(`over ${what} is disconnected earlier if it sends more than an introduction takes`, () =>
      withLog((lines) =>
        Effect.gen(function*() {
          const { url } = yield* server
          const end = yield* called(url, request)
          // The header of a WebSocket message of 32 MiB. Over a bare connection these bytes are a
          // frame that is too long.
          end.stream.write(Buffer.from([0x82, 0xff, 0, 0, 0, 0, 2, 0, 0, 0, 0, 0, 0, 0]))
          end.stream.write(Buffer.alloc(1 << 20))
          yield* aMoment
          yield* TestClock.adjust(300)
          yield* waiting("it is cut", end.isClosed)
          assert.strictEqual(strange(yield* Queue.clear(lines)).length, 1)
        })
      ))
  }

  it.effect("is disconnected to make room for a later one if there are too many, and servers are still accepted", () =>
    Effect.gen(function*() {
      const { url } = yield* server
      const request = upgrade("/raft", protocol)
      const ends = yield* Effect.forEach(Array.from({ length: unintroducedMax + 3 }), () => called(url, request))
      yield* waiting("three are cut", () => ends.filter((end) => end.isClosed()).length === 3)
      assert.deepStrictEqual(ends.slice(0, 4).map((end) => end.isClosed()), [true, true, true, false])
      const peer = yield* called(url, request)
      send(peer, kinds.hello, JSON.stringify(hello))
      yield* waiting("it is let in", () => peer.heard().includes("diskId"))
      yield* TestClock.adjust(5100)
      yield* waiting("all others are cut", () => ends.every((end) => end.isClosed()))
      assert.isFalse(peer.isClosed())
    }))

  it.effect("cannot fill the log: only a few of many different callers are logged", () =>
    withLog((lines) =>
      Effect.gen(function*() {
        const { url } = yield* server
        for (let n = 0; n < 30; n++) {
          const end = yield* connect(url)
          end.say(upgrade("/raft", protocol))
          end.stream.write(Buffer.concat([Buffer.from([0x7f, n, n, n]), Buffer.alloc(100)]))
          yield* waiting("it is cut", end.isClosed)
        }
        assert.strictEqual(strange(yield* Queue.clear(lines)).length, 20)
      })
    ))
})

describe("callers that arrive together", () => {
  it.live("are served one per turn of the event loop", () =>
    Effect.gen(function*() {
      let turn = 0
      const count = (): void => {
        turn++
        counting = setImmediate(count)
      }
      let counting = setImmediate(count)
      yield* Effect.addFinalizer(() => Effect.sync(() => clearImmediate(counting)))
      const introductions = new UnidentifiedPeers()
      const begun: Array<number> = []
      const serve = Effect.sync(() => void begun.push(turn))
      yield* Effect.forEach(
        Array.from({ length: 10 }, () => new Net.Socket()),
        (socket) => introductions.serving(socket, () => Effect.void, serve),
        { concurrency: "unbounded" }
      )
      assert.strictEqual(new Set(begun).size, 10)
      assert.strictEqual(introductions.size, 0)
    }))
})

describe("a known caller", () => {
  it.effect("over a WebSocket stays connected after the time for introductions", () =>
    Effect.gen(function*() {
      const n2 = yield* server
      const events = yield* listen(n2)
      const client = yield* rawClient(n2.url, PeerRpc.PeerRpcs)
      const { token } = yield* client.Hello(hello)
      yield* TestClock.adjust(4900)
      yield* TestClock.adjust(200)
      yield* client.Deliver({ token, messages: MessageFrame.encode([MessageCodec.toWire(heartbeat(1))]) })
      assert.strictEqual((yield* Queue.clear(events)).length, 1)
    }))

  it.effect("is disconnected after 30 s of silence, and stays connected while it sends", () =>
    Effect.gen(function*() {
      const { url } = yield* server
      const end = yield* called(url, upgrade("/raft", protocol))
      send(end, kinds.hello, JSON.stringify(hello))
      yield* waiting("it is let in", () => end.heard().includes("diskId"))
      yield* TestClock.adjust(29_000)
      const heardBytes = end.heard().length
      send(end, kinds.asking)
      yield* waiting("it is answered", () => end.heard().length > heardBytes)
      yield* TestClock.adjust(30_000)
      yield* aMoment
      assert.isFalse(end.isClosed())
      yield* TestClock.adjust(31_000)
      yield* waiting("it is cut", end.isClosed)
    }))
})
