/**
 * Opens a client's connection to one server, and implements `Connection` on top of it. Commands and
 * queries travel as binary frames (`ClientFrames.ts`) if the server accepts them, and as RPCs over
 * a WebSocket otherwise.
 */
import * as Cause from "effect/Cause"
import * as Context from "effect/Context"
import * as Deferred from "effect/Deferred"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as RpcClient from "effect/rpc/RpcClient"
import { RpcClientError } from "effect/rpc/RpcClientError"
import * as Schedule from "effect/Schedule"
import * as Scope from "effect/Scope"
import * as Socket from "effect/socket/Socket"
import type { Change } from "../../../domain/Configuration.ts"
import { changesMax } from "../../../domain/ConfigurationChanges.ts"
import type { ConnectionWith } from "../../../services/client/Connection.ts"
import { explanation } from "../../../services/errors/Obstacle.ts"
import { ChangeRefused } from "../../../services/errors/RaftErrors.ts"
import { type Connection, Lost, Unreachable } from "../../../services/RaftClient.ts"
import * as ConnectionErrors from "../../http/ConnectionErrors.ts"
import * as MissingUpgrade from "../../http/MissingUpgrade.ts"
import { memberHeader, memberPath } from "../../http/RpcPaths.ts"
import * as Tls from "../../http/Tls.ts"
import * as WebSocketRoute from "../../http/WebSocketRoute.ts"
import * as ConfigurationCodec from "../../wire/ConfigurationCodec.ts"
import { ClientRpcs, path, proposal, questions, type Reconfigure, serialization, unpack } from "../ClientRpc.ts"
import * as RequestSizes from "../RequestSizes.ts"
import * as SpanParents from "../SpanParents.ts"
import * as FrameClient from "./FrameClient.ts"
import * as ServerRelease from "./ServerRelease.ts"
import * as SubscriptionCalls from "./SubscriptionCalls.ts"

/** The interval between pings on an idle connection, in milliseconds. */
const pingIntervalMs = 1000

/** The shortest silence after which a server counts as dead, in milliseconds. */
const pingTimeoutMsMin = 2000

/**
 * Returns why a connection or a call ended, for messages. It prefers the system's own text, such as
 * `connect ECONNREFUSED 127.0.0.1:7101`.
 */
const describeCause = (cause: Cause.Cause<unknown>): string => {
  if (Cause.hasInterruptsOnly(cause)) return "the server ended the call without an answer"
  const error = Cause.squash(cause)
  if (!(error instanceof RpcClientError) && !Socket.isSocketError(error)) return String(error)
  const reason: { readonly message: string; readonly code?: number; readonly cause?: unknown } = error.reason
  if (reason.code !== undefined) return `the connection was closed (code ${reason.code})`
  const { message } = (reason.cause ?? {}) as { readonly message?: unknown }
  return typeof message === "string" && message.length > 0 ? message : reason.message
}

/**
 * Reasons for the status codes with which a server, or a proxy in front of it, refuses a client.
 */
const accessRefusals: ReadonlyMap<number | undefined, string> = new Map([
  [401, "it requires a valid token"],
  [403, "it refuses clients from this address"]
])

/** The status codes with which a proxy blocks the route for forwarding. */
const blockedDetours: ReadonlySet<number | undefined> = new Set([400, 403, 404, 405])

const unreachable = (cause: Cause.Cause<unknown>, url: string): Unreachable => {
  const error = Cause.squash(cause)
  const untrusted = Tls.tlsProblem(error)
  if (untrusted !== undefined) {
    const { isDistrust, obstacle, text: reason } = untrusted
    return new Unreachable(isDistrust ? { reason, obstacle, isUnauthorized: true } : { reason, obstacle })
  }
  const reason = describeCause(cause)
  const status = ConnectionErrors.statusOf(error)
  if (url.endsWith(memberPath) && blockedDetours.has(status)) return new Unreachable({ reason, obstacle: "Proxy" })
  const refused = accessRefusals.get(status)
  if (refused !== undefined) {
    return new Unreachable({ reason: `${refused} (${reason})`, obstacle: "Refused", isUnauthorized: true })
  }
  const advice = MissingUpgrade.adviceFor(error, reason)
  if (advice !== undefined) return new Unreachable({ reason: advice, obstacle: "Proxy" })
  // A server that speaks only TLS closes a plain connection without an answer.
  return new Unreachable(
    ConnectionErrors.codeOf(error) === "ECONNRESET" && url.startsWith("ws:")
      ? { reason: `${reason}; the server may accept only TLS: try https://`, obstacle: "Handshake" }
      : explanation(reason, ConnectionErrors.obstacleOf(error))
  )
}

