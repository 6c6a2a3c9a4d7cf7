/**
 * Fuzzes connections of gRPC clients with frames of HTTP/2 that fit together more or less. The
 * socket is a fake one, so that an exception belongs to its input.
 */
import * as Arbitrary from "effect/Arbitrary"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Schema from "effect/Schema"
import * as Stream from "effect/Stream"
import { Socket } from "node:net"
import * as Messages from "../../src/server/etcd/Messages.ts"
import { streaming, unary } from "../../src/server/etcd/Method.ts"
import * as GrpcMessages from "../../src/server/etcd/protocol/GrpcMessages.ts"
import * as GrpcServer from "../../src/server/etcd/protocol/GrpcServer.ts"
import * as Frames from "../../src/server/http2/Frames.ts"
import * as Hpack from "../../src/server/http2/Hpack.ts"
import { boundary, type Tally, wrong } from "./Fuzz.ts"
import { mutate, oddNumbers, Rarely, rarely, whole } from "./Mutation.ts"

const paths = ["/test/Once", "/test/Wait", "/test/Echo", "/test/None"] as const
const encodings = ["identity", "gzip", "strange"] as const

/** Mostly one of the requests before. See `idOf`. */
const Id = whole(0, 49)
const Odd = whole(0, oddNumbers.length - 1)

const Frame = Schema.Union([
  Schema.TaggedStruct("Request", {
    stream: Id,
    path: whole(0, paths.length - 1),
    encoding: whole(0, 9),
    isLast: Schema.Boolean
  }),
  Schema.TaggedStruct("Message", { stream: Id, bytes: whole(0, 40), missing: whole(0, 9), isLast: Schema.Boolean }),
  Schema.TaggedStruct("Reset", { stream: Id }),
  Schema.TaggedStruct("Window", { stream: Id, more: Odd }),
  Schema.TaggedStruct("Settings", { id: whole(0, 7), value: Odd }),
  Schema.TaggedStruct("Other", { type: whole(0, 11), flags: whole(0, 255), stream: Id, length: whole(0, 12) })
])
type Frame = typeof Frame.Type

const Input = Schema.Struct({
  frames: Schema.Array(Frame).check(Schema.isMaxLength(30)),
  mutations: Rarely,
  /** The length of the parts in which the bytes arrive. */
  part: whole(1, 2000)
})

/** Returns the connection, a stream that does not exist yet, or one of `opened` streams. */
const idOf = (stream: number, opened: number): number => {
  if (stream === 0) return 0
  return 2 * (stream === 1 ? opened : stream % opened) + 1
}

const encode = (frame: Frame, id: number): Buffer => {
  const { flags, make, makeSettings, numbers, types } = Frames
  switch (frame._tag) {
    case "Request": {
      const block = Hpack.encode({
        ":method": "POST",
        ":path": paths[frame.path] ?? "",
        "content-type": "application/grpc",
        "grpc-encoding": encodings[frame.encoding] ?? "identity"
      })
      return make(types.headers, flags.endHeaders | (frame.isLast ? flags.endStream : 0), id, block)
    }
    case "Message": {
      const message = GrpcMessages.encode(Buffer.alloc(frame.bytes)).subarray(frame.missing === 0 ? 1 : 0)
      return make(types.data, frame.isLast ? flags.endStream : 0, id, message)
    }
    case "Reset":
      return make(types.reset, 0, id, numbers(8))
    case "Window":
      return make(types.windowUpdate, 0, id, numbers((oddNumbers[frame.more] ?? 0) % 2 ** 32))
    case "Settings":
      return makeSettings([[frame.id, (oddNumbers[frame.value] ?? 0) % 2 ** 32]])
    case "Other":
      return make(frame.type, frame.flags, id, Buffer.alloc(frame.length))
  }
}

/** Each connection begins with two calls that last, so that most frames have a stream. */
const lasting = [1, 2].map((path): Frame => ({ _tag: "Request", stream: 0, path, encoding: 9, isLast: false }))

const encodeAll = (frames: ReadonlyArray<Frame>): Buffer => {
  let opened = lasting.length
  return Buffer.concat([
    ...lasting.map((frame, i) => encode(frame, 2 * i + 1)),
    ...frames.map((frame) => {
      if (frame._tag === "Settings") return encode(frame, 0)
      const isNew = frame._tag === "Request" && frame.stream > 5
      return encode(frame, isNew ? 2 * opened++ + 1 : idOf(frame.stream, opened))
    })
  ])
}

const described = {
  routes: [],
  request: Messages.HealthCheckRequest,
  response: Messages.HealthCheckRequest,
  needs: undefined
}

/** Keeps what the server writes. */
const makeSocket = () => {
  const written: Array<Uint8Array> = []
  const write = (bytes: Uint8Array): boolean => written.push(bytes) > 0
  const socket: Socket = Object.assign(new Socket(), { write, end: () => socket.destroy() })
  return { socket, written }
}

/** Returns why the server has ended the connection. */
const reasonIn = (written: ReadonlyArray<Uint8Array>): string | undefined => {
  const bytes = Buffer.concat(written)
  for (let at = 0; at < bytes.length;) {
    const end = at + Frames.headBytes + bytes.readUIntBE(at, 3)
    if (bytes[at + 3] === Frames.types.goAway) return bytes.toString("latin1", at + Frames.headBytes + 8, end)
    at = end
  }
  return undefined
}

const open = Effect.sync(() => {
  const calls = { running: 0 }
  const counted = Effect.acquireRelease(
    Effect.sync(() => void calls.running++),
    () => Effect.sync(() => void calls.running--)
  )
  const methods = [
    unary({ ...described, path: "/test/Once" }, (request) => Effect.scoped(Effect.as(counted, request))),
    unary({ ...described, path: "/test/Wait" }, () => Effect.scoped(Effect.andThen(counted, Effect.never))),
    streaming(
      { ...described, path: "/test/Echo", kind: "bidi" },
      (requests) => Stream.unwrap(Effect.as(counted, requests))
    )
  ]
  const server = GrpcServer.make(methods, (_needs, _header, use) => use(Object.create(null)), Context.empty())
  return ({ frames, mutations, part }: typeof Input.Type, tally: Tally) =>
    Effect.gen(function*() {
      const { socket, written } = makeSocket()
      server.connect(socket)
      const sent = mutate(encodeAll(frames), rarely(mutations), Buffer.alloc(9))
      const bytes = Buffer.concat([Buffer.from("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"), sent])
      for (let at = 0; at < bytes.length && !socket.destroyed; at += part) {
        socket.emit("data", bytes.subarray(at, at + part))
      }
      yield* Effect.yieldNow
      const reason = reasonIn(written)
      if (reason === undefined) tally.accept("answered")
      else tally.refuse(reason.replaceAll(/\d+/g, "N"))
      socket.destroy()
      for (let turns = 0; calls.running > 0 && turns < 100; turns++) yield* Effect.sleep(0)
      if (calls.running > 0) wrong(`${calls.running} calls run after the end of their connection`)
    })
})

export const grpc = boundary({
  name: "grpc",
  claim: "any frames are answered, or end the connection for a reason, and no call stays behind",
  casesInTest: 2000,
  isLive: false,
  weight: 1,
  sees: [
    "answered",
    "there is no stream N",
    "a frame has the wrong length",
    "headers are incomplete",
    "invalid window"
  ],
  inputs: Arbitrary.schema(Input),
  open
})
