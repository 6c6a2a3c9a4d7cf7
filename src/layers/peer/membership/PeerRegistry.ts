/**
 * The knowledge of a server about the others, and what it tells them when it calls or is called:
 * their addresses (`Addresses.ts`), disks (`PeerDisks.ts`) and processes (`PeerProcesses.ts`),
 * whether its own disk may take part (`Admission.ts`), and which cluster a new server belongs to
 * (`ClusterDiscovery.ts`).
 */
import * as Clock from "effect/Clock"
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Schedule from "effect/Schedule"
import type * as Scope from "effect/Scope"
import { addressProblem } from "../../../domain/Address.ts"
import * as Configuration from "../../../domain/Configuration.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import { version } from "../../../services/status/ServerStatus.ts"
import { type DiskId, type Identity, isDiskId, Storage, type StorageError } from "../../../services/Storage.ts"
import { DiskRefused, type OtherCluster, PeerInbox } from "../connections/PeerInbox.ts"
import * as PeerRpc from "../connections/PeerRpc.ts"
import { Addresses } from "./Addresses.ts"
import { Admission } from "./Admission.ts"
import { ClusterDiscovery, type EmptyLog } from "./ClusterDiscovery.ts"
import * as DuplicateId from "./DuplicateId.ts"
import { foreignProblem } from "./ForeignPeers.ts"
import { OtherDisk, otherDisk, PeerDisks, validDisks } from "./PeerDisks.ts"
import { PeerLevels } from "./PeerLevels.ts"
import { PeerProcesses } from "./PeerProcesses.ts"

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
  /** Returns true if this server has found a cluster that has to add it. */
  readonly isWaiting: () => boolean
  /** Returns the introduction for a call to `to`. */
  readonly helloTo: (to: NodeId) => PeerRpc.Greeting
  /** Handles the welcome of `peer`, which was called. Returns once messages may be sent to it. */
  readonly onWelcome: (peer: NodeId, welcome: PeerRpc.Welcome) => Effect.Effect<void, PeerRpc.Refused>
  /** Handles a failed call to `peer`. */
  readonly onFailure: (peer: NodeId, refusal: PeerRpc.Refused | undefined) => Effect.Effect<unknown>
  readonly greet: PeerInbox["Service"]["greet"]
  readonly refuseOwnId: (hello: PeerRpc.Greeting) => PeerRpc.Refused
  readonly beforeHearing: PeerInbox["Service"]["beforeHearing"]
  /** Adopts a configuration. Returns immediately; the writes that follow from it come later. */
  readonly reconfigure: (
    next: Configuration.Configuration,
    committed: Configuration.Configuration,
    stayed?: ReadonlyArray<NodeId>,
    empty?: EmptyLog
  ) => Effect.Effect<void>
  /** Refuses the disk of `peer`. Returns once this is durable, however long that takes. */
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
  /** The time that a new server waits for listed voters that do not answer, in milliseconds. */
  readonly absentVoterMs: number
  /** The URL at which this server serves clients of etcd, if it does. */
  readonly etcdUrl: string | undefined
  /** Called when this server starts to take part. */
  readonly onAdmitted: () => void
  /**
   * Called when a new server knows the first configuration of its cluster: its own list, or
   * `unknown` if it has to be added to an existing cluster.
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
  readonly refused: Deferred.Deferred<never, DiskRefused>
}

/** Logs the first failed write of the known disks, and the first success after it. */
const withFailureLog = (id: NodeId, { rememberDisks }: Pick<Storage["Service"], "rememberDisks">) => {
  let isFailing = false
  const failed = ({ message }: StorageError) =>
    Effect.suspend(() => {
      if (isFailing) return Effect.void
      isFailing = true
      const text =
        "this server cannot write down the disks of the other servers: until it can, it refuses servers that it does not know, and takes no part if it is new; "
        + "it tries again by itself"
      return Effect.annotateLogs(Effect.logError(text), { node: id, problem: message })
    })
  const succeeded = Effect.suspend(() => {
    if (!isFailing) return Effect.void
    isFailing = false
    return Effect.annotateLogs(Effect.logInfo("this server can write down the disks of the other servers again"), {
      node: id
    })
  })
  const said: Storage["Service"]["rememberDisks"] = (known) =>
    rememberDisks(known).pipe(Effect.tapError(failed), Effect.tap(succeeded))
  return { rememberDisks: said }
}

/** Starts to take part as soon as the admission is durable, however long that takes. */
const admit = (known: Known): Effect.Effect<unknown> =>
  known.disks.admit.pipe(
    Effect.retry(Schedule.spaced(retryMs)),
    Effect.ignore,
    Effect.andThen(Effect.suspend(() => {
      const begun = known.discovery.begin()
      if (begun === undefined) return Effect.void
      known.admission.open()
      known.onAdmitted()
      return begun
    })),
    Effect.forkIn(known.scope)
  )