/**
 * Rewrites the error of a connection that the server `gateway` was to forward, so that it names
 * that server. Sets the obstacle `Proxy` if the gateway can't forward at all, because a proxy
 * blocks the route for forwarding.
 */
export const explainDetour = (gateway: string, error: Unreachable): Unreachable =>
  error.obstacle === "Proxy"
    ? new Unreachable({ reason: `${gateway} does not forward the connection (${error.reason})`, obstacle: "Proxy" })
    : new Unreachable({ ...error, reason: `not reached through ${gateway} (${error.reason})` })

type Sent = typeof Reconfigure.payloadSchema.Type["changes"]

/**
 * Checks changes of the membership before they are sent. Refuses too many at once, and a new server
 * without an address, because the other servers could not find it.
 */
const sendable = (changes: ReadonlyArray<Change>): Effect.Effect<Sent, ChangeRefused> => {
  const sent = changes.flatMap((change): Sent => {
    if (change._tag !== "Add") return [change]
    return change.address === undefined ? [] : [{ ...change, address: change.address }]
  })
  if (sent.length === changes.length && sent.length <= changesMax) return Effect.succeed(sent)
  const message = sent.length < changes.length
    ? "a server that is added needs an address, such as http://127.0.0.1:7104"
    : `at most ${changesMax} changes are made at once, and these are ${changes.length}`
  return Effect.fail(new ChangeRefused({ reason: "Invalid", message }))
}

/**
 * Wraps a socket: `opened` gets the result of opening it, and `broken` runs when it can no longer
 * be used.
 */
const watch = (
  socket: Socket.Socket,
  url: string,
  opened: Deferred.Deferred<void, Unreachable>,
  broken: Effect.Effect<void>
): Socket.Socket =>
  Socket.make({
    writer: socket.writer,
    reader: Effect.addFinalizer(() => broken).pipe(
      Effect.andThen(socket.reader),
      Effect.onExit((exit) =>
        Exit.isSuccess(exit)
          ? Deferred.succeed(opened, undefined)
          : Deferred.fail(opened, unreachable(exit.cause, url))
      )
    )
  })

/**
 * For each address that has refused frames: the time until which the client uses only WebSockets
 * there, in milliseconds.
 */
export type Refusals = Map<string, number>

/** The time after which a refused protocol is tried again, in milliseconds. */
const refusedMs: Readonly<Record<FrameClient.Refused, number>> = { Refused: 600_000, Silent: 10_000 }

/**
 * Opens a connection with frames. Returns `undefined` if the upgrade is refused, because some
 * proxies support only WebSockets.
 */
const withFrames = Effect.fnUntraced(function*(
  options: FrameClient.Options,
  refusals: Refusals
) {
  if (performance.now() < (refusals.get(options.url) ?? 0)) return undefined
  const opened = yield* FrameClient.open(options)
  if (typeof opened !== "string") return opened
  refusals.set(options.url, performance.now() + refusedMs[opened])
  return undefined
})

/**
 * Returns functions that handle the end of a connection: they run `broken`, and then fail with
 * `Lost`. `orLost` wraps a call, and lets the errors that the server has sent pass unchanged.
 */
