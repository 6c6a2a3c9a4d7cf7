/**
 * A connection to a peer over Effect RPC: used once, never repaired (`ConnectionAttempt.ts`
 * explains why).
 */
import * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Duration from "effect/Duration"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Fiber from "effect/Fiber"
import * as RpcClient from "effect/rpc/RpcClient"
import * as Schedule from "effect/Schedule"
import * as Schema from "effect/Schema"
import * as Socket from "effect/socket/Socket"
import { Agent } from "node:http"
import { Agent as TlsAgent } from "node:https"
import { monotonicMs } from "../../../services/time/MonotonicClock.ts"
import * as WebSocketRoute from "../../http/WebSocketRoute.ts"
import { joined } from "../../wire/Buffers.ts"
import { KeepAlive, watch } from "./KeepAlive.ts"
import { agentOptions, type ConnectOptions, parseAddress, type PeerConnection } from "./PeerConnection.ts"
import * as PeerRpc from "./PeerRpc.ts"

/** Returns the HTTP agent that opens the connection, with TLS if this server has it. */
const makeAgent = (options: ConnectOptions): Agent =>
  options.tls === undefined ? new Agent(agentOptions(options)) : new TlsAgent(agentOptions(options))

/** The interval between readings of the peer's clock, in multiples of `answerIntervalMs`. */
const answersPerReading = 10

/** Reads the peer's clock again and again, until a call fails. */
const readClocks = (time: Effect.Effect<number, unknown>, { answerIntervalMs, onClock }: ConnectOptions) =>
  Effect.gen(function*() {
    const askedMs = yield* Clock.currentTimeMillis
    // Run the call in a detached fiber. An interrupted RPC call tries to send the peer an interrupt
    // message, and would wait if the peer isn't listening.
    const theirMs = yield* Fiber.join(yield* Effect.forkDetach(time))
    onClock?.({ askedMs, theirMs, answeredMs: yield* Clock.currentTimeMillis })
    yield* Effect.sleep(answersPerReading * answerIntervalMs)
  }).pipe(Effect.forever, Effect.ignore)

/** Implements `PeerConnection.Connect`. */
export const connect = Effect.fnUntraced(function*(options: ConnectOptions) {
  const clock = yield* Clock.Clock
  const now = () => monotonicMs(clock)
  const broken = Deferred.makeUnsafe<never, unknown>()
  const settled = Deferred.makeUnsafe<void>()
  const hooks: RpcClient.ConnectionHooks["Service"] = {
    onConnect: Effect.sync(() => Deferred.doneUnsafe(settled, Exit.void)),
    onDisconnect: Effect.sync(() => {
      Deferred.doneUnsafe(settled, Exit.void)
      Deferred.doneUnsafe(broken, Exit.fail("the connection closed"))
    })
  }
  const { url } = yield* parseAddress(options)
  const socket = yield* Socket.makeWebSocket(url, { openTimeout: options.connectTimeoutMs }).pipe(
    Effect.provideService(
      Socket.WebSocketConstructor,
      WebSocketRoute.constructor(() => ({ agent: makeAgent(options) }))
    )
  )
  const protocol = yield* RpcClient.makeProtocolSocket({
    retryPolicy: Schedule.recurs(0),
    // Disable the RPC client's own pings. Their timer starts before the connection is open, so a
    // long round trip would look like silence. `watch` sends pings instead.
    pingInterval: Duration.infinity
  }).pipe(
    Effect.provideService(Socket.Socket, socket),
    Effect.provideService(RpcClient.ConnectionHooks, hooks),
    Effect.provide(PeerRpc.layerSerialization)
  )
  const client = yield* RpcClient.make(PeerRpc.PeerRpcs, { disableTracing: true }).pipe(
    Effect.provideService(RpcClient.Protocol, protocol)
  )
  // Wait for the connection before the first call. An interrupted RPC call sends the peer an
  // interrupt message. Without a connection it would wait for one, and so delay a shutdown.
  yield* Deferred.await(settled)
  const { token, ...welcome } = yield* client.Hello(options.hello)
  yield* Effect.forkScoped(readClocks(client.Time(), options))
  const encode = Schema.encodeEffect(protocol.codecFor(PeerRpc.Deliver.payloadSchema))
  const hearing = new KeepAlive(options, now())
  const deliver = (messages: ReadonlyArray<Uint8Array>) =>
    Effect.suspend(() => {
      hearing.ask(now())
      return Effect.tap(
        client.Deliver({ token, messages: joined(messages) }),
        () => Effect.sync(() => hearing.heard(now()))
      )
    })
  yield* watch(hearing, now, () => Effect.onError(deliver([]), (cause) => Deferred.failCause(broken, cause))).pipe(
    Effect.onError((cause) => Deferred.failCause(broken, cause)),
    Effect.forkScoped
  )
  return {
    protocol: "rpc",
    welcome,
    broken,
    deliver,
    // Send the request through the protocol directly, because `RpcClient` can't make a call that
    // expects no answer.
    notify: (messages) =>
      Effect.flatMap(
        Effect.orDie(encode({ token, messages: joined(messages) })),
        (payload) =>
          protocol.send(0, { _tag: "Request", id: "", tag: "Deliver", payload, headers: [], isNotification: true })
      )
  } satisfies PeerConnection
}, (effect, options) => Effect.timeout(effect, options.connectTimeoutMs * 2))
