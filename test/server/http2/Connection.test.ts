/** Connections of Node's client for HTTP/2, and of clients that make mistakes. */
import { assert, describe, it } from "@effect/vitest"
import * as Effect from "effect/Effect"
import * as Fiber from "effect/Fiber"
import { Buffer } from "node:buffer"
import * as Http2 from "node:http2"
import * as Net from "node:net"
import { type Accept, Connection } from "../../../src/server/http2/Connection.ts"
import { FramePacing } from "../../../src/server/http2/FramePacing.ts"
import { errors, flags, make, makeSettings, numbers, types } from "../../../src/server/http2/Frames.ts"
import * as Hpack from "../../../src/server/http2/Hpack.ts"
import { MemoryBudget } from "../../../src/server/http2/MemoryBudget.ts"
import type { Receiver, Stream } from "../../../src/server/http2/Streams.ts"
import { freePorts } from "../../processes/LocalCluster.ts"

const started = Hpack.encode({ ":status": "200" })
const ended = Hpack.encode({ done: "yes" })

/** Sends each request back, with its path in a header. */
const echo = (headers: Hpack.Headers, stream: Stream): Receiver => {
  const parts: Array<Buffer> = []
  return {
    onData: (bytes) => {
      parts.push(bytes)
      stream.consumed(bytes.length)
    },
    onEnd: () =>
      stream.respond(Hpack.encode({ ":status": "200", path: headers.get(":path") ?? "" }), Buffer.concat(parts), ended),
    onReset: () => {}
  }
}

const listen = Effect.fnUntraced(
  function*(accept: Accept = echo, held = new MemoryBudget(Infinity), turns = new FramePacing()) {
    const port = yield* freePorts(1)
    const connections: Array<Connection> = []
    const server = Net.createServer((socket) => {
      socket.on("error", () => {})
      connections.push(new Connection(socket, accept, held.count(socket), turns))
    })
    yield* Effect.acquireRelease(
      Effect.callback<void>((resume) => void server.listen(port, "127.0.0.1", () => resume(Effect.void))),
      () => Effect.sync(() => server.close())
    )
    return { port, connections }
  }
)

const connect = (port: number, options: Http2.ClientSessionOptions = {}) =>
  Effect.acquireRelease(
    Effect.sync(() => Http2.connect(`http://127.0.0.1:${port}`, options).on("error", () => {})),
    (session) => Effect.sync(() => session.destroy())
  )

/** Returns the body of the response with its headers and trailers. */
const post = (session: Http2.ClientHttp2Session, path: string, body: Buffer) =>
  Effect.callback<{ readonly body: Buffer; readonly headers: Record<string, unknown> }, Error>((resume) => {
    const parts: Array<Buffer> = []
    let headers = {}
    const add = (more: object) => headers = { ...headers, ...more }
    const stream = session.request({ ":method": "POST", ":path": path }).on("response", add).on("trailers", add)
    stream.on("data", (part: Buffer) => parts.push(part)).on("error", (error) => resume(Effect.fail(error)))
    stream.on("end", () => resume(Effect.succeed({ body: Buffer.concat(parts), headers }))).end(body)
  })

