import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import { createServer } from "node:http"
import * as Https from "node:https"
import * as Tls from "node:tls"
import * as ConnectionLimits from "../../../src/layers/http/ConnectionLimits.ts"
import { connect, endOf, get, until, upgrade } from "../connectionEnds.ts"
import { largeBytes, serving } from "../guardedServer.ts"

const oneMiB = 1 << 20

const refusedAs = (tag: string) => new RegExp(`^HTTP/1.1 503 .*connection: close.*"_tag":"${tag}".*"not-applied"`, "s")

describe("more connections of clients than a server takes", () => {
  it.live("are refused with a typed answer and closed, and are accepted again when others have ended", () =>
    Effect.gen(function*() {
      const { connections, url } = yield* serving({ clientsMax: 2 })
      const first = yield* connect(url)
      const second = yield* connect(url)
      yield* until("both are in", () => connections.counts.client === 2)
      const third = yield* connect(url)
      third.say(get("/quick"))
      assert.match(yield* third.closed, refusedAs("TooManyConnections"))
      assert.deepInclude(connections.counts, { client: 2, refused: 1 })
      first.say(get("/quick"))
      yield* until("those that are in are answered", () => first.heard().endsWith("quick"))
      second.stream.destroy()
      yield* until("one has left", () => connections.counts.client === 1)
      const fourth = yield* connect(url)
      fourth.say(get("/quick"))
      yield* until("another one is in", () => fourth.heard().endsWith("quick"))
    }))

  it.live("still get an answer at /livez, because a supervisor would restart the server otherwise", () =>
    Effect.gen(function*() {
      const { connections, url } = yield* serving({ clientsMax: 1 })
      yield* connect(url)
      yield* until("one is in", () => connections.counts.client === 1)
      const probe = yield* connect(url)
      probe.say(get("/livez?verbose"))
      assert.match(yield* probe.closed, /^HTTP\/1.1 200 .*connection: close.*alive$/is)
      assert.deepInclude(connections.counts, { client: 1, surplus: 0, refused: 0 })
    }))

  it.live("may not become WebSockets either", () =>
    Effect.gen(function*() {
      const { connections, url } = yield* serving({ clientsMax: 1 })
      yield* connect(url)
      yield* until("one is in", () => connections.counts.client === 1)
      const second = yield* connect(url)
      second.say(upgrade("/rpc", "websocket"))
      yield* until("it is refused", () => refusedAs("TooManyConnections").test(second.heard()))
    }))

  it.live("take no place from servers of the cluster, which do not count as clients", () =>
    Effect.gen(function*() {
      const { connections, url } = yield* serving({ clientsMax: 1 })
      yield* connect(url)
      yield* until("one is in", () => connections.counts.client === 1)
      for (const peers of [1, 2]) {
        const peer = yield* connect(url)
        peer.say(upgrade("/raft", "titan-raft"))
        yield* until("it is answered", () => peer.heard().endsWith("for servers"))
        assert.deepInclude(connections.counts, { client: 1, surplus: 0, refused: 0 }, `${peers} peers`)
      }
      const client = yield* connect(url)
      client.say(get("/raft"))
      assert.match(yield* client.closed, refusedAs("TooManyConnections"))
    }))

  it.live("are closed if they send no request in time", () =>
    Effect.gen(function*() {
      const { connections, time, url } = yield* serving({ clientsMax: 1, surplusMs: 500 })
      const first = yield* connect(url)
      yield* until("one is in", () => connections.counts.client === 1)
      const silent = yield* connect(url)
      yield* until("another one is there", () => connections.counts.surplus === 1)
      time.nowMs = 499
      connections.sweep()
      assert.deepInclude(connections.counts, { surplus: 1, refused: 0 })
      time.nowMs = 500
      connections.sweep()
      assert.strictEqual(yield* silent.closed, "")
      assert.isFalse(first.isClosed())
      assert.deepInclude(connections.counts, { client: 1, surplus: 0, refused: 1 })
    }))

  it.live("are closed, the oldest first, if there are too many of them", () =>
    Effect.gen(function*() {
      const { connections, url } = yield* serving({ clientsMax: 1, reserve: 4 })
      yield* connect(url)
      const ends = yield* Effect.forEach(
        [1, 2, 3],
        (n) =>
          Effect.tap(
            connect(url),
            () => until("it is there", () => connections.counts.surplus + connections.counts.refused === n)
          )
      )
      yield* until("two are left", () => connections.counts.surplus === 2)
      assert.strictEqual(yield* ends[0]?.closed ?? Effect.succeed("?"), "")
      assert.deepStrictEqual(ends.map((end) => end.isClosed()), [true, false, false])
      assert.strictEqual(connections.counts.refused, 1)
    }))

  it.live("are recognized over TLS, too", () =>
    Effect.gen(function*() {
      const psk = { psk: Buffer.from("0123456789abcdef"), identity: "test" }
      const secure = { ciphers: "PSK-AES128-GCM-SHA256", maxVersion: "TLSv1.2" } as const
      const { connections, url } = yield* serving(
        { clientsMax: 1 },
        () => Https.createServer({ ...secure, pskCallback: () => psk.psk })
      )
      const call = Effect.acquireRelease(
        Effect.sync(() =>
          Tls.connect({
            ...secure,
            port: Number(new URL(url).port),
            host: "127.0.0.1",
            pskCallback: () => psk,
            checkServerIdentity: () => undefined
          })
        ),
        (socket) => Effect.sync(() => void socket.destroy())
      ).pipe(Effect.flatMap(endOf))
      const first = yield* call
      first.say(get("/quick"))
      yield* until("one is in", () => first.heard().endsWith("quick"))
      const second = yield* call
      second.say(get("/quick"))
      assert.match(yield* second.closed, refusedAs("TooManyConnections"))
      const peer = yield* call
      peer.say(upgrade("/raft", "titan-raft"))
      yield* until("a server is answered", () => peer.heard().endsWith("for servers"))
      first.stream.destroy()
      yield* until("its place is free", () => connections.counts.client === 0)
    }))
})

