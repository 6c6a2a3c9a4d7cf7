/** Helpers with which the checks of `TransportContract` start transports and collect events. */
import * as Effect from "effect/Effect"
import * as Queue from "effect/Queue"
import type * as Scope from "effect/Scope"
import type * as Configuration from "../../domain/Configuration.ts"
import type { NodeId } from "../../domain/NodeId.ts"
import type { Inbound, PeerMessage, Transport } from "../../services/Transport.ts"

/**
 * A new, healthy network for the transports of one cluster.
 *
 * @category models
 * @since 0.3.0
 */
export interface Harness {
  /**
   * Starts the transport of server `id`, which is `n1`, `n2` or `n3`. The transport runs until the
   * scope closes. A check simulates a restart by starting the same `id` again.
   */
  readonly start: (id: NodeId) => Effect.Effect<Transport["Service"], never, Scope.Scope>
  /**
   * Returns a configuration with these voters, including their addresses if the transport needs
   * them. The servers must already be started.
   */
  readonly configuration: (...voters: ReadonlyArray<NodeId>) => Configuration.Configuration
}

/** Collects everything that `transport` reports from now on in a queue. */
export const listen = Effect.fnUntraced(function*(transport: Transport["Service"]) {
  const events = yield* Queue.unbounded<Inbound>()
  yield* transport.inbound((event) => Queue.offerUnsafe(events, event))
  return events
})

/** Takes events from the queue up to the first one that is `wanted`, and returns that one. */
export const takeUntil = (events: Queue.Dequeue<Inbound>, wanted: (event: Inbound) => boolean) =>
  Queue.take(events).pipe(Effect.repeat({ until: wanted }))

/**
 * Sends `message` repeatedly, as Raft does, until any message appears in `events`. Returns that
 * event.
 */
export const sendUntilReceived = Effect.fnUntraced(function*(
  transport: Transport["Service"],
  to: NodeId,
  message: PeerMessage,
  events: Queue.Dequeue<Inbound>
) {
  for (;;) {
    yield* transport.send(to, message)
    yield* Effect.yieldNow
    const arrived = yield* Queue.clear(events)
    const received = arrived.find((event) => event._tag === "Received")
    if (received !== undefined) return received
  }
})

export const roundOf = (event: Inbound): number =>
  event._tag === "Received" && event.message._tag === "AppendEntries" ? event.message.round : -1