const losses = (broken: Effect.Effect<void>, isSilent: () => boolean) => {
  const lost = (cause: Cause.Cause<unknown>): Effect.Effect<never, Lost> => {
    const obstacle = isSilent() ? "Timeout" : ConnectionErrors.obstacleOf(Cause.squash(cause))
    return Effect.andThen(broken, Effect.fail(new Lost(explanation(describeCause(cause), obstacle))))
  }
  const orLost = <A, E>(call: Effect.Effect<A, E>): Effect.Effect<A, Exclude<E, RpcClientError> | Lost> =>
    Effect.catchCause(call, (cause): Effect.Effect<never, Exclude<E, RpcClientError> | Lost> => {
      const answer = cause.reasons.find(Cause.isFailReason)
      if (answer !== undefined && !(answer.error instanceof RpcClientError)) {
        return Effect.fail(answer.error as Exclude<E, RpcClientError>)
      }
      return lost(cause)
    })
  return { lost, orLost }
}

/** Shared by all connections of one client. */
export interface Shared {
  readonly request: Pick<FrameClient.Options, "ca" | "headers">
  /** Returns the id of the member at a URL. Set only if the client runs in a server. */
  readonly idAt?: ((url: string) => Effect.Effect<string | undefined>) | undefined
  /** Returns the headers that prove that the client runs inside a server (`ProgramPasses.ts`). */
  readonly passFor?: ((url: string) => Effect.Effect<Record<string, string>, never, Scope.Scope>) | undefined
  readonly refusals: Refusals
  /** For each URL whose latest connection was closed for silence: the ping timeout that expired. */
  readonly silences: Map<string, number>
}

/**
 * Opens a WebSocket completely before the RPC client gets it. Otherwise the time for connecting
 * would count toward the RPC client's ping timeout.
 */
const openWebSocket = Effect.fnUntraced(function*({ ca, headers, id, timeoutMs, url }: FrameClient.Options) {
  const options = {
    ...(ca === undefined ? {} : { ca }),
    headers,
    ...Tls.memberOptions(id),
    ...FrameClient.addressOptions(timeoutMs)
  }
  const { reader, writer } = yield* Socket.makeWebSocket(url, { openTimeout: Duration.millis(timeoutMs) }).pipe(
    Effect.provideService(Socket.WebSocketConstructor, WebSocketRoute.constructor(() => options))
  )
  return Socket.make({ writer, reader: Effect.succeed(yield* reader) })
})

/** The times at which attempts to open one connection begin, in milliseconds. */
const attemptsAtMs = [0, 1500, 3000, 6000, 10_000, 15_000, 21_000, 28_000]

/**
 * Runs `opening`, and starts it again at each of `attemptsAtMs` until one attempt succeeds or
 * fails, because a load balancer may have chosen a server that hangs. Earlier attempts go on,
 * because the link may only be slow.
 */
const hedged = <A, E>(opening: Effect.Effect<A, E, Scope.Scope>, scope: Scope.Scope): Effect.Effect<A, E> => {
  const attempt = Effect.flatMap(
    Scope.fork(scope),
    (own) => Effect.onError(Scope.provide(opening, own), () => Scope.close(own, Exit.void))
  )
  return Effect.raceAllFirst(attemptsAtMs.map((ms) => ms === 0 ? attempt : Effect.delay(attempt, ms)))
}

/**
 * Returns the ping options for a connection. The ping timeout grows with `openingMs`, the time that
 * opening took, which is at least a round trip. The timeout doubles if the previous connection to
 * `url` ended with a ping timeout, because on a slow link a ping may wait behind a large request.
 */
const probes = ({ silences }: Shared, url: string, openingMs: number, timeoutMs: number) => {
  const wantedMs = Math.max(pingIntervalMs + 2 * openingMs, 2 * (silences.get(url) ?? 0))
  const pingTimeout = Math.max(pingTimeoutMsMin, Math.min(wantedMs, timeoutMs))
  silences.delete(url)
  let isSilent = false
  const onPingTimeout = Effect.sync(() => {
    isSilent = true
    silences.set(url, pingTimeout)
  })
  return { options: { pingInterval: pingIntervalMs, pingTimeout, onPingTimeout }, isSilent: () => isSilent }
}

type Frequent = Pick<ConnectionWith<RpcClientError | Socket.SocketError>, "propose" | "read">

