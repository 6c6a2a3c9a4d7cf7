/**
 * Holds this server's knowledge of its peers, and builds and checks the handshake (`Hello` and its
 * answer) of each connection. That knowledge covers the peers' addresses (`Addresses.ts`), disks
 * (`PeerDisks.ts`) and processes (`PeerProcesses.ts`), whether this server's own disk may take part
 * (`Admission.ts`), and which cluster a new server belongs to (`ClusterDiscovery.ts`).
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import type * as Scope from "effect/Scope"
import { addressProblem } from "../../../domain/Address.ts"
import * as Configuration from "../../../domain/Configuration.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import { isDiskId } from "../../../domain/NodeId.ts"
import { version } from "../../../services/status/ServerStatus.ts"
import { type DiskId, type Identity, Storage } from "../../../services/Storage.ts"
import type { NodeView } from "../../../services/Transport.ts"
import { DiskRefused, type OtherCluster, PeerInbox } from "../connections/PeerInbox.ts"
import * as PeerRpc from "../connections/PeerRpc.ts"
import { Addresses } from "./Addresses.ts"
import { Admission } from "./Admission.ts"
import { ClusterDiscovery, FoundingCheck } from "./ClusterDiscovery.ts"
import { type Report, reportIn, sinceOf } from "./DiskReports.ts"
import * as DuplicateId from "./DuplicateId.ts"
import { withFailureLog } from "./FailedWrites.ts"
import { foreignProblem } from "./ForeignPeers.ts"
import { MemberChanges } from "./MemberChanges.ts"
import { type Objection, OwnDisk } from "./OwnDisk.ts"
import { OtherDisk, otherDisk, PeerDisks } from "./PeerDisks.ts"
import { describeTooOld, PeerLevels } from "./PeerLevels.ts"
import { PeerProcesses } from "./PeerProcesses.ts"
import { absenceOf, Removal } from "./Removal.ts"

export interface PeerRegistry {
  readonly id: NodeId
  readonly clusterId: string
  readonly addresses: Addresses
  readonly levels: PeerLevels
  readonly processes: PeerProcesses
  readonly reportedDisks: Known["reportedDisks"]
  /** Returns true if messages to and from `peer` may be sent and delivered. */
  readonly isAdmitted: (peer: NodeId) => boolean
  /** Returns true if this server does not know yet which cluster it belongs to. */
  readonly isNew: () => boolean
  /** Returns true if this server has found an existing cluster, and waits to be added to it. */
  readonly isWaiting: () => boolean
  readonly hasAgreed: ClusterDiscovery["hasAgreed"]
  readonly view: Options["view"]
  /** Returns the peer whose report proves that this server was removed from the cluster, if any. */
  readonly removedBy: () => NodeId | undefined
  /** Returns the `Hello` for a call to `to`. */
  readonly helloTo: (to: NodeId) => PeerRpc.Greeting
  /**
   * Handles the answer of `peer` to this server's `Hello`. Returns once messages may be sent to it.
   */
  readonly onWelcome: (peer: NodeId, welcome: PeerRpc.Welcome) => Effect.Effect<void, PeerRpc.Refused>
  /** Handles a failed call to `peer`. */
  readonly onFailure: (peer: NodeId, refusal: PeerRpc.Refused | undefined) => Effect.Effect<unknown>
  readonly greet: PeerInbox["Service"]["greet"]
  readonly refuseOwnId: (hello: PeerRpc.Greeting) => PeerRpc.Refused
  readonly beforeHearing: PeerInbox["Service"]["beforeHearing"]
  /**
   * Adopts a configuration. Returns immediately, and updates the stored disk ids in the background.
   */
  readonly reconfigure: (
    next: Configuration.Configuration,
    committed: Configuration.Configuration,
    stayed?: ReadonlyArray<NodeId>,
    isEmpty?: boolean
  ) => Effect.Effect<void>
  /**
   * Refuses the present disk of `peer` from then on, because that disk lacks entries that `peer`
   * once acknowledged. Returns once this is durable, however long that takes.
   */
  readonly refuseDisk: (peer: NodeId) => Effect.Effect<void>
  readonly diskRefused: PeerInbox["Service"]["diskRefused"]
  readonly standing: () => PeerRpc.MemberState
  readonly otherCluster: Effect.Effect<OtherCluster>
}