/** Starts to take part if the answers so far allow it. */
const decide = (known: Known): Effect.Effect<unknown> =>
  Effect.suspend(() => {
    const mayBegin = known.discovery.decide()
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
 * Returns true if `peer`'s report about disks counts. The report of a removed server is outdated.
 */
const isReportTrusted = ({ addresses }: Known, peer: NodeId): boolean =>
  Configuration.isUnknown(addresses.configuration) || addresses.isMember(peer)

const stop = ({ admission, refused }: Known, error: DiskRefused): void => {
  admission.shut()
  Deferred.doneUnsafe(refused, Exit.fail(error))
}

/**
 * Handles a refusal by `peer`, which knows another disk or process under this server's name. A copy
 * stops in every life, because it could take part as soon as the original restarts.
 */
const onOwnDiskRefused = (known: Known, peer: NodeId, message: string, isCopy?: boolean): void => {
  if (!(isCopy ?? known.admission.isFirstLife) || !isReportTrusted(known, peer)) return
  stop(known, new DiskRefused({ message, ...(isCopy === true ? { isCopy } : {}) }))
}

/**
 * A new server that calls itself has a wrong id or a wrong list. A member may do so with good
 * reason, if it has taken over the address of a dead one.
 */
const refuseOwnId = (known: Known): PeerRegistry["refuseOwnId"] => (hello) => {
  const isSameProcess = hello.processId === known.processes.own
  if (isSameProcess && known.discovery.standing !== "New") {
    return refuse("Target", `this is ${known.id}, not "${hello.to}": ${known.id} itself listens at that address`)
  }
  const message = DuplicateId.ownIdAt(hello, isSameProcess)
  if (isSameProcess) stop(known, new DiskRefused({ message }))
  return refuse("Target", message)
}

/** Remembers `peer`'s disk and its report about others. Returns once this is durable. */
const remember = (
  known: Known,
  peer: NodeId,
  diskId: DiskId,
  whose: "CallerDisk" | "CalledDisk",
  others?: ReadonlyMap<NodeId, DiskId>,
  isNewCaller = false
): Effect.Effect<void, PeerRpc.Refused> =>
  Effect.mapError(
    known.disks.meet(peer, diskId, isReportTrusted(known, peer) ? others : undefined, isNewCaller),
    (error) =>
      error instanceof OtherDisk
        ? new PeerRpc.Refused({ reason: whose, message: error.message, ...(error.isCopy ? { isCopy: true } : {}) })
        : refuse("NotRemembered", `${known.id} could not write down which disk ${peer} has: ${error.message}`)
  )

/** Returns "Member" if this server knows its cluster and can answer for it. */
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
  yield* Effect.mapError(
    remember(known, from, diskId, "CallerDisk", validDisks(hello.disks), hello.standing === "New"),
    (refusal) => other !== undefined && refusal.reason === "CallerDisk" ? DuplicateId.takenId(from, other.url) : refusal
  )
})

const greet = (known: Known): PeerRegistry["greet"] =>
  Effect.fnUntraced(function*(hello, diskId) {
    const { addresses, id, identity, levels } = known
    const { from } = hello
    const others = validDisks(hello.disks)
    const problem = foreignProblem(known, findMemberState(known), from, diskId, hello)
    // Refuses before the peer's disk is remembered. Otherwise the next call would come from a known
    // disk.
    if (problem !== undefined && addresses.isMember(from)) return yield* refuse("ClusterId", problem)
    yield* rememberCaller(known, hello, diskId)
    const reported = others.get(id) ?? identity.diskId
    if (reported !== identity.diskId) {
      const { isCopy, message } = otherDisk(id, identity.diskId, from, reported)
      onOwnDiskRefused(known, from, message, isCopy)
      return yield* refuse("CalledDisk", message)
    }
    if (problem !== undefined) return yield* refuse("ClusterId", problem)
    const tooLow = levels.refusalOf(from, hello.level)
    if (tooLow !== undefined && addresses.isMember(from)) return yield* tooLow
    addresses.report(from, hello.url)
    const { configuration } = addresses
    const standing = findMemberState(known)
    const said = {
      diskId: identity.diskId,
      processId: known.processes.own,
      disks: known.reportedDisks(),
      standing,
      ...levels.welcome,
      version,
      ...(known.etcdUrl === undefined ? {} : { etcdUrl: known.etcdUrl })
    }
    return Configuration.isUnknown(configuration) || standing === "Waiting"
      ? said
      : { ...said, isMember: addresses.isMember(from), voters: configuration.voters }
  })

const onWelcome = (known: Known): PeerRegistry["onWelcome"] =>
  Effect.fnUntraced(function*(peer, welcome) {
    const { diskId = "", disks } = welcome
    if (!isDiskId(diskId)) return yield* refuse("Malformed", `${peer} did not say which disk it has`)
    const foreign = foreignProblem(known, findMemberState(known), peer, diskId, welcome, welcome.voters)
    if (foreign !== undefined) return yield* refuse("ClusterId", foreign)
    yield* remember(known, peer, diskId, "CalledDisk", validDisks(disks))
    const tooLow = known.levels.problemWith(peer, welcome.level)
    if (tooLow !== undefined) return yield* tooLow
    const problem = known.discovery.record(peer, welcome, known.addresses.own())
    yield* onCalled(known, peer, problem === undefined)
    if (problem !== undefined) return yield* refuse("NotAdded", problem)
  })