const asRpcs = (client: RpcClient.FromGroup<typeof ClientRpcs, RpcClientError>): Frequent => ({
  propose: (asked, parents) =>
    Effect.map(client.Propose({ ...proposal(asked), ...SpanParents.field(parents) }), unpack),
  read: (queries, consistency, parents) =>
    Effect.map(client.Read({ queries: questions(queries), consistency, ...SpanParents.field(parents) }), unpack)
})

/** The base URLs of a server, and of the server that forwards the connection to it, if one does. */
export interface Target {
  readonly url: string
  readonly gateway?: string
}

const requestFor = ({ request }: Shared, { gateway, url }: Target): Shared["request"] =>
  gateway === undefined
    ? request
    : { ...request, headers: { ...request.headers, [memberHeader]: URL.parse(url)?.origin ?? "" } }

/**
 * Opens a connection that lives in `scope`. After it breaks, calls fail with `Lost`, and `broken`
 * runs before they do.
 */
export const open = Effect.fnUntraced(
  function*(
    shared: Shared,
    target: Target,
    scope: Scope.Closeable,
    timeoutMs: number,
    broken: Effect.Effect<void>
  ) {
    const { gateway, url } = target
    const common = { ...requestFor(shared, target), timeoutMs, id: yield* shared.idAt?.(url) ?? Effect.undefined }
    const address = WebSocketRoute.address(gateway ?? url, gateway === undefined ? path : memberPath)
    if ("problem" in address) return yield* new Unreachable({ reason: address.problem })
    const opened = yield* Deferred.make<void, Unreachable>()
    const opening = Effect.gen(function*() {
      const beganMs = performance.now()
      const request = {
        ...common,
        headers: { ...common.headers, ...yield* shared.passFor?.(url) ?? Effect.succeed({}) }
      }
      const framed = yield* withFrames({ ...request, url: address.httpUrl }, shared.refusals)
      return { beganMs, framed, socket: framed?.socket ?? (yield* openWebSocket({ ...request, url: address.url })) }
    })
    const { beganMs, framed, socket } = yield* Effect.catchCause(
      hedged(opening, scope),
      (cause) => Effect.fail(unreachable(cause, address.url))
    )
    const pings = probes(shared, url, performance.now() - beganMs, timeoutMs)
    const protocol = Layer.effect(
      RpcClient.Protocol,
      RpcClient.makeProtocolSocket({ retryPolicy: Schedule.recurs(0), ...pings.options })
    ).pipe(Layer.provide([Layer.succeed(Socket.Socket, watch(socket, address.url, opened, broken)), serialization]))
    const context = yield* Layer.buildWithScope(protocol, scope)
    const client = yield* RpcClient.make(ClientRpcs, { disableTracing: true }).pipe(
      Effect.provideContext(Context.add(context, Scope.Scope, scope))
    )
    const frequent: Frequent = framed ?? asRpcs(client)
    yield* Deferred.await(opened)

    const { lost, orLost } = losses(broken, pings.isSilent)
    const reconfigure = (changes: ReadonlyArray<Change>, preview: boolean) =>
      Effect.flatMap(
        sendable(changes),
        (sent) => Effect.map(orLost(client.Reconfigure({ changes: sent, preview })), ConfigurationCodec.fromData)
      )
    const connection: Connection = {
      propose: (asked, parents) => Effect.catchCause(frequent.propose(asked, parents), lost),
      read: (queries, consistency, parents) => Effect.catchCause(frequent.read(queries, consistency, parents), lost),
      readStale: (query, minIndex, parents) => {
        const asked = minIndex === undefined ? { query } : { query, minIndex }
        return orLost(client.ReadStale({ ...asked, ...SpanParents.field(parents) }))
      },
      openSession: orLost(client.OpenSession()),
      reconfigure: (changes) => reconfigure(changes, false),
      previewReconfigure: (changes) => reconfigure(changes, true),
      transferLeadership: (to) => orLost(client.TransferLeadership(to === undefined ? {} : { to })),
      status: orLost(client.Status()),
      takeSnapshot: orLost(client.TakeSnapshot()),
      subscribe: SubscriptionCalls.make((request, options) => client.Subscribe({ request }, options), lost)
    }
    yield* ServerRelease.check(connection, framed?.release)
    return RequestSizes.limited(connection)
  }
)
