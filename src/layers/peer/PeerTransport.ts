/**
 * The transport between processes, over any kind of connection (`PeerConnection.ts`).
 *
 * Each peer has one bounded outbox and one fiber, which runs
 *
 * ```
 * connect → Hello → send the queued messages in batches → the connection breaks → PeerLost → wait → connect …
 * ```
 *
 * | module | job |
 * | --- | --- |
 * | `Outboxes.ts` | decides which peers to call, and queues messages for them |
 * | `Reconnector.ts` | calls a peer again and again, at all its addresses |
 * | `ConnectionAttempt.ts` | runs one connection from start to end |
 * | `MessageSender.ts` | sends the queued messages over an open connection |
 * | `AddressChecks.ts` | finds wrong and outdated addresses |
 * | `MembershipCheck.ts` | calls again to learn of changes of members that this server has missed |
 *
 * **Who may talk to this server.** This server accepts any server of the cluster that still reports
 * the same disk id as on their first connection (`PeerDisks.ts`). A server with a new disk takes
 * part once the others have admitted it (`Admission.ts`). Until then its outgoing messages wait,
 * and incoming ones are dropped. A new server first finds out which cluster it belongs to
 * (`ClusterChoice.ts`).
 *
 * **Messages are queued without a connection only during the first attempt to connect.** After
 * that, messages are dropped while no connection is open, and so are those that are still queued
 * when a connection ends. Raft sends again what is missing, and a new message is worth more than an
 * old one. One `PeerLost` event tells the node that messages were lost. It is delivered when the
 * connection ends, when the next connection opens, or when the outbox overflows.
 */
import * as Clock from "effect/Clock"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Latch from "effect/Latch"
import * as Layer from "effect/Layer"
import type { Configuration } from "../../domain/Configuration.ts"
import type { NodeId } from "../../domain/NodeId.ts"
import type { Settings } from "../../domain/Settings.ts"
import * as LogGate from "../../services/observation/LogGate.ts"
import * as Durations from "../../services/options/Durations.ts"
import * as KnownOptions from "../../services/options/KnownOptions.ts"
import type { Storage } from "../../services/Storage.ts"
import { monotonicMs } from "../../services/time/MonotonicClock.ts"
import { type Contact, type NodeView, Transport } from "../../services/Transport.ts"
import type { PeerTls } from "../http/Tls.ts"
import type * as PeerConnection from "./connections/PeerConnection.ts"
import { DiskRefused, PeerInbox } from "./connections/PeerInbox.ts"
import { ContactStatus } from "./ContactStatus.ts"
import * as PeerRegistry from "./membership/PeerRegistry.ts"
import * as Delivery from "./messages/Delivery.ts"
import { PeerTraffic } from "./messages/PeerTraffic.ts"
import { movedMembers, warnOfLocalAddresses } from "./outbound/AddressChecks.ts"
import * as MembershipCheck from "./outbound/MembershipCheck.ts"
import * as Outboxes from "./outbound/Outboxes.ts"
import { defaults, limitsFor, type PeerLimits } from "./PeerLimits.ts"
import type { TransportState } from "./TransportState.ts"

export type { PeerLimits } from "./PeerLimits.ts"

/**
 * Options of a transport between processes: the server's id, the addresses of all servers, TLS and
 * limits.
 *
 * @category options
 * @since 0.1.0
 */
export interface Options extends Partial<PeerLimits> {
  readonly id: NodeId
  /**
   * The address of each server: `http://host:port`, or `https:`. This server reports its own
   * address to the others. If that address has changed, the leader writes it into the
   * configuration. The map is read again at every use, so you may change it while the server runs.
   * `0.0.0.0` and `[::]` are addresses to listen on, not to call; the log warns of them.
   */
  readonly urls: ReadonlyMap<NodeId, string>
  /**
   * If present, servers connect only over TLS, and each side must show a certificate that names it.
   * The HTTP server must then request certificates (`requestCert`) and leave the refusal of invalid
   * ones to `RaftHttp` (`rejectUnauthorized: false`).
   */
  readonly tls?: PeerTls | undefined
  /**
   * The URL at which this server serves clients of etcd. The other servers report this URL when
   * they list the members.
   */
  readonly etcdUrl?: string | undefined
}