const onFailure = (known: Known): PeerRegistry["onFailure"] => (peer, refusal) =>
  Effect.suspend(() => {
    known.processes.called(peer)
    if (refusal?.reason === "CallerDisk") onOwnDiskRefused(known, peer, refusal.message, refusal.isCopy)
    if (refusal?.reason === "ClusterId") known.discovery.recordOtherCluster(peer, refusal)
    return onCalled(known, peer, false)
  })

/**
 * Successive configurations: the previous one, the one now in force, and the latest committed one.
 */
interface Changed {
  readonly before: Configuration.Configuration
  readonly next: Configuration.Configuration
  readonly committed: Configuration.Configuration
  /** Members that were not removed in between, according to the log. */
  readonly stayed: ReadonlyArray<NodeId>
}

/**
 * Returns true if a name still stands for the same server: it was not removed for good, nor removed
 * and added again (the removal was committed first). A member that stayed may have moved. If the
 * log does not show the changes in between, a different address means that the name was removed and
 * added again.
 */
const isSameServer = (one: NodeId, { before, committed, next, stayed }: Changed): boolean => {
  if (stayed.includes(one)) return true
  const address = before.addresses.get(one)
  const latest = next.addresses.get(one)
  if (address !== undefined && latest !== undefined && address !== latest) return false
  const wasThere = Configuration.isUnknown(before) || Configuration.isMember(before, one)
  return Configuration.isMember(committed, one) || (wasThere && Configuration.isMember(next, one))
}

const forgetRemoved = (known: Known, changed: Changed) =>
  Effect.ignore(known.disks.forget((one) => isSameServer(one, changed)))

const reconfigure = (known: Known): PeerRegistry["reconfigure"] => {
  const { addresses, admission, discovery } = known
  let hasBegun = false
  return Effect.fnUntraced(function*(next, committed, stayed = [], empty = undefined) {
    // Keeps the list until the cluster is known, because it has the addresses of the servers that
    // may add this one.
    if (discovery.standing !== undefined && Configuration.isUnknown(next)) return
    const { configuration: before } = addresses
    addresses.reconfigure(next)
    // Not awaited, because the node's turns must go on while its disk is slow. Disks that are met
    // later are written later.
    yield* Effect.forkIn(forgetRemoved(known, { before, next, committed, stayed }), known.scope, {
      startImmediately: true
    })
    if (hasBegun) {
      if (discovery.endSearch()) yield* admit(known)
      return
    }
    hasBegun = true
    admission.begin(next, empty !== undefined)
    if (admission.isOpen) return yield* Effect.asVoid(admit(known))
    if (empty === undefined) return
    discovery.start(next, empty)
    yield* Effect.forkIn(discovery.watch(decide(known)), known.scope)
  })
}

const helloTo = (known: Known): PeerRegistry["helloTo"] => (to) => {
  const { addresses, id, identity, levels, reportedDisks } = known
  const own = addresses.own()
  // Leaves out an address such as 0.0.0.0, with which others would call their own machine.
  const url = own === undefined || addressProblem(own) !== undefined ? undefined : own
  return {
    protocolVersion: PeerRpc.protocolVersion,
    clusterId: identity.clusterId,
    from: id,
    to,
    ...(url === undefined ? {} : { url }),
    diskId: identity.diskId,
    processId: known.processes.own,
    disks: reportedDisks(),
    standing: findMemberState(known),
    ...levels.announced
  }
}

export const make = Effect.fnUntraced(function*(options: Options) {
  const storage = yield* Storage
  const { id, urls } = options
  const addresses = new Addresses(id, urls)
  const levels = new PeerLevels()
  const discovery = new ClusterDiscovery(options)
  const isMember = (one: NodeId): boolean => addresses.isMember(one)
  const isNew = (): boolean => discovery.standing === "New"
  const disks = new PeerDisks(id, storage.knownDisks, withFailureLog(id, storage), isMember, isNew)
  const known: Known = {
    ...options,
    reportedDisks: () => [...disks.known].filter(([one]) => isMember(one) && !disks.isTentative(one)),
    identity: storage.identity,
    addresses,
    levels,
    disks,
    admission: new Admission(id, disks.isAdmitted),
    discovery,
    processes: new PeerProcesses(addresses, yield* Clock.Clock),
    scope: yield* Effect.scope,
    refused: Deferred.makeUnsafe()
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
    diskRefused: Deferred.await(known.refused),
    standing: () => findMemberState(known),
    otherCluster: known.discovery.otherCluster
  } satisfies PeerRegistry
})