const refuse = (reason: PeerRpc.Refused["reason"], message: string) => new PeerRpc.Refused({ reason, message })

/** The wait before a failed write of the known disks is tried again. */
const retryMs = 1000

interface Options {
  readonly id: NodeId
  readonly urls: ReadonlyMap<NodeId, string>
  /** The URL at which this server serves clients of etcd, if it does. */
  readonly etcdUrl: string | undefined
  /** Returns the state of the node, or `undefined` if the transport has no node. */
  readonly view: () => NodeView | undefined
  /**
   * Called when a snapshot has replaced log entries, so that this server may have missed changes of
   * members.
   */
  readonly onGap: () => void
  /** Called when this server may start to exchange Raft messages. */
  readonly onAdmitted: () => void
  /**
   * Called when a new server knows the first configuration of its cluster: the list of voters that
   * it was started with, or `Configuration.unknown` if it has to be added to an existing cluster.
   */
  readonly onBeginning: (configuration: Configuration.Configuration) => void
}

interface Known extends Options {
  readonly identity: Identity
  readonly addresses: Addresses
  readonly levels: PeerLevels
  readonly disks: PeerDisks
  readonly processes: PeerProcesses
  /**
   * Returns the disks that this server reports to others. It reports only members, because the name
   * of a removed server may belong to another server by now.
   */
  readonly reportedDisks: () => ReadonlyArray<readonly [NodeId, DiskId]>
  readonly admission: Admission
  readonly discovery: ClusterDiscovery
  readonly scope: Scope.Scope
  readonly ownDisk: OwnDisk
  readonly removal: Removal
}

/**
 * Records durably that this server is admitted, retrying as long as necessary, and then lets it
 * take part in the cluster.
 */
const admit = (known: Known): Effect.Effect<unknown> =>
  known.disks.admit.pipe(
    Effect.retry(Schedule.spaced(retryMs)),
    Effect.ignore,
    Effect.andThen(Effect.sync(() => {
      if (!known.discovery.begin()) return
      known.admission.open()
      known.onAdmitted()
    })),
    Effect.forkIn(known.scope)
  )

/** Lets this server take part in the cluster if its peers' answers so far allow it. */
const decide = (known: Known): Effect.Effect<unknown> =>
  Effect.suspend(() => {
    const mayBegin = known.discovery.decide()
    known.ownDisk.reconsider()
    const check = known.discovery.wouldFound ? known.discovery.takeCheck() : undefined
    if (check !== undefined) return Effect.forkIn(Effect.andThen(check, decide(known)), known.scope)
    const { refusal } = known.discovery
    if (refusal !== undefined) known.ownDisk.stop(new DiskRefused({ message: refusal }))
    return mayBegin && known.admission.isDue((one) => known.addresses.of(one) !== undefined)
      ? admit(known)
      : Effect.void
  })

const onCalled = (known: Known, peer: NodeId, hasAdmitted: boolean): Effect.Effect<unknown> =>
  Effect.suspend(() => {
    known.admission.called(peer, hasAdmitted)
    return decide(known)
  })

/**
 * Returns true if `peer`'s report about disks may be used. The report of a removed server is
 * outdated.
 */
const isReportTrusted = ({ addresses }: Known, peer: NodeId): boolean =>
  Configuration.isUnknown(addresses.configuration) || addresses.isMember(peer)

/** Handles a refusal by `peer`, which knows another disk or process under this server's name. */
const onOwnDiskRefused = (known: Known, peer: NodeId, objection: Objection): void => {
  if (isReportTrusted(known, peer)) known.ownDisk.onObjection(objection)
}

/** Returns the field that tells another server whether this one leads. */
const leadership = ({ id, view }: Known): { readonly isLeader?: boolean } => {
  const node = view()
  return node === undefined ? {} : { isLeader: node.leaderId === id }
}

/** Returns the fields of `Hello` and its answer that report the known disks. */
const ownReport = ({ addresses, disks, id, reportedDisks }: Known): Pick<PeerRpc.Welcome, "disks" | "since"> => {
  const since = [...disks.since].filter(([one]) => one === id || addresses.isMember(one))
  return { disks: reportedDisks(), ...(since.length === 0 ? {} : { since }) }
}

