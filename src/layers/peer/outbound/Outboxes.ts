/**
 * The outboxes of a node, one for each peer, each with the fiber that sends from it. To *call* a
 * server means to connect to it and send `Hello`.
 *
 * The node calls every other member of the configuration in force as soon as the configuration
 * names it. So all servers know each other, and each other's disks, even if they have no messages
 * to exchange yet. The node also calls every server that it sends to and whose address it knows
 * (`Addresses.ts`). When a peer calls this server, that peer is evidently running, so the node
 * calls it back without waiting for the backoff.
 */
import * as Effect from "effect/Effect"
import type * as Scope from "effect/Scope"
import type { NodeId } from "../../../domain/NodeId.ts"
import * as Eager from "../../../services/scheduling/Eager.ts"
import type { PeerMessage, Transport } from "../../../services/Transport.ts"
import * as MessageCodec from "../../wire/MessageCodec.ts"
import * as OversizedEntries from "../legacy/OversizedEntries.ts"
import * as Outbox from "../messages/Outbox.ts"
import { logNews, reportLoss, type TransportState } from "../TransportState.ts"
import { compareAddresses } from "./AddressChecks.ts"
import { keepConnected } from "./Reconnector.ts"

/**
 * Queues `message`, or drops it and remembers the loss. Returns the effect that logs or reports a
 * loss.
 */
const offer = (
  state: TransportState,
  outbox: Outbox.Outbox,
  message: PeerMessage,
  scope: Scope.Scope
): Effect.Effect<void> => {
  const { messageBytesMax } = state.limits
  const sizeBytes = MessageCodec.sizeBytes(message)
  let waiting: Outbox.Waiting = { message, sizeBytes }
  if (sizeBytes > messageBytesMax && message._tag === "AppendEntries") {
    // Don't queue the same oversized entries twice. A heartbeat is sent before each of their
    // fragments. A leader that is still searching for the follower's last matching entry sends the
    // entries again as soon as the first of those heartbeats is answered.
    if (outbox.waiting.some(({ oversized }) => oversized && OversizedEntries.areSame(oversized, message))) {
      return Effect.void
    }
    // Count the message as empty. The log holds its bytes anyway, and counting them would leave no
    // room in the outbox for heartbeats.
    waiting = { message, sizeBytes: 0, oversized: message }
  } else if (sizeBytes > messageBytesMax) {
    const reason = `${message._tag} takes up to ${sizeBytes} bytes, and ${messageBytesMax} are allowed`
    return logNews(state, outbox, Effect.logWarning, "dropped a message that is too large", reason)
  }
  // Report the loss from another fiber. The node is calling `send` right now, and `send` must never
  // call back into the node's receiver.
  return Outbox.put(outbox, waiting, state.limits)
    ? Effect.asVoid(Effect.forkIn(reportLoss(state, outbox), scope))
    : Effect.void
}

/**
 * Handles a message of Raft from the peer of `outbox`. A new peer sends only pings, so one that
 * answered as new has begun the cluster since. A new server then asks it again
 * (`ClusterChoice.ts`).
 */
export const askAgainIfBegun = (state: TransportState, outbox: Outbox.Outbox | undefined): void => {
  if (outbox?.isOpen === true && state.hasAgreed(outbox.peer)) outbox.moved.openUnsafe()
}

export const make = (state: TransportState, scope: Scope.Scope) => {
  const outboxes = new Map<NodeId, Outbox.Outbox>()
  const end = (outbox: Outbox.Outbox) =>
    Effect.suspend(() => {
      if (outboxes.get(outbox.peer) === outbox) outboxes.delete(outbox.peer)
      state.refusedBy.delete(outbox.peer)
      state.contacts.forget(outbox.peer)
      Outbox.dropWaiting(outbox)
      return reportLoss(state, outbox)
    })
  /** Starts to call `peer`, unless a fiber does so already or its address is unknown. */
  const open = (peer: NodeId): Effect.Effect<unknown> =>
    Effect.suspend(() => {
      if (peer === state.id || outboxes.has(peer) || state.addresses.of(peer) === undefined) return Effect.void
      const outbox = Outbox.make(peer)
      outboxes.set(peer, outbox)
      return Effect.forkIn(Effect.ensuring(keepConnected(state, outbox), end(outbox)), scope)
    })
  const send: Transport["Service"]["send"] = Eager.lazy((to: NodeId, message: PeerMessage): Effect.Effect<void> => {
    const outbox = outboxes.get(to)
    if (outbox !== undefined) return offer(state, outbox, message, scope)
    if (to === state.id || state.addresses.of(to) === undefined) return Effect.void
    return Effect.andThen(open(to), send(to, message))
  })
  /** Reconnects to the peers whose preferred address has changed. */
  const onAddresses = (): void => {
    for (const outbox of outboxes.values()) {
      const first = state.addresses.of(outbox.peer)
      if (first === outbox.first || (first !== undefined && first === outbox.url)) continue
      outbox.moved.openUnsafe()
      outbox.retryNow.openUnsafe()
    }
  }
  const useLevels: Transport["Service"]["useLevels"] = (levels): void => {
    state.levels.use(levels)
    for (const outbox of outboxes.values()) {
      if (outbox.level !== undefined && state.levels.isTooLow(outbox.level)) outbox.moved.openUnsafe()
    }
  }
  /**
   * Tells all peers the disk ids that this server knows. Only the handshake carries those ids, so
   * this reconnects to each peer.
   */
  const reportDisks = Effect.sync(() => {
    for (const outbox of outboxes.values()) {
      outbox.moved.openUnsafe()
      outbox.retryNow.openUnsafe()
    }
  })
  const refuseDisk = (peer: NodeId): Effect.Effect<void> =>
    state.refuseDisk(peer).pipe(Effect.andThen(reportDisks), Effect.forkIn(scope), Effect.asVoid)
  /** Calls back a peer that has just called. */
  const onCall = (peer: NodeId): Effect.Effect<unknown> =>
    Effect.suspend(() => {
      onAddresses()
      const outbox = outboxes.get(peer)
      outbox?.retryNow.openUnsafe()
      const compared = outbox === undefined ? Effect.void : compareAddresses(state, outbox)
      return state.addresses.isMember(peer) ? Effect.andThen(compared, open(peer)) : compared
    })
  /**
   * Handles a message from a peer that this server doesn't call, such as a leader that it doesn't
   * know yet. The peer's address was forgotten if a call failed, so this restores it from the
   * peer's `Hello`. A new server also calls back, because it hears only peers that have answered
   * its call.
   */
  const onMessage = (peer: NodeId, url: string | undefined): Effect.Effect<void> | undefined => {
    if (outboxes.has(peer)) return undefined
    if (state.addresses.of(peer) === undefined) state.addresses.report(peer, url)
    return state.isNew() ? Effect.asVoid(open(peer)) : undefined
  }
  const supportedLevels = (): ReadonlyMap<NodeId, number> =>
    new Map(Array.from(outboxes.values()).flatMap(({ level, peer }) => level === undefined ? [] : [[peer, level]]))
  const supportedMachines = (): ReadonlyMap<NodeId, Readonly<Record<string, number>>> =>
    new Map(
      Array.from(outboxes.values()).flatMap(({ level, machines, peer }) =>
        level === undefined ? [] : [[peer, machines]]
      )
    )
  const levels = { useLevels, supportedLevels, supportedMachines }
  return { outboxes, open, send, onAddresses, onCall, onMessage, refuseDisk, reportDisks, ...levels }
}
