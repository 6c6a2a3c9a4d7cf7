/** Serves the methods of the etcd v3 protocol over gRPC. */
import * as Cause from "effect/Cause"
import type * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as ErrorReporter from "effect/ErrorReporter"
import * as Exit from "effect/Exit"
import type * as Fiber from "effect/Fiber"
import * as Queue from "effect/Queue"
import * as Stream from "effect/Stream"
import type { Buffer } from "node:buffer"
import type { Socket } from "node:net"
import type { Team } from "../../../layers/teams/Teams.ts"
import { defaultOf } from "../../../services/options/MemoryLimits.ts"
import * as Http2 from "../../http2/Connection.ts"
import * as Hpack from "../../http2/Hpack.ts"
import { MemoryBudget } from "../../http2/MemoryBudget.ts"
import { nobody, type Receiver, type Stream as Http2Stream } from "../../http2/Streams.ts"
import type { Call } from "../Call.ts"
import { codes, EtcdError } from "../Errors.ts"
import { heldBytesMax, queuedBytesMax } from "../Limits.ts"
import { binary, type Method, type Streaming, type Unary } from "../Method.ts"
import * as Messages from "./GrpcMessages.ts"
import * as GrpcTimeout from "./GrpcTimeout.ts"

/**
 * Checks the token in a call's headers against `needs`, and runs `use` with the caller's
 * permissions. The `Call` is valid until `use` ends.
 */
export type Admit = <A>(
  needs: Method["needs"],
  header: (name: string) => string | undefined,
  use: (call: Call) => Effect.Effect<A, EtcdError>
) => Effect.Effect<A, EtcdError>

/** The status of a call that has ended. */
interface Status {
  readonly code: number
  readonly details: string
}

export const toStatus = (cause: Cause.Cause<EtcdError>): Status => {
  const error = Cause.squash(cause)
  if (error instanceof EtcdError) return { code: error.code, details: error.message }
  return Cause.hasInterruptsOnly(cause)
    ? { code: codes.cancelled, details: "the call was cancelled" }
    : { code: codes.internal, details: "the server failed at this call" }
}

const headers = { ":status": "200", "content-type": "application/grpc" }
const started = Hpack.encode(headers)
const succeeded = Hpack.encode({ "grpc-status": "0" })
const succeededWithoutMessage = Hpack.encode({ ...headers, "grpc-status": "0" })
const failed = { ...headers, "grpc-accept-encoding": Messages.encodings }

/**
 * An error's text is cut to this many characters, because it is sent in a header, and clients
 * refuse headers of more than 8 KiB.
 */
const detailsMax = 800

const fail = (stream: Http2Stream, { code, details }: Status, isStarted = false): void => {
  const message = encodeURI(details.slice(0, detailsMax).toWellFormed())
  const status = { "grpc-status": String(code), "grpc-message": message }
  stream.end(Hpack.encode(isStarted ? status : { ...failed, ...status }))
}

interface Serving {
  readonly admit: Admit
  readonly run: <A, E>(effect: Effect.Effect<A, E>) => Fiber.Fiber<A, E>
}

/**
 * The longest time that a timer of Node can wait: 24 days. A call with a longer time limit gets no
 * timer, and so never times out.
 */
const timerMsMax = 2 ** 31 - 1

const doNothing = (): void => {}

/**
 * Runs a call, and fails it when the client's time limit (`grpc-timeout`) has passed. Returns a
 * function that cancels the call.
 */
const start = <A>(
  { run }: Serving,
  request: Hpack.Headers,
  call: Effect.Effect<A, EtcdError>,
  onEnd: (exit: Exit.Exit<A, EtcdError>) => void
): () => void => {
  const given = request.get("grpc-timeout")
  const limit = given === undefined ? Infinity : GrpcTimeout.parse(given)
  if (limit instanceof EtcdError) {
    onEnd(Exit.fail(limit))
    return doNothing
  }
  const fiber = run(call)
  let isCancelled = false
  const cancel = (): void => {
    isCancelled = true
    fiber.interruptUnsafe()
  }
  const late = (): void => {
    onEnd(Exit.fail(GrpcTimeout.timedOut))
    cancel()
  }
  const timer = limit > timerMsMax ? undefined : setTimeout(late, limit)
  fiber.addObserver((exit) => {
    clearTimeout(timer)
    if (Exit.isFailure(exit) && Cause.hasDies(exit.cause)) run(ErrorReporter.report(exit.cause))
    if (!isCancelled) onEnd(exit)
  })
  return cancel
}

const notOne = (given: string): Status => ({ code: codes.internal, details: `expected one message, but got ${given}` })

/**
 * Calls `onRequest` with the only message of a call. `onRequest` returns a function that cancels
 * the call.
 */
const takeOne = (request: Hpack.Headers, stream: Http2Stream, onRequest: (message: Buffer) => () => void): Receiver => {
  const reader = new Messages.Reader(request.get("grpc-encoding"))
  const messages: Array<Buffer> = []
  let cancel = doNothing
  return {
    onData: (bytes) => {
      const complete = reader.read(bytes)
      if (complete instanceof EtcdError) return fail(stream, toStatus(Cause.fail(complete)))
      messages.push(...complete)
      const [message, second] = messages
      if (second !== undefined || (message !== undefined && reader.length > 0)) return fail(stream, notOne("more"))
      stream.holds(message?.length ?? reader.length)
      stream.consumed(bytes.length)
    },
    onEnd: () => {
      const [message] = messages
      if (message === undefined) fail(stream, notOne("none"))
      else cancel = onRequest(message)
    },
    onReset: () => cancel()
  }
}

