/**
 * Both ends of a *bare* connection between two servers, which uses neither WebSockets nor RPC. It
 * begins as an HTTP request for `/raft`, is upgraded, and then carries the frames of
 * `PeerFrames.ts`.
 */
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Data from "effect/Data"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as HttpClientRequest from "effect/http/HttpClientRequest"
import * as Schema from "effect/Schema"
import * as Socket from "effect/socket/Socket"
import type { X509Certificate } from "node:crypto"
import * as Net from "node:net"
import type { Duplex } from "node:stream"
import * as Eager from "../../../services/scheduling/Eager.ts"
import { monotonicMs } from "../../../services/time/MonotonicClock.ts"
import * as NodeHttpClient from "../../http/platform/NodeHttpClient.ts"
import * as StreamReads from "../../http/StreamReads.ts"
import * as WebSocketRoute from "../../http/WebSocketRoute.ts"
import { countBytes } from "../../wire/Buffers.ts"
import type { InboundPeers } from "./InboundPeers.ts"
import { KeepAlive, watch } from "./KeepAlive.ts"
import { agentOptions, type ConnectOptions, describe, parseAddress, type PeerConnection } from "./PeerConnection.ts"
import * as PeerFrames from "./PeerFrames.ts"
import * as PeerRpc from "./PeerRpc.ts"

const { kinds } = PeerFrames

/** Returns functions that convert values of `schema` to and from the JSON body of a frame. */
const bodies = <S extends Schema.Codec<unknown, unknown>>(schema: S) => {
  const json = Schema.fromJsonString(Schema.toCodecJson(schema))
  const encode = Schema.encodeSync(json)
  const decode = Schema.decodeUnknownEffect(json)
  return {
    encode: (value: S["Type"]) => new TextEncoder().encode(encode(value)),
    decode: (body: Uint8Array) => Effect.suspend(() => decode(new TextDecoder().decode(body)))
  }
}

const hellos = bodies(PeerRpc.Hello.payloadSchema)
const welcomes = bodies(PeerRpc.Welcome)
const refusals = bodies(PeerRpc.Refused)

/** The other side violates the protocol. */
class Unexpected extends Data.TaggedError("Unexpected")<{ readonly message: string }> {}

type Handling = Effect.Effect<void, unknown> | undefined

/** Handles a frame. Returns `undefined` if no work remains, or an effect that finishes the work. */
type Handle = (frame: PeerFrames.Frame) => Handling

/** The frames that have arrived on a connection and are not handled yet. */
class Arrived {
  readonly reader: PeerFrames.Reader
  readonly #waiting: Array<PeerFrames.Frame> = []

  constructor(bodyBytesMax: number) {
    this.reader = new PeerFrames.Reader(bodyBytesMax)
  }

  /** Queues the frames that `chunk` completes. Returns a failure if the bytes are invalid. */
  add(chunk: Uint8Array): Effect.Effect<never, Unexpected> | undefined {
    const read = this.reader.read(chunk)
    if ("problem" in read) return Effect.fail(new Unexpected({ message: read.problem }))
    this.#waiting.push(...read)
    return undefined
  }

  next(): PeerFrames.Frame | undefined {
    return this.#waiting.shift()
  }

  /** Handles frames in order, up to the first one that needs an effect. Returns that effect. */
  handle(handle: Handle): Handling {
    for (let frame = this.next(); frame !== undefined; frame = this.next()) {
      const handling = handle(frame)
      if (handling !== undefined) return handling
    }
    return undefined
  }

  /**
   * Handles the frames of `stream` as they arrive. When `handle` returns an effect for a frame,
   * stops reading and runs that effect.
   */
  handleAll(stream: Duplex, handle: Handle, ended: Effect.Effect<void, unknown>): Effect.Effect<void, unknown> {
    return StreamReads.forEachChunk(stream, (chunk) => this.add(chunk) ?? this.handle(handle), ended, () => true)
  }
}

const write = (writer: Socket.Writer, kind: number, body: ReadonlyArray<Uint8Array>) =>
  countBytes(body) <= PeerFrames.joinedBytesMax
    ? writer.write(PeerFrames.encodeJoined(kind, body))
    : writer.writeAll(PeerFrames.encode(kind, ...body))

/**
 * Reads and writes frames on a connection, and closes the connection when the scope ends. Closing
 * does not wait for unsent bytes, because a peer that does not read could keep them in memory
 * indefinitely.
 */