/**
 * Refuses a caller that has this server's own id. If a new server has called itself, its id or its
 * list of peers is wrong, and it stops. A member that calls itself keeps running, because it may
 * have taken over the address of a dead server.
 */
const refuseOwnId = (known: Known): PeerRegistry["refuseOwnId"] => (hello) => {
  const isSameProcess = hello.processId === known.processes.own
  if (isSameProcess && known.discovery.standing !== "New") {
    return refuse("Target", `this is ${known.id}, not "${hello.to}": ${known.id} itself listens at that address`)
  }
  const message = DuplicateId.ownIdAt(hello, isSameProcess)
  if (isSameProcess) known.ownDisk.stop(new DiskRefused({ message }))
  return refuse("Target", message)
}

/**
 * Remembers `peer`'s disk, and the disks that `peer` reports for other servers. Returns once this
 * is durable.
 */
const remember = (
  known: Known,
  peer: NodeId,
  diskId: DiskId,
  whose: "CallerDisk" | "CalledDisk",
  report: Report = reportIn({}),
  isNewCaller = false
): Effect.Effect<void, PeerRpc.Refused> => {
  const { disks, identity, view } = known
  const configurationIndex = view()?.configurations.latestIndex ?? 0
  return disks.update(report, { id: peer, diskId, own: identity.diskId, configurationIndex }).pipe(
    Effect.andThen(disks.meet(peer, diskId, isReportTrusted(known, peer) ? report : undefined, isNewCaller)),
    Effect.mapError((error) =>
      error instanceof OtherDisk
        ? new PeerRpc.Refused({ reason: whose, message: error.message, ...(error.isCopy ? { isCopy: true } : {}) })
        : refuse("NotRemembered", `${known.id} could not write down which disk ${peer} has: ${error.message}`)
    )
  )
}

/** Returns whether this server is new, waits to be added to a cluster, or is a member. */
const findMemberState = ({ addresses, discovery }: Pick<Known, "addresses" | "discovery">): PeerRpc.MemberState =>
  discovery.standing ?? (Configuration.isUnknown(addresses.configuration) ? "Waiting" : "Member")

/** Remembers the disk of a caller, unless another process runs under its id. */
const rememberCaller = Effect.fnUntraced(function*(known: Known, hello: PeerRpc.Greeting, diskId: DiskId) {
  const { from } = hello
  const other = yield* known.processes.findOther(hello)
  if (other?.connection.welcome.diskId === diskId) {
    const { copy, refusal } = DuplicateId.copiedDisk(hello, other.url, known.addresses)
    known.processes.metCopy(from, copy)
    return yield* refusal
  }
  const report = reportIn(hello)
  yield* Effect.mapError(remember(known, from, diskId, "CallerDisk", report, hello.standing === "New"), (refusal) => {
    if (refusal.reason !== "CallerDisk") return refusal
    const { isCopy, message } = other === undefined ? refusal : DuplicateId.takenId(from, other.url)
    const isRelated = known.disks.haveMet(from, diskId, report.disks, known.identity.diskId)
    const since = isRelated ? known.disks.sinceOf(from) : 0
    return new PeerRpc.Refused({
      reason: "CallerDisk",
      message,
      ...(isCopy && { isCopy }),
      since,
      ...leadership(known)
    })
  })
})

/**
 * Refuses a caller that knows another disk under this server's id. Accepts the caller if that disk
 * is merely outdated, which means that it belonged to an earlier server with this id.
 */
const checkOwnDisk = (known: Known, hello: PeerRpc.Greeting): PeerRpc.Refused | undefined => {
  const { disks, id, identity: { diskId } } = known
  const report = reportIn(hello)
  const reported = report.disks.get(id) ?? diskId
  if (reported === diskId) return undefined
  const { isCopy, message } = otherDisk(id, diskId, hello.from, reported)
  const since = sinceOf(report, id)
  if (isCopy === undefined && since < disks.sinceOf(id)) return undefined
  onOwnDiskRefused(known, hello.from, { message, isCopy, since, isLeader: hello.isLeader })
  return refuse("CalledDisk", message)
}

