/**
 * One connection to a peer, from the attempt to open it until it ends.
 *
 * **A connection is used once.** Effect's RPC client can reconnect by itself, but it handles these
 * cases badly:
 *
 * - Success does not reset its retry schedule, so a long-lived client ends up at its longest wait.
 * - One frame that is too large breaks the parser, and every later call dies.
 * - A defect on the other side fails every call in flight.
 * - A server that shuts down answers with interrupts, which look like interrupts of this process.
 *
 * So nothing is repaired here. `attempt` catches whatever ends a connection (a typed error, a
 * defect, an interrupt or silence), closes its scope with everything in it, and the next attempt
 * starts clean.
 */
import * as Cause from "effect/Cause"
import * as Clock from "effect/Clock"
import * as Data from "effect/Data"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as PeerConnection from "../connections/PeerConnection.ts"
import type * as PeerRpc from "../connections/PeerRpc.ts"
import * as Outbox from "../messages/Outbox.ts"
import { annotations, logNews, reportLoss, type TransportState } from "../TransportState.ts"
import { compareAddresses } from "./AddressChecks.ts"
import * as MessageSender from "./MessageSender.ts"

/**
 * Ends a connection on purpose, because the peer has a new address, no longer supports the
 * cluster's feature level, or needs a new `Hello`.
 */
class Moved extends Data.TaggedError("Moved")<{ readonly message: string }> {}

/**
 * Returns true if a refusal shows that the server at the called address can't serve this cluster,
 * so that clients must not be redirected there.
 */
const isElsewhere = ({ reason }: PeerRpc.Refused): boolean =>
  reason === "ProtocolVersion" || reason === "ClusterId" || reason === "Target" || reason === "Self" ||
  reason === "CalledDisk"

const notMember = "a peer does not count this server among the members: it was removed, or was not added yet"

const refusedText = ({ reason }: PeerRpc.Refused): string => {
  switch (reason) {
    case "CalledDisk":
      return "a peer has another disk than before and takes no part"
    case "Level":
      return "a peer supports a lower feature level than the cluster uses, and takes no part"
    case "NotAdded":
      return "this new server takes no part yet"
    default:
      return "a peer refused this server"
  }
}

/**
 * Opens a connection and sends the queued messages until it breaks. Calls `onConnected` once
 * `Hello` is answered.
 */
const connectAndSend = Effect.fnUntraced(
  function*(state: TransportState, outbox: Outbox.Outbox, url: string, onConnected: () => void) {
    const hello = state.helloTo(outbox.peer)
    const { graceMs, limits, tls } = state
    const waits = { connectTimeoutMs: limits.connectTimeoutMs + graceMs, graceMs: () => state.graceMs }
    const onClock = (reading: PeerConnection.ClockReading) => state.contacts.compareClocks(outbox.peer, reading)
    const connection = yield* state.connect({ ...limits, ...waits, tls, url, hello, onClock })
    yield* state.onWelcome(outbox.peer, connection.welcome)
    onConnected()
    state.addresses.reached(outbox.peer, url)
    outbox.first = state.addresses.of(outbox.peer)
    state.contacts.reached(outbox.peer, connection.welcome)
    state.refusedBy.delete(outbox.peer)
    outbox.isOpen = true
    outbox.level = connection.welcome.level ?? 0
    outbox.machines = connection.welcome.machines ?? {}
    const traffic = state.traffic.of(outbox.peer)
    traffic.connections++
    traffic.isConnected = true
    yield* reportLoss(state, outbox)
    yield* Effect.annotateLogs(Effect.logInfo("connected to a peer"), {
      ...annotations(state, outbox),
      url,
      protocol: connection.protocol
    })
    yield* compareAddresses(state, outbox)
    if (connection.welcome.isMember === false) yield* logNews(state, outbox, Effect.logInfo, notMember, url)
    return yield* MessageSender.sendAll(state, outbox, connection)
  },
  Effect.scoped
)

/** Runs one connection from start to end. Returns how it ended, and never fails. */
export const attempt = Effect.fnUntraced(function*(state: TransportState, outbox: Outbox.Outbox, url: string) {
  const startedMs = yield* Clock.currentTimeMillis
  let wasConnected = false
  const moved = Effect.flatMap(outbox.moved.await, () => {
    const { level, machines, peer } = outbox
    const tooLow = level === undefined ? undefined : state.levels.problemWith(peer, level, machines)
    const hasMoved = state.addresses.of(outbox.peer) !== outbox.first
    const reason = hasMoved ? "it has a new address" : "this server calls again to report a change"
    return Effect.fail(new Moved({ message: tooLow?.message ?? reason }))
  })
  const exit = yield* Effect.exit(
    Effect.raceFirst(connectAndSend(state, outbox, url, () => void (wasConnected = true)), moved)
  )
  outbox.isOpen = false
  outbox.level = undefined
  state.traffic.of(outbox.peer).isConnected = false
  outbox.hasUnreportedLoss ||= wasConnected
  Outbox.dropWaiting(outbox)
  yield* reportLoss(state, outbox)
  const cause = Exit.isFailure(exit) ? exit.cause : Cause.empty
  const refusal = PeerConnection.findRefusal(cause)
  const reason = refusal?.message ?? PeerConnection.describe(cause)
  state.contacts.lost(outbox.peer, Cause.squash(cause), reason)
  if (refusal !== undefined && isElsewhere(refusal)) state.refusedBy.add(outbox.peer)
  if (refusal !== undefined) yield* logNews(state, outbox, Effect.logWarning, refusedText(refusal), reason)
  else if (!wasConnected) yield* logNews(state, outbox, Effect.logInfo, "cannot reach a peer", `${url}: ${reason}`)
  else {
    const line = Effect.logInfo("lost the connection to a peer")
    yield* Effect.annotateLogs(line, { ...annotations(state, outbox), reason })
  }
  const livedMs = (yield* Clock.currentTimeMillis) - startedMs
  const isSteady = wasConnected && livedMs > state.limits.refusedRetryMs
  return { wasConnected, isSteady, refusal }
})
