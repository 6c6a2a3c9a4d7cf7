/**
 * The state that all fibers of one transport share, and functions that log a peer's problems and
 * report lost messages.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import type { NodeId } from "../../domain/NodeId.ts"
import type { Settings } from "../../domain/Settings.ts"
import type { Inbound } from "../../services/Transport.ts"
import type { PeerTls } from "../http/Tls.ts"
import type * as PeerConnection from "./connections/PeerConnection.ts"
import type { ContactStatus } from "./ContactStatus.ts"
import type * as PeerRegistry from "./membership/PeerRegistry.ts"
import type * as Outbox from "./messages/Outbox.ts"
import type { PeerTraffic } from "./messages/PeerTraffic.ts"
import type { PeerLimits } from "./PeerLimits.ts"

export interface TransportState extends PeerRegistry.PeerRegistry {
  readonly connect: PeerConnection.Connect
  /** The limits in force. Those that the options leave out are derived from the node's settings. */
  limits: PeerLimits
  /** The node's settings; `undefined` until the node has passed them on. */
  settings: Settings | undefined
  /**
   * The extra time, in milliseconds, that the node currently adds to its timeouts because it has
   * seen delays (`DelayMonitor.ts`).
   */
  graceMs: number
  readonly tls: PeerTls | undefined
  readonly isNews: (key: string, text: string, nowMs: number) => boolean
  readonly deliver: (event: Inbound) => void
  /**
   * Peers at whose address a call from this server ended in a refusal that rules out that server,
   * such as another cluster id. Clients must not be redirected to those addresses.
   */
  readonly refusedBy: Set<NodeId>
  readonly contacts: ContactStatus
  readonly traffic: PeerTraffic
}

export const annotations = (state: TransportState, outbox: Outbox.Outbox) => ({ node: state.id, peer: outbox.peer })

/**
 * Logs a line that may repeat at every attempt to connect. `LogGate` suppresses the repetitions.
 */
export const logNews = (
  state: TransportState,
  outbox: Outbox.Outbox,
  line: (text: string) => Effect.Effect<void>,
  text: string,
  reason: string
) =>
  Effect.flatMap(Clock.currentTimeMillis, (nowMs) =>
    state.isNews(`${outbox.peer} ${outbox.url} ${text}`, reason, nowMs)
      ? Effect.annotateLogs(line(text), { ...annotations(state, outbox), reason })
      : Effect.void)

/** Tells the node once that messages to the peer were lost, if any were. */
export const reportLoss = (state: TransportState, outbox: Outbox.Outbox) =>
  Effect.sync(() => {
    if (!outbox.hasUnreportedLoss) return
    outbox.hasUnreportedLoss = false
    state.deliver({ _tag: "PeerLost", peer: outbox.peer })
  })