const greet = (known: Known): PeerRegistry["greet"] =>
  Effect.fnUntraced(function*(hello, diskId) {
    const { addresses, identity, levels } = known
    const { from } = hello
    if (hello.standing === undefined) return yield* refuse("ProtocolVersion", describeTooOld(from))
    const foreign = foreignProblem(known, findMemberState(known), from, diskId, hello)
    const problem = foreign && new PeerRpc.Refused({ reason: "ClusterId", ...foreign })
    // Refuse before the peer's disk is remembered. Otherwise its next call would come from a known
    // disk, and would pass this check.
    if (problem !== undefined && addresses.isMember(from)) return yield* problem
    yield* rememberCaller(known, hello, diskId)
    const ownProblem = checkOwnDisk(known, hello)
    if (ownProblem !== undefined) return yield* ownProblem
    if (problem !== undefined) return yield* problem
    const tooLow = levels.refusalOf(from, hello.level)
    if (tooLow !== undefined && addresses.isMember(from)) return yield* tooLow
    addresses.report(from, hello.url)
    const { configuration } = addresses
    const standing = findMemberState(known)
    const said = {
      diskId: identity.diskId,
      processId: known.processes.own,
      ...ownReport(known),
      standing,
      ...levels.welcome,
      version,
      ...(known.etcdUrl === undefined ? {} : { etcdUrl: known.etcdUrl })
    }
    return Configuration.isUnknown(configuration) || standing === "Waiting"
      ? said
      : { ...said, isMember: addresses.isMember(from), voters: configuration.voters, ...absenceOf(from, known.view()) }
  })

const onWelcome = (known: Known): PeerRegistry["onWelcome"] =>
  Effect.fnUntraced(function*(peer, welcome) {
    const { diskId = "", joinsFragments, standing } = welcome
    if (standing === undefined || joinsFragments !== true) return yield* refuse("Level", describeTooOld(peer))
    if (!isDiskId(diskId)) return yield* refuse("Malformed", `${peer} did not say which disk it has`)
    const foreign = foreignProblem(known, findMemberState(known), peer, diskId, welcome, welcome.voters)
    if (foreign !== undefined) return yield* new PeerRpc.Refused({ reason: "ClusterId", ...foreign })
    yield* remember(known, peer, diskId, "CalledDisk", reportIn(welcome))
    if (standing === "Member") known.ownDisk.accepted()
    yield* known.removal.record(peer, welcome.absentAt)
    const tooLow = known.levels.problemWith(peer, welcome.level, welcome.machines ?? {})
    if (tooLow !== undefined) return yield* tooLow
    const problem = known.discovery.record(peer, { ...welcome, standing }, known.addresses.own())
    yield* onCalled(known, peer, problem === undefined)
    if (problem !== undefined) return yield* refuse("NotAdded", problem)
  })

const onFailure = (known: Known): PeerRegistry["onFailure"] => (peer, refusal) =>
  Effect.suspend(() => {
    known.processes.called(peer)
    if (refusal?.reason === "CallerDisk") onOwnDiskRefused(known, peer, refusal)
    if (refusal?.reason === "ClusterId") known.discovery.recordOtherCluster(peer, refusal)
    // The refusal may say from which index another disk has had this server's id. If that index is
    // beyond this server's latest configuration, the cluster has removed this server.
    return Effect.andThen(known.removal.record(peer, refusal?.since), onCalled(known, peer, false))
  })