const framed = Effect.fnUntraced(function*(socket: Socket.Socket, bodyBytesMax: number) {
  const pull = yield* Socket.readerBytes(socket)
  const writer = yield* socket.writer
  yield* Effect.addFinalizer(() => Effect.ignore(writer.write(new Socket.CloseEvent(1000))))
  const arrived = new Arrived(bodyBytesMax)
  const more = Effect.flatMap(pull, (chunks): Effect.Effect<void, Unexpected> => {
    for (const chunk of chunks) {
      const problem = arrived.add(chunk)
      if (problem !== undefined) return problem
    }
    return Effect.void
  })
  return {
    reader: arrived.reader,
    send: (kind: number, ...body: ReadonlyArray<Uint8Array>) => write(writer, kind, body),
    /** Waits for the first frame of the connection. */
    first: Effect.suspend(() => {
      let found: PeerFrames.Frame | undefined
      const search = Effect.whileLoop({
        while: () => (found = arrived.next()) === undefined,
        body: () => more,
        step: () => {}
      })
      return Effect.map(search, () => found)
    }),
    /**
     * Passes the frames to `handle` one after the other, until the connection ends. For a
     * connection with many frames, pass the Node stream behind the socket as `stream`, to read from
     * it directly.
     */
    forEach: (handle: Handle, stream?: Duplex) =>
      Effect.whileLoop({
        while: () => true,
        // When the stream has ended, `more` fails with the reason why the connection closed.
        body: () => arrived.handle(handle) ?? (stream === undefined ? more : arrived.handleAll(stream, handle, more)),
        step: () => {}
      }),
    /**
     * Returns once the other side has closed the connection. Ignores everything that it sends until
     * then.
     */
    ended: Effect.ignore(Effect.forever(pull))
  }
})

const unexpected = (kind: number | undefined) => new Unexpected({ message: `a frame of kind ${kind} is out of place` })

/** Fails with the refusal in `frame`, or with `Unexpected` if it is another frame. */
const refusalOr = (frame: PeerFrames.Frame | undefined): Effect.Effect<never, unknown> =>
  frame?.kind === kinds.refused
    ? Effect.flatMap(refusals.decode(frame.body), Effect.fail)
    : Effect.fail(unexpected(frame?.kind))

/**
 * Connects to `options.url` and upgrades the connection. Returns its socket and its Node stream.
 */
const open = Effect.fnUntraced(function*(options: ConnectOptions) {
  const { httpUrl: url } = yield* parseAddress(options)
  let stream: Duplex | undefined
  const client = yield* NodeHttpClient.make(agentOptions(options), (opened) => void (stream = opened))
  const response = yield* client.execute(HttpClientRequest.upgrade(HttpClientRequest.get(url), PeerFrames.protocol))
  // Nagle's algorithm would delay some messages by 40 ms.
  if (stream instanceof Net.Socket) stream.setNoDelay(true)
  return { socket: yield* response.upgrade, stream }
})

/**
 * Writes a short frame directly to the stream, without a fiber, unless earlier bytes are still
 * unsent. Returns true if it wrote the frame.
 */
const writeAtOnce = (stream: Duplex | undefined, kind: number, body: ReadonlyArray<Uint8Array>): boolean => {
  if (stream?.writable !== true || stream.writableLength > 0) return false
  if (countBytes(body) > PeerFrames.joinedBytesMax) return false
  stream.write(PeerFrames.encodeJoined(kind, body))
  return true
}

/** Replaces the error of a closed socket with a plain message for the log. */
const ending = (cause: Cause.Cause<unknown>): Cause.Cause<unknown> => {
  const error = Cause.squash(cause)
  const isClosed = Socket.isSocketError(error) && error.reason._tag === "SocketCloseError"
  return isClosed ? Cause.fail("the connection closed") : cause
}