describe("an HTTP connection", () => {
  it.live("has a limited number of requests in flight: one more is refused and ends it, once the others are answered", () =>
    Effect.gen(function*() {
      const { asked, letGo, url } = yield* serving({ requestsMax: 3 })
      const end = yield* connect(url)
      end.say(get("/held").repeat(4))
      yield* until("three are under way", () => asked.held === 3)
      yield* letGo
      const heard = yield* end.closed
      assert.deepStrictEqual(heard.match(/held$|held(?=HTTP)|"_tag":"Overloaded"/g), [
        "held",
        "held",
        "held",
        `"_tag":"Overloaded"`
      ])
      assert.strictEqual(asked.held, 3)
    }))

  it.live("may have any number of requests, one after the other", () =>
    Effect.gen(function*() {
      const { url } = yield* serving({ requestsMax: 1 })
      const end = yield* connect(url)
      for (let times = 1; times <= 5; times++) {
        end.say(get("/quick"))
        yield* until("it is answered", () => end.heard().split("quick").length === times + 1)
      }
    }))
})

describe("a client that reads none of a large answer", () => {
  it.live("is disconnected when nothing has moved for long enough, and others are not", () =>
    Effect.gen(function*() {
      const { connections, url } = yield* serving({ stalledMs: 200 })
      const deaf = yield* connect(url)
      const idle = yield* connect(url)
      deaf.stream.pause()
      deaf.say(get("/large"))
      yield* until("it is cut", () => {
        connections.sweep()
        return connections.counts.cut === 1
      })
      idle.say(get("/quick"))
      yield* until("another one is answered", () => idle.heard().endsWith("quick"))
      deaf.stream.resume()
      assert.isBelow((yield* deaf.closed).length, largeBytes)
    }))

  it.live("is disconnected at once if too much waits for all clients, and those with less stay", () =>
    Effect.gen(function*() {
      const { connections, url } = yield* serving({ unreadBytesMax: largeBytes / 2 })
      const deaf = yield* connect(url)
      const idle = yield* connect(url)
      deaf.stream.pause()
      deaf.say(get("/large"))
      yield* until("it is cut", () => {
        connections.sweep()
        return connections.counts.cut === 1
      })
      idle.say(get("/quick"))
      yield* until("another one is answered", () => idle.heard().endsWith("quick"))
    }))
})

describe("requests that never end", () => {
  it.live("close the connections with the largest ones if they take too much in total", () =>
    Effect.gen(function*() {
      const { connections, url } = yield* serving({ incompleteBytesMax: 4 * oneMiB })
      const head = `PUT /body HTTP/1.1\r\nhost: x\r\ncontent-length: ${8 * oneMiB}\r\n\r\n`
      const large = yield* connect(url)
      const small = yield* connect(url)
      const whole = yield* connect(url)
      large.say(head + "x".repeat(5 * oneMiB))
      small.say(`${head}x`)
      whole.say(head + "x".repeat(8 * oneMiB))
      yield* until("one is answered", () => whole.heard().endsWith("all of it"))
      yield* until("another one is cut", () => {
        connections.sweep()
        return large.isClosed()
      })
      connections.sweep()
      assert.deepInclude(connections.counts, { client: 2, cut: 1 })
      assert.isFalse(small.isClosed())
    }))
})

describe("a connection with an unfinished request", () => {
  const hasty = { headersTimeout: 100, requestTimeout: 200, keepAliveTimeout: 100, connectionsCheckingInterval: 20 }
  const sent = {
    "says nothing at all": "",
    "sends its head slowly": "GET /quick HTTP/1.1\r\nhost:",
    "sends its body slowly": "GET /held HTTP/1.1\r\nhost: x\r\ncontent-length: 100\r\n\r\nslow",
    "is left open after an answer": get("/quick")
  }
  for (const [what, text] of Object.entries(sent)) {
    it.live(`is closed if it ${what}`, () =>
      Effect.gen(function*() {
        const { url } = yield* serving({}, () => createServer({ ...ConnectionLimits.serverOptions, ...hasty }))
        const end = yield* connect(url)
        end.say(text)
        const heard = yield* end.closed
        if (text !== "" && !text.startsWith(get("/quick"))) assert.match(heard, /^HTTP\/1.1 408 /)
      }))
  }
})