describe("a connection of HTTP/2", () => {
  it.live("carries short and long requests at the same time", () =>
    Effect.gen(function*() {
      const { port } = yield* listen()
      const session = yield* connect(port)
      yield* Effect.forEach([0, 1, 100, 16_384, 16_385, 5_000_000, 3], (length) =>
        Effect.gen(function*() {
          const body = Buffer.alloc(length, `${length} `)
          const answer = yield* post(session, `/${length}`, body)
          assert.isTrue(answer.body.equals(body))
          assert.deepInclude(answer.headers, { ":status": 200, path: `/${length}`, done: "yes" })
        }), { concurrency: "unbounded" })
    }))

  it.live("works with clients that remember no headers", () =>
    Effect.gen(function*() {
      const session = yield* connect((yield* listen()).port, { settings: { headerTableSize: 0 } })
      for (const text of ["a", "b"]) {
        assert.strictEqual((yield* post(session, "/", Buffer.from(text))).body.toString(), text)
      }
    }))

  it.live("waits while a client does not read a response, and goes on with others", () =>
    Effect.gen(function*() {
      const sent: Array<number> = []
      const { port } = yield* listen((headers, stream) => {
        if (headers.get(":path") !== "/long") return echo(headers, stream)
        stream.begin(started)
        for (const part of [1, 2, 3]) stream.write(Buffer.alloc(50_000), () => sent.push(part))
        stream.end(ended)
        return echo(headers, stream)
      })
      const session = yield* connect(port)
      const long = session.request({ ":method": "POST", ":path": "/long" })
      yield* Effect.promise(() => new Promise((resolve) => long.once("response", resolve)))
      assert.strictEqual((yield* post(session, "/", Buffer.from("other"))).body.toString(), "other")
      assert.deepStrictEqual(sent, [1])
      let length = 0
      long.on("data", (part) => void (length += part.length))
      yield* Effect.promise(() => new Promise((resolve) => long.once("end", resolve)))
      assert.deepStrictEqual([length, sent], [150_000, [1, 2, 3]])
    }))

  it.live("tells of requests that are cancelled, and of all requests when it ends", () =>
    Effect.gen(function*() {
      const seen = new Map<string, () => void>()
      const { port } = yield* listen((headers, stream) => {
        const path = headers.get(":path") ?? ""
        stream.begin(started)
        return { ...echo(headers, stream), onEnd: () => {}, onReset: () => seen.get(path)?.() }
      })
      const session = yield* connect(port)
      const open = (path: string) =>
        Effect.callback<{ readonly stream: Http2.ClientHttp2Stream; readonly reset: Promise<void> }>((resume) => {
          const reset = new Promise<void>((resolve) => seen.set(path, resolve))
          const stream = session.request({ ":method": "POST", ":path": path }).on("error", () => {})
          stream.once("response", () => resume(Effect.succeed({ stream, reset })))
        })
      const first = yield* open("/a")
      const second = yield* open("/b")
      first.stream.close(Http2.constants.NGHTTP2_CANCEL)
      yield* Effect.promise(() => first.reset)
      session.destroy()
      yield* Effect.promise(() => second.reset)
    }))

  it.live("sends what waits for a stream when its client changes the settings", () =>
    Effect.gen(function*() {
      const { port } = yield* listen()
      const session = yield* connect(port, { settings: { initialWindowSize: 0 } })
      const answered = yield* Effect.forkChild(post(session, "/", Buffer.alloc(100_000)), { startImmediately: true })
      yield* Effect.promise(() => new Promise((resolve) => session.once("stream", resolve).ping(resolve)))
      session.settings({ initialWindowSize: 1000 })
      session.settings({ initialWindowSize: 200_000 })
      assert.strictEqual((yield* Fiber.join(answered)).body.length, 100_000)
    }))

  it.live("is closed if its client leaves more requests incomplete than all clients may", () =>
    Effect.gen(function*() {
      const { port } = yield* listen((_headers, stream) => {
        let held = 0
        return { onData: (bytes) => stream.holds(held += bytes.length), onEnd: () => {}, onReset: () => {} }
      }, new MemoryBudget(100_000))
      const session = yield* connect(port)
      const closed = new Promise((resolve) => session.once("close", resolve))
      for (let i = 0; i < 3; i++) {
        session.request({ ":method": "POST", ":path": "/" }).on("error", () => {}).write(Buffer.alloc(40_000))
      }
      yield* Effect.promise(() => closed)
    }))

  it.live("is closed if its client leaves more data unread than all clients may", () =>
    Effect.gen(function*() {
      const { port } = yield* listen(echo, new MemoryBudget(1_000_000))
      const greedy = yield* connect(port)
      const modest = yield* connect(port)
      const closed = new Promise((resolve) => greedy.once("close", resolve))
      const ask = (session: Http2.ClientHttp2Session, length: number) =>
        void session.request({ ":method": "POST", ":path": "/" }).on("error", () => {}).end(Buffer.alloc(length))
      ask(modest, 300_000)
      for (let i = 0; i < 3; i++) ask(greedy, 400_000)
      yield* Effect.promise(() => closed)
      assert.strictEqual((yield* post(modest, "/", Buffer.from("a"))).body.toString(), "a")
    }))

  it.live("ends after the requests in flight once its server leaves", () =>
    Effect.gen(function*() {
      let answer = () => {}
      const { connections, port } = yield* listen((headers, stream) => {
        const receiver = echo(headers, stream)
        return { ...receiver, onEnd: () => void (answer = receiver.onEnd) }
      })
      const session = yield* connect(port)
      const leaving = Effect.gen(function*() {
        const refused = new Promise((resolve) => session.once("goaway", resolve))
        connections[0]?.leave()
        yield* Effect.promise(() => refused)
        answer()
      })
      const isAsked = Effect.suspend(() => answer.name === "onEnd" ? Effect.void : Effect.fail("not yet"))
      const [{ body }] = yield* Effect.all([
        post(session, "/", Buffer.from("a")),
        Effect.andThen(Effect.eventually(isAsked), leaving)
      ], { concurrency: 2 })
      assert.strictEqual(body.toString(), "a")
      if (!session.closed) yield* Effect.promise(() => new Promise((resolve) => session.once("close", resolve)))
    }))
})

const preface = Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")
const block = Hpack.encode({ ":method": "POST", ":path": "/raw" })
const { continuation, data, goAway, headers, ping, pushPromise, reset, settings, windowUpdate } = types
const { endHeaders, endStream, padded, priority } = flags