/** Implements `PeerConnection.Connect`. */
export const connect = Effect.fnUntraced(function*(options: ConnectOptions) {
  const clock = yield* Clock.Clock
  const now = () => monotonicMs(clock)
  const broken = Deferred.makeUnsafe<never, unknown>()
  const { socket, stream } = yield* Effect.timeout(open(options), options.connectTimeoutMs)
  const { first, forEach, send } = yield* framed(socket, WebSocketRoute.frameBytesMax)
  yield* send(kinds.hello, hellos.encode(options.hello))
  const answer = yield* first
  if (answer?.kind !== kinds.welcome) return yield* refusalOr(answer)
  const welcome = yield* welcomes.decode(answer.body)
  const hearing = new KeepAlive(options, now())
  const ask = (messages: ReadonlyArray<Uint8Array> = []) =>
    Effect.suspend(() => {
      const heard = Deferred.await(hearing.ask(now()))
      return writeAtOnce(stream, kinds.asking, messages)
        ? heard
        : Effect.andThen(send(kinds.asking, ...messages), heard)
    })
  const hear = forEach((frame) => {
    const { askedMs } = hearing
    if (frame.kind !== kinds.heard || askedMs === undefined) return refusalOr(frame)
    const theirMs = PeerFrames.decodeTime(frame.body)
    const answeredMs = clock.currentTimeMillisUnsafe()
    if (theirMs !== undefined) options.onClock?.({ askedMs: answeredMs - (now() - askedMs), theirMs, answeredMs })
    hearing.heard(now())
    return undefined
  }, stream)
  yield* Effect.raceFirst(hear, watch(hearing, now, ask)).pipe(
    Effect.onExit((exit) =>
      Effect.sync(() => {
        const end = Exit.failCause(Exit.isFailure(exit) ? ending(exit.cause) : Cause.fail("the connection closed"))
        hearing.end(end)
        Deferred.doneUnsafe(broken, end)
      })
    ),
    Effect.forkScoped
  )
  return {
    protocol: "frames",
    welcome,
    broken,
    deliver: ask,
    notify: Eager.lazy((messages) =>
      writeAtOnce(stream, kinds.messages, messages) ? Effect.void : send(kinds.messages, ...messages)
    )
  } satisfies PeerConnection
}, (effect, options) => Effect.timeout(effect, options.connectTimeoutMs * 2))

/** The time that a refused caller has to read the reason, in milliseconds. */
const refusalMsMax = 1000

/**
 * Serves a caller until its connection ends. `UnidentifiedPeers.ts` closes the connections of
 * callers that stay silent.
 */
export const serve = (callers: InboundPeers) =>
  Effect.fnUntraced(function*(socket: Socket.Socket, certificate: X509Certificate | undefined, stream: Duplex) {
    const { ended, first, forEach, reader, send } = yield* framed(socket, PeerFrames.introductionBytesMax)
    const refuse = (refusal: PeerRpc.Refused) =>
      Effect.andThen(send(kinds.refused, refusals.encode(refusal)), ended).pipe(
        Effect.timeoutOption(refusalMsMax),
        Effect.andThen(Effect.fail(refusal))
      )
    const introduced = Effect.gen(function*() {
      const hello = yield* first
      return hello?.kind === kinds.hello ? yield* hellos.decode(hello.body) : yield* unexpected(hello?.kind)
    })
    // A server that shuts down ends its connections itself, which says nothing about the caller.
    const logFailure = (cause: Cause.Cause<unknown>): Effect.Effect<void> =>
      stream.writableEnded ? Effect.void : callers.logStranger(describe(ending(cause)))
    const greeting = yield* Effect.tapCause(introduced, logFailure)
    const { token, ...welcome } = yield* Effect.catch(callers.greet(greeting, certificate), refuse)
    reader.bodyBytesMax = WebSocketRoute.frameBytesMax
    yield* send(kinds.welcome, welcomes.encode(welcome))
    const hear = (messages: Uint8Array) => {
      const heard = callers.receive(token, messages)
      return heard === undefined ? undefined : Effect.catch(heard, refuse)
    }
    const clock = yield* Clock.Clock
    const acknowledge = (): Handling => {
      const time = PeerFrames.encodeTime(clock.currentTimeMillisUnsafe())
      return writeAtOnce(stream, kinds.heard, [time]) ? undefined : send(kinds.heard, time)
    }
    yield* forEach(({ body, kind }) => {
      switch (kind) {
        case kinds.messages:
          return hear(body)
        case kinds.asking: {
          const hearing = hear(body)
          return hearing === undefined ? acknowledge() : Effect.andThen(hearing, () => acknowledge() ?? Effect.void)
        }
        default:
          return Effect.fail(unexpected(kind))
      }
    }, stream)
  }, Effect.scoped)