const contactOf = ({ addresses, contacts, processes, reportedDisks }: TransportState, peer: NodeId): Contact => ({
  ...contacts.of(peer, addresses.of(peer) !== undefined),
  diskId: reportedDisks().find(([id]) => id === peer)?.[1],
  ...processes.recentCopy(peer)
})

type Reconfigure = Transport["Service"]["reconfigure"]

type CallingBack = Pick<ReturnType<typeof Outboxes.make>, "onCall" | "onMessage" | "outboxes">

const inboxOf = (state: TransportState, { onCall, onMessage, outboxes }: CallingBack): PeerInbox["Service"] => ({
  id: state.id,
  clusterId: state.clusterId,
  isCertified: state.tls !== undefined,
  isStranger: (one) => state.addresses.isStranger(one),
  isMember: (one) => state.addresses.isMember(one),
  isRefusedBy: (one) => state.refusedBy.has(one),
  servers: () => state.addresses.listed(),
  urlOf: (one) => state.addresses.of(one),
  greet: (hello, diskId) => Effect.tap(state.greet(hello, diskId), () => onCall(hello.from)),
  refuseOwnId: state.refuseOwnId,
  beforeHearing: (from, diskId, level, url) => state.beforeHearing(from, diskId, level) ?? onMessage(from, url),
  heard: (from, messages, bytes) => state.traffic.received(from, messages, bytes),
  deliver: (event) => {
    if (event._tag !== "Received") return
    if (state.isAdmitted(event.from)) state.deliver(event)
    else Outboxes.askAgainIfBegun(state, outboxes.get(event.from))
  },
  diskRefused: state.diskRefused,
  standing: state.standing,
  otherCluster: state.otherCluster
})

const make = Effect.fnUntraced(function*(options: Options, connect: PeerConnection.Connect) {
  const { id, urls } = options
  yield* warnOfLocalAddresses(options)
  const scope = yield* Effect.scope
  const clock = yield* Clock.Clock
  const { begins, deliver, inbound } = Delivery.make()
  const onAdmitted = () => {
    for (const { sender } of outboxes.values()) sender.wake()
  }
  const onBeginning = (configuration: Configuration) => {
    begins(configuration)
    for (const { retryNow } of outboxes.values()) retryNow.openUnsafe()
  }
  const { etcdUrl } = options
  let viewOfNode: (() => NodeView) | undefined
  const useView = (given: () => NodeView): void => void (viewOfNode = given)
  const view = (): NodeView | undefined => viewOfNode?.()
  const gap = Latch.makeUnsafe()
  const listeners = { onAdmitted, onBeginning, onGap: () => void gap.openUnsafe() }
  const registry = yield* PeerRegistry.make({ id, urls, etcdUrl, view, ...listeners })
  const { processes } = registry
  const state: TransportState = {
    ...registry,
    connect: (call) => Effect.tap(connect(call), (made) => processes.connected(call.hello.to, call.url, made)),
    limits: { ...defaults, ...options },
    settings: undefined,
    graceMs: 0,
    tls: options.tls,
    isNews: LogGate.makeLogGate(),
    deliver,
    refusedBy: new Set(),
    contacts: new ContactStatus(() => monotonicMs(clock)),
    traffic: new PeerTraffic()
  }
  const { onAddresses, onCall, onMessage, open, outboxes, refuseDisk, reportDisks, send, ...levels } = Outboxes.make(
    state,
    scope
  )
  const reconfigure: Reconfigure = Effect.fnUntraced(function*(next, committed, stayed, isEmpty) {
    yield* state.reconfigure(next, committed ?? next, stayed, isEmpty)
    onAddresses()
    // Call the peers that have refused this server again, because they may accept it under the new
    // membership.
    for (const peer of state.refusedBy) outboxes.get(peer)?.retryNow.openUnsafe()
    // Call every member now, even if there is nothing to send, so that the servers learn the ids of
    // each other's disks. Otherwise they could not notice later that a server has lost its disk.
    yield* Effect.forEach(state.addresses.peers(), open, { discard: true })
  })
  const configure = (settings: Settings): void => {
    state.settings = settings
    state.limits = { ...limitsFor(settings), ...options }
  }
  const useGrace = (graceMs: number): void => void (state.graceMs = graceMs)
  const contacts = Effect.sync(() => state.addresses.peers().map((peer) => contactOf(state, peer)))
  const traffic = () => state.traffic.among(state.addresses.peers())
  const moved = (): ReadonlyMap<NodeId, string> => movedMembers(state, urls, outboxes)
  const refusedPeers = () => state.addresses.peers().filter((peer) => state.contacts.isRefused(peer))
  const { isNew, isWaiting, removedBy } = state
  yield* Effect.forkIn(MembershipCheck.run(state, outboxes), scope)
  yield* Effect.forkIn(MembershipCheck.afterGaps(state, gap, reportDisks), scope)
  const service = { configure, send, inbound, reconfigure, isNew, isWaiting, moved, ...levels, contacts, traffic }
  return Context.make(Transport, { ...service, refuseDisk, refusedPeers, removedBy, useGrace, useView, sendsAs: id })
    .pipe(Context.add(PeerInbox, inboxOf(state, { onCall, onMessage, outboxes })))
})