const unary = ({ answer, needs }: Unary, serving: Serving, request: Hpack.Headers, stream: Http2Stream): Receiver =>
  takeOne(request, stream, (message) => {
    const answered = serving.admit(needs, (name) => request.get(name), (caller) => answer(binary, message, caller))
    return start(serving, request, answered, (exit) => {
      if (Exit.isSuccess(exit)) stream.respond(started, Messages.encode(exit.value), succeeded)
      else fail(stream, toStatus(exit.cause))
    })
  })

/** Answers with a series of responses. Waits while the client does not read. */
const respond = (
  { needs, open }: Streaming,
  serving: Serving,
  request: Hpack.Headers,
  stream: Http2Stream,
  requests: Stream.Stream<Uint8Array, EtcdError>
): () => void => {
  let isStarted = false
  const write = (response: Uint8Array): Effect.Effect<void> =>
    Effect.callback((resume) => {
      if (!isStarted) stream.begin(started)
      isStarted = true
      stream.write(Messages.encode(response), () => resume(Effect.void))
    })
  const answered = serving.admit(
    needs,
    (name) => request.get(name),
    (caller) => Stream.runForEach(open(binary, requests, caller), write)
  )
  return start(serving, request, answered, (exit) => {
    if (Exit.isFailure(exit)) fail(stream, toStatus(exit.cause), isStarted)
    else stream.end(isStarted ? succeeded : succeededWithoutMessage)
  })
}

/** The overhead in bytes that is counted for each request in a queue, in addition to its length. */
const queuedBytes = 64

const bidi = (method: Streaming, serving: Serving, request: Hpack.Headers, stream: Http2Stream): Receiver => {
  const reader = new Messages.Reader(request.get("grpc-encoding"))
  const queue = Effect.runSync(Queue.unbounded<Buffer, EtcdError | Cause.Done>())
  let queued = 0
  let received = 0
  const permitMore = (): void => {
    stream.holds(queued + reader.length)
    if (queued > queuedBytesMax) return
    stream.consumed(received)
    received = 0
  }
  const taken = (message: Buffer): Effect.Effect<void> =>
    Effect.sync(() => {
      queued -= message.length + queuedBytes
      permitMore()
    })
  const cancel = respond(method, serving, request, stream, Stream.tap(Stream.fromQueue(queue), taken))
  return {
    onData: (bytes) => {
      received += bytes.length
      const complete = reader.read(bytes)
      if (complete instanceof EtcdError) return void Queue.failCauseUnsafe(queue, Cause.fail(complete))
      for (const message of complete) {
        queued += message.length + queuedBytes
        Queue.offerUnsafe(queue, message)
      }
      permitMore()
    },
    onEnd: () => void Queue.endUnsafe(queue),
    onReset: cancel
  }
}

const accept = (method: Method, serving: Serving, request: Hpack.Headers, stream: Http2Stream): Receiver => {
  switch (method.kind) {
    case "unary":
      return unary(method, serving, request, stream)
    case "serverStream":
      return takeOne(
        request,
        stream,
        (message) => respond(method, serving, request, stream, Stream.succeed(message))
      )
    case "bidi":
      return bidi(method, serving, request, stream)
  }
}

/** Returns true for the content types of gRPC. `application/grpc-web` is another protocol. */
const isGrpc = (type = ""): boolean => type === "application/grpc" || /^application\/grpc[+;]/.test(type)

/** Takes connections of HTTP/2. */
export interface GrpcServer {
  /** Serves a connection. `cut` is called to close it if its buffers take too much memory. */
  readonly connect: (socket: Socket, cut?: () => void) => void
  /** Accepts no more calls, and ends each connection once its running calls have finished. */
  readonly leave: () => void
}

/**
 * Tells which team a connection belongs to. A team is all clients that use the same limited token,
 * a token with rights to only some of the data.
 */
export interface Teams {
  /**
   * Counts a connection for the team whose token is in a call's headers. If the team already has
   * its share of connections, it closes this one and returns false.
   */
  readonly claim: (socket: Socket, header: (name: string) => string | undefined) => boolean
  readonly teamOf: (socket: Socket) => Team
}

const refuseType: Http2.Accept = (_, stream) => {
  stream.end(Hpack.encode({ ":status": "415" }))
  return nobody
}

/**
 * Makes a gRPC server for `methods`. It listens on no port, so the caller passes connections to it.
 * `other` handles the requests that are not gRPC.
 */
export const make = (
  methods: ReadonlyArray<Method>,
  admit: Admit,
  context: Context.Context<never>,
  other = refuseType,
  teams?: Teams
): GrpcServer => {
  const serving: Serving = { admit, run: Effect.runForkWith(context) }
  const byPath = new Map(methods.map((method) => [method.path, method]))
  const take: Http2.Accept = (request, stream) => {
    const path = request.get(":path") ?? ""
    const method = byPath.get(path)
    if (!isGrpc(request.get("content-type"))) return (method === undefined ? other : refuseType)(request, stream)
    if (method !== undefined) return accept(method, serving, request, stream)
    fail(stream, { code: codes.unimplemented, details: `unknown method ${path}` })
    return nobody
  }
  const connections = new Set<Http2.Connection>()
  const held = new MemoryBudget(Math.min(heldBytesMax, defaultOf("connectionBytes")), teams?.teamOf)
  let isLeaving = false
  return {
    connect: (socket, cut) => {
      const claimed: Http2.Accept = (request, stream) =>
        teams?.claim(socket, (name) => request.get(name)) === false ? nobody : take(request, stream)
      const connection = new Http2.Connection(socket, claimed, held.count(socket, cut))
      if (isLeaving) connection.leave()
      connections.add(connection)
      socket.once("close", () => connections.delete(connection))
    },
    leave: () => {
      isLeaving = true
      for (const connection of connections) connection.leave()
    }
  }
}