const reconfigure = (known: Known): PeerRegistry["reconfigure"] => {
  const { addresses, admission, discovery } = known
  const changes = new MemberChanges(known.id, known.disks, known.onGap)
  let hasBegun = false
  return Effect.fnUntraced(function*(next, committed, stayed = [], isEmpty = false) {
    // A new server ignores `Configuration.unknown`, and keeps the list of servers that it was
    // started with. That list has the addresses of the servers that may add this one.
    if (discovery.standing !== undefined && Configuration.isUnknown(next)) return changes.skip(known.view())
    const { configuration: before } = addresses
    addresses.reconfigure(next)
    // Not awaited, because the node must keep handling events while its disk is slow. The write
    // starts at once, so that it comes before the writes that later handshakes cause.
    yield* Effect.forkIn(changes.record({ before, next, committed, stayed }, known.view()), known.scope, {
      startImmediately: true
    })
    if (hasBegun) {
      if (discovery.endSearch()) yield* admit(known)
      return
    }
    hasBegun = true
    admission.begin(next, isEmpty)
    // A sole voter has no peer to ask, so it searches only to be refused before it elects itself.
    if (isEmpty && admission.isOpen) yield* discovery.takeCheck() ?? Effect.void
    const searches = isEmpty && (!admission.isOpen || !discovery.mayFound)
    if (!searches) return admission.isOpen ? yield* Effect.asVoid(admit(known)) : undefined
    yield* Effect.forkIn(discovery.start(next), known.scope)
    yield* decide(known)
  })
}

const helloTo = (known: Known): PeerRegistry["helloTo"] => (to) => {
  const { addresses, id, identity, levels } = known
  const own = addresses.own()
  // Don't report an address such as 0.0.0.0, because others would reach their own machine with it.
  const url = own === undefined || addressProblem(own) !== undefined ? undefined : own
  return {
    protocolVersion: PeerRpc.protocolVersion,
    clusterId: identity.clusterId,
    from: id,
    to,
    ...(url === undefined ? {} : { url }),
    diskId: identity.diskId,
    processId: known.processes.own,
    ...ownReport(known),
    ...leadership(known),
    standing: findMemberState(known),
    level: levels.supported
  }
}

export const make = Effect.fnUntraced(function*(options: Options) {
  const storage = yield* Storage
  const { id, urls } = options
  const addresses = new Addresses(id, urls)
  const levels = new PeerLevels()
  const discovery = new ClusterDiscovery({ ...options, foundingCheck: yield* FoundingCheck })
  const isMember = (one: NodeId): boolean => addresses.isMember(one)
  const isNew = (): boolean => discovery.standing === "New"
  const disks = new PeerDisks(id, storage.knownDisks, withFailureLog(id, storage), isMember, isNew)
  const admission = new Admission(id, disks.isAdmitted)
  const ownDisk = new OwnDisk({
    id,
    admission,
    standing: () => findMemberState({ addresses, discovery }),
    since: () => disks.sinceOf(id),
    view: options.view,
    hasAskedAll: () => admission.hasCalledAll((one) => addresses.of(one) !== undefined)
  })
  const known: Known = {
    ...options,
    reportedDisks: () => [...disks.known].filter(([one]) => isMember(one) && !disks.isTentative(one)),
    identity: storage.identity,
    addresses,
    levels,
    disks,
    admission,
    discovery,
    processes: new PeerProcesses(addresses, yield* Clock.Clock),
    scope: yield* Effect.scope,
    ownDisk,
    removal: new Removal(id, options.view)
  }
  return {
    id,
    clusterId: storage.identity.clusterId,
    addresses,
    levels,
    processes: known.processes,
    reportedDisks: known.reportedDisks,
    isAdmitted: (peer) => known.discovery.mayTalkTo(peer) ?? known.admission.isOpen,
    isNew: () => known.discovery.standing !== undefined,
    isWaiting: () => known.discovery.standing === "Waiting",
    hasAgreed: (peer) => discovery.hasAgreed(peer),
    view: options.view,
    removedBy: () => known.removal.provedBy(),
    helloTo: helloTo(known),
    onWelcome: onWelcome(known),
    onFailure: onFailure(known),
    greet: greet(known),
    refuseOwnId: refuseOwnId(known),
    beforeHearing: (from, diskId, level) => {
      const tooLow = levels.refusalOf(from, level)
      if (tooLow !== undefined && addresses.isMember(from)) return Effect.fail(tooLow)
      return disks.isSettled(from, diskId) ? undefined : remember(known, from, diskId, "CallerDisk")
    },
    reconfigure: reconfigure(known),
    refuseDisk: (peer) => Effect.ignore(Effect.retry(disks.refuse(peer), Schedule.spaced(retryMs))),
    diskRefused: ownDisk.refused,
    standing: () => findMemberState(known),
    otherCluster: known.discovery.otherCluster
  } satisfies PeerRegistry
})
