/**
 * A connection to a peer, whatever its protocol: opened once, used until something ends it, never
 * repaired (`ConnectionAttempt.ts` explains why).
 */
import * as Cause from "effect/Cause"
import * as Data from "effect/Data"
import type * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import * as Dns from "node:dns"
import type { LookupFunction } from "node:net"
import { propertiesOf } from "../../../support/Properties.ts"
import * as ConnectionErrors from "../../http/ConnectionErrors.ts"
import * as MissingUpgrade from "../../http/MissingUpgrade.ts"
import * as Tls from "../../http/Tls.ts"
import * as WebSocketRoute from "../../http/WebSocketRoute.ts"
import * as PeerRpc from "./PeerRpc.ts"

/** A peer's URL is invalid or must not be used. `message` quotes it. */
export class AddressError extends Data.TaggedError("AddressError")<{ readonly message: string }> {}

export interface PeerConnection {
  /**
   * Sends a frame of messages, which is the concatenation of the given byte arrays. Returns when
   * the peer has acknowledged this frame, and with it all earlier ones.
   */
  readonly deliver: (messages: ReadonlyArray<Uint8Array>) => Effect.Effect<void, unknown>
  /**
   * Sends a frame without an acknowledgement, which saves both sides a message. Returns as soon as
   * the frame is on its way.
   */
  readonly notify: (messages: ReadonlyArray<Uint8Array>) => Effect.Effect<void, unknown>
  readonly welcome: PeerRpc.Welcome
  /** The protocol, for the log. */
  readonly protocol: "rpc" | "frames"
  /** Fails with the reason when the connection ends. */
  readonly broken: Deferred.Deferred<never, unknown>
}

/**
 * One reading of a peer's wall clock, with this server's wall clock just before the request and
 * just after the answer.
 */
export interface ClockReading {
  readonly askedMs: number
  readonly theirMs: number
  readonly answeredMs: number
}

export interface ConnectOptions {
  readonly url: string
  readonly hello: PeerRpc.Greeting
  readonly pingIntervalMs: number
  readonly pingTimeoutMs: number
  /**
   * Returns the extra time that is currently added to `pingTimeoutMs`, because the node has seen
   * delays (`DelayMonitor.ts`).
   */
  readonly graceMs?: () => number
  /** The interval at which this server asks for an acknowledgement while it is sending messages. */
  readonly answerIntervalMs: number
  readonly connectTimeoutMs: number
  /**
   * Receives a reading of the peer's wall clock at least every few seconds. It is never called if
   * the peer runs a version that doesn't report its clock.
   */
  readonly onClock?: (reading: ClockReading) => void
  /** If present, peers are called only over TLS. */
  readonly tls?: Tls.PeerTls | undefined
}

/** Returns the WebSocket address and the HTTP address of a peer. */
export const parseAddress = (
  { tls, url }: Pick<ConnectOptions, "url" | "tls">
): Effect.Effect<WebSocketRoute.Address, AddressError> => {
  const found = WebSocketRoute.address(url, PeerRpc.path)
  if ("problem" in found) return Effect.fail(new AddressError({ message: found.problem }))
  return tls === undefined || found.url.startsWith("wss:") ? Effect.succeed(found) : Effect.fail(
    new AddressError({
      message:
        `this server uses TLS, and ${url} is not called without TLS: enable TLS on that server too, and use its https:// URL here`
    })
  )
}

const loopbacks = [{ address: "127.0.0.1", family: 4 }, { address: "::1", family: 6 }]

/**
 * Resolves `localhost` to both loopback addresses, whatever the machine's hosts file says, because
 * a server may listen on either.
 */
const lookup: LookupFunction = (hostname, options, callback) =>
  hostname.toLowerCase() === "localhost" && options.all === true
    ? callback(null, loopbacks)
    : Dns.lookup(hostname, options, callback)

/**
 * Returns the options of the HTTP agent that calls the peer: its TLS options, and how long Node
 * tries one address of a host before the next. With Node's default of 250 ms, a host with several
 * addresses would be unreachable whenever the round trip takes longer than that.
 */
export const agentOptions = ({ connectTimeoutMs, hello, tls }: ConnectOptions) => ({
  lookup,
  autoSelectFamily: true,
  autoSelectFamilyAttemptTimeout: Math.ceil(connectTimeoutMs / 3),
  ...(tls === undefined ? {} : Tls.callingOptions(tls, hello.to))
})

/**
 * Opens a new connection to `url` that lasts as long as the scope. Returns once `Hello` is
 * answered. Fails with `PeerRpc.Refused`, `AddressError`, a timeout, or the connection's own error.
 */
export type Connect = (options: ConnectOptions) => Effect.Effect<PeerConnection, unknown, Scope.Scope>

/** Returns the refusal in `cause`, or `undefined` if the peer did not refuse. */
export const findRefusal = (cause: Cause.Cause<unknown>): PeerRpc.Refused | undefined => {
  const error = Cause.squash(cause)
  return error instanceof PeerRpc.Refused ? error : undefined
}

/**
 * Describes for the log why a connection ended. The innermost cause says most, such as `connect
 * ECONNREFUSED 127.0.0.1:7102`.
 */
export const describe = (cause: Cause.Cause<unknown>): string => {
  if (Cause.hasInterruptsOnly(cause)) return "the other side is shutting down"
  const error = Cause.squash(cause)
  const problem = Tls.tlsProblem(error)
  if (problem !== undefined) return problem.text
  const messages = ConnectionErrors.chainOf(error).map((one) => propertiesOf(one).message)
  const text = String(messages.findLast((message) => typeof message === "string" && message !== "") ?? error)
  return ConnectionErrors.statusOf(error) === 403
    ? `${text}: the other side does not accept this server as one of the cluster, and its log says why`
    : MissingUpgrade.adviceFor(error, text) ?? text
}