/** Sends bytes, and returns the frames of the answer until one has the type `last`. */
const exchange = (port: number, last: number, ...sent: ReadonlyArray<Buffer>) =>
  Effect.callback<ReadonlyArray<{ readonly type: number; readonly payload: Buffer }>>((resume) => {
    let received = Buffer.alloc(0)
    const socket = Net.connect(port, "127.0.0.1", () => socket.write(Buffer.concat(sent)))
    socket.on("error", () => {}).on("data", (more: Buffer) => {
      received = Buffer.concat([received, more])
      const frames = []
      for (let at = 0; received.length >= at + 9;) {
        const end = at + 9 + received.readUIntBE(at, 3)
        if (end > received.length) break
        frames.push({ type: received.readUInt8(at + 3), payload: received.subarray(at + 9, end) })
        at = end
      }
      if (!frames.some(({ type }) => type === last)) return
      socket.destroy()
      resume(Effect.succeed(frames))
    })
  })

describe("frames", () => {
  it.live("answer a ping at once, and Go's bandwidth ping after the next response", () =>
    Effect.gen(function*() {
      const { port } = yield* listen()
      const request = make(headers, endHeaders | endStream, 1, block)
      const orderWith = (payload: Buffer) =>
        Effect.map(exchange(port, data, preface, make(ping, 0, 0, payload), request), (frames) => {
          assert.deepStrictEqual(frames.find(({ type }) => type === ping)?.payload, payload)
          return frames.map(({ type }) => type).filter((type) => type === ping || type === data)
        })
      assert.deepStrictEqual(yield* orderWith(Buffer.alloc(8)), [ping, data])
      assert.deepStrictEqual(yield* orderWith(Buffer.from([2, 4, 16, 16, 9, 14, 7, 7])), [data, ping])
    }))

  it.live("may have padding, priorities and headers in several parts, and arrive byte by byte", () =>
    Effect.gen(function*() {
      const { port } = yield* listen()
      const request = Buffer.concat([
        preface,
        makeSettings([]),
        make(headers, padded | priority, 1, Buffer.from([2, 0, 0, 0, 0, 9]), block.subarray(0, 5), Buffer.alloc(2)),
        make(continuation, 0, 1, block.subarray(5, 9)),
        make(continuation, endHeaders, 1, block.subarray(9)),
        make(99, 0, 1, Buffer.from("unknown")),
        make(data, padded | endStream, 1, Buffer.from([1]), Buffer.from("text"), Buffer.alloc(1))
      ])
      const whole = yield* exchange(port, data, request)
      assert.strictEqual(whole.find(({ type }) => type === data)?.payload.toString(), "text")
      const socket = Net.connect(port, "127.0.0.1")
      const answered = new Promise<void>((resolve) =>
        socket.setNoDelay(true).on("data", (bytes) => bytes.includes("text") ? resolve() : undefined)
      )
      for (const byte of request) {
        socket.write(Buffer.of(byte))
        yield* Effect.yieldNow
      }
      yield* Effect.promise(() => answered)
      socket.destroy()
    }))

  const open = make(headers, endHeaders, 1, block)
  const mistakes = [
    ["another protocol", errors.protocol, [Buffer.from("GET / HTTP/1.1\r\nHost: a\r\n\r\n")]],
    ["a frame that is too long", errors.frameSize, [preface, Buffer.from([0, 0x40, 1, data, 0, 0, 0, 0, 1])]],
    ["settings of the wrong length", errors.frameSize, [preface, make(settings, 0, 0, Buffer.alloc(5))]],
    ["a window that is too large", errors.flowControl, [preface, makeSettings([[4, 2 ** 31]])]],
    ["permission for no data", errors.flowControl, [preface, make(windowUpdate, 0, 0, numbers(0))]],
    ["a ping of the wrong length", errors.frameSize, [preface, make(ping, 0, 0, Buffer.alloc(7))]],
    ["data for no request", errors.protocol, [preface, make(data, 0, 1, Buffer.from("a"))]],
    ["the end of no request", errors.protocol, [preface, make(reset, 0, 3, numbers(8))]],
    ["a request with an even number", errors.protocol, [preface, make(headers, endHeaders, 2, block)]],
    ["headers that refer to nothing", errors.compression, [preface, make(headers, endHeaders, 1, Buffer.of(0xff, 0))]],
    ["another frame between parts of headers", errors.protocol, [preface, make(headers, 0, 1, block), open]],
    ["headers that continue nothing", errors.protocol, [preface, make(continuation, endHeaders, 1, block)]],
    [
      "headers without an end",
      errors.enhanceYourCalm,
      [preface, make(headers, 0, 1), ...Array.from({ length: 8000 }, () => make(continuation, 0, 1))]
    ],
    ["a request without a stream", errors.protocol, [preface, make(headers, endHeaders, 0, block)]],
    ["settings for a stream", errors.protocol, [preface, make(settings, 0, 1)]],
    ["a ping for a stream", errors.protocol, [preface, make(ping, 0, 1, Buffer.alloc(8))]],
    ["half a priority", errors.frameSize, [preface, make(headers, endHeaders | priority, 1, Buffer.alloc(4))]],
    ["only padding", errors.protocol, [preface, open, make(data, padded, 1, Buffer.from([3, 0]))]],
    ["a response of its own", errors.protocol, [preface, make(pushPromise, endHeaders, 1, block)]]
  ] as const
  it.live.each(mistakes)("end the connection with the reason after %s", ([, code, sent]) =>
    Effect.gen(function*() {
      const frames = yield* exchange((yield* listen()).port, goAway, ...sent)
      assert.strictEqual(frames.find(({ type }) => type === goAway)?.payload.readUInt32BE(4), code)
    }))

  const ended = make(headers, endHeaders | endStream, 1, block)
  it.live.each(
    [
      ["data after the end of the request", [ended, make(data, 0, 1, Buffer.alloc(1))]],
      ["a second request on the stream", [open, open]],
      ["permission for no data", [open, make(windowUpdate, 0, 1, numbers(0))]],
      ["a mistake that ends the connection", [open, make(ping, 0, 0)]]
    ] as const
  )("cancel a request after %s", ([, sent]) =>
    Effect.gen(function*() {
      let cancel = () => {}
      const cancelled = new Promise<void>((resolve) => void (cancel = resolve))
      const { port } = yield* listen(() => ({ onData: () => {}, onEnd: () => {}, onReset: cancel }))
      const socket = Net.connect(port, "127.0.0.1", () => socket.write(Buffer.concat([preface, ...sent])))
      yield* Effect.promise(() => cancelled)
      socket.destroy()
    }))

  /** Counts the turns of the event loop in which `count` is called. */
  const countTurns = () => {
    const turns = new Set<object>()
    let turn = {}
    const count = () => {
      if (!turns.has(turn)) setImmediate(() => turn = {})
      turns.add(turn)
    }
    return { turns, count }
  }

  /** Each reading of the clock ends a turn. */
  const shortTurns = () => {
    let nowMs = 0
    return new FramePacing(() => nowMs += 10)
  }

  it.live("cancel many requests in several turns of the event loop when their client is gone", () =>
    Effect.gen(function*() {
      const { count, turns } = countTurns()
      let finish = () => {}
      let left = 200
      const allCancelled = new Promise<void>((resolve) => void (finish = resolve))
      const accept: Accept = () => ({
        onData: () => {},
        onEnd: () => {},
        onReset: () => {
          count()
          if (--left === 0) finish()
        }
      })
      const { port } = yield* listen(accept, new MemoryBudget(Infinity), shortTurns())
      const requests = Array.from({ length: left }, (_, i) => make(headers, endHeaders | endStream, 2 * i + 1, block))
      yield* exchange(port, ping, preface, ...requests, make(ping, 0, 0, Buffer.alloc(8)))
      yield* Effect.promise(() => allCancelled)
      assert.isAbove(turns.size, 1)
    }))

  it.live("are taken in several turns of the event loop if there are many", () =>
    Effect.gen(function*() {
      const { count, turns } = countTurns()
      const accept: Accept = (headers, stream) => {
        count()
        return echo(headers, stream)
      }
      const { port } = yield* listen(accept, new MemoryBudget(Infinity), shortTurns())
      const requests = Array.from({ length: 200 }, (_, i) => make(headers, endHeaders | endStream, 2 * i + 1, block))
      const frames = yield* exchange(port, ping, preface, ...requests, make(ping, 0, 0, Buffer.alloc(8)))
      assert.lengthOf(frames.filter(({ type }) => type === headers), 400)
      assert.isAbove(turns.size, 1)
    }))

  it.live("don't complete a request that is already answered", () =>
    Effect.gen(function*() {
      let completed = 0
      const { port } = yield* listen((_headers, stream) => ({
        onData: () => stream.end(started),
        onEnd: () => void completed++,
        onReset: () => {}
      }))
      yield* exchange(port, reset, preface, open, make(data, endStream, 1, Buffer.alloc(1)))
      assert.strictEqual(completed, 0)
    }))

  it.live("end the connection if a client sends more than is permitted", () =>
    Effect.gen(function*() {
      const { port } = yield* listen((headers, stream) => ({ ...echo(headers, stream), onData: () => {} }))
      const part = make(data, 0, 1, Buffer.alloc(16_384))
      const frames = yield* exchange(port, goAway, preface, open, ...Array.from({ length: 65 }, () => part))
      assert.strictEqual(frames.find(({ type }) => type === goAway)?.payload.readUInt32BE(4), errors.flowControl)
    }))
})