/**
 * Fails when this server may not take part in the cluster, because another server remembers this
 * server's id with a different disk.
 *
 * **When to use**
 *
 * Use in a program that runs a server: race it with `RaftNode.halted`, and end the process.
 *
 * **Details**
 *
 * It never succeeds. It fails only if this server's disk was new when the process began, is a copy
 * of a disk that is in use, or lacks log entries that the server once acknowledged. The error's
 * `message` says what to do.
 *
 * **Example** (Running until the node has stopped or may not take part)
 *
 * ```ts
 * import { Effect } from "effect"
 * import { RaftNode, TransportHttp } from "titan-raft"
 *
 * const running = Effect.flatMap(
 *   RaftNode.RaftNode,
 *   ({ halted }) => Effect.raceFirst(halted, TransportHttp.diskRefused)
 * )
 * ```
 *
 * @category running
 * @since 0.1.0
 */
export const diskRefused: Effect.Effect<never, DiskRefused, PeerInbox> = Effect.flatMap(
  PeerInbox,
  (inbox) => inbox.diskRefused
)

/**
 * Returns a function that finds the current address of a server, for redirects and status. Pass it
 * as `urlOf` to `ClientHttp.layer` and `KeyValueHttp.layer`.
 *
 * **Details**
 *
 * The function follows servers that have moved. It returns `undefined` for the address of a server
 * that is not part of this cluster, so that clients are never redirected there.
 *
 * **Example** (Redirecting clients to the leader)
 *
 * ```ts
 * import { Effect, Layer } from "effect"
 * import { ClientHttp, TransportSocket } from "titan-raft"
 *
 * const routes = Layer.unwrap(Effect.map(TransportSocket.urlOf, (urlOf) => ClientHttp.layer({ urlOf })))
 * ```
 *
 * @category getters
 * @since 0.1.0
 */
export const urlOf: Effect.Effect<(id: NodeId) => string | undefined, never, PeerInbox> = Effect.map(
  PeerInbox,
  ({ isRefusedBy, urlOf: find }) => (id) => isRefusedBy(id) ? undefined : find?.(id)
)

const optionNames: Readonly<Record<string, true>> = {
  id: true,
  urls: true,
  tls: true,
  etcdUrl: true,
  ...Object.fromEntries(Object.keys(defaults).map((name) => [name, true]))
}

/**
 * The transport of server `id` over connections that `connect` opens, and the `PeerInbox` for
 * incoming messages.
 */
export const layer = (
  connect: PeerConnection.Connect,
  options: Durations.WithUnits<Options>
): Layer.Layer<Transport | PeerInbox, never, Storage> =>
  Layer.effectContext(
    KnownOptions.refused<object>(options, optionNames, "a transport") ??
      make(Durations.allNormalized<Options>(options), connect)
  )
