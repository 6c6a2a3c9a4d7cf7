/**
 * Finds out which cluster a server belongs to: the cluster in its data directory, the new cluster
 * that its options describe, or the cluster that it joins.
 */
import * as Effect from "effect/Effect"
import { existsSync } from "node:fs"
import { resolve } from "node:path"
import * as Configuration from "../../domain/Configuration.ts"
import type { NodeId } from "../../domain/NodeId.ts"
import type { Security } from "../../layers/client-protocol/RaftClientHttp.ts"
import { lostDataAdvice } from "../../layers/peer/LostData.ts"
import * as LostQuorum from "../../layers/storage/backups/LostQuorum.ts"
import * as DisposableFolders from "../../layers/storage/DisposableFolders.ts"
import * as ClusterIdCorrection from "../../layers/storage/wal/ClusterIdCorrection.ts"
import * as Recovery from "../../layers/storage/wal/Recovery.ts"
import * as Segment from "../../layers/storage/wal/Segment.ts"
import type { SettingsError } from "../../services/errors/RaftErrors.ts"
import { RaftNode } from "../../services/RaftNode.ts"
import { StorageError } from "../../services/Storage.ts"
import { shellWord } from "../../services/text/Wording.ts"
import * as ClusterName from "../ClusterName.ts"
import { invalid, ServerError } from "../ServerError.ts"
import * as ServerStorage from "../ServerStorage.ts"
import type * as ClusterSettings from "../settings/ClusterSettings.ts"
import { type Name, SettingNames } from "../settings/SettingNames.ts"
import * as Join from "./Join.ts"
import * as RefusedCopy from "./RefusedCopy.ts"

/** The options that decide to which cluster a server belongs. */
export interface Options<E> {
  readonly cluster: ClusterSettings.Cluster
  readonly directory: string
  /** The name of the cluster, or `undefined` if the operator has given none. */
  readonly givenName: string | undefined
  /** The name of a new cluster. */
  readonly name: string
  /** True if a server that joins an existing cluster is to stay a learner, which never votes. */
  readonly learner: boolean
  /** Reads the CA and the token for the request to join. */
  readonly credentials: Effect.Effect<Security, E>
}

/** Returns the request of a server that wants to join a cluster. */
const joinRequest = <E>(
  { cluster: { id, url }, credentials, learner }: Options<E>,
  { servers }: ClusterSettings.Joining
) =>
  Effect.map(credentials, (read): Join.Request => ({
    id,
    url,
    becomes: learner ? "learner" : "voter",
    servers,
    credentials: read
  }))

/**
 * The error for a server without data whose id is already a voter of the cluster. The server must
 * not take that voter's place, because it lacks the votes and entries that the voter has stored.
 */
const lostDisk = (id: NodeId, directory: string): ServerError =>
  new ServerError({
    reason: "Directory",
    message: `${id} is already a voter of this cluster, but ${directory} has no data. ${lostDataAdvice(id)}`
  })

/**
 * The error for a data directory whose recovery from a lost quorum was interrupted. If the server
 * started, it would begin with an empty directory, and the next start would not show that it ever
 * had data.
 */
const interruptedRecovery = (directory: string, found: string): ServerError =>
  new ServerError({
    reason: "Directory",
    message:
      `a recovery of ${directory} was interrupted, and its result is in ${found}: run titan recover --data-dir ${
        shellWord(directory)
      } --as-single-node ` +
      `--yes again, or move ${found} away`
  })

/**
 * The error for an empty log that belongs to another server id. A start with a wrong id leaves such
 * a directory behind, and emptying it loses nothing.
 */
const unusedOfOther = ({ message, path, reason }: StorageError, owner: NodeId): StorageError =>
  new StorageError({
    reason,
    path,
    message: `${message}. If this server was started as ${owner} by mistake, empty the directory: it has no data`
  })

/**
 * Reads the cluster id from the data directory. `isCorrectable` is true if this start may replace
 * the stored id, as when the operator corrects `peers` after a first start with a wrong list. That
 * requires a log without votes and entries. The stored id must also have been derived from this
 * server's own `peers`, and not received from a cluster that the server was joining.
 */
const identityIn = Effect.fnUntraced(function*(directory: string, nodeId: NodeId) {
  if (!existsSync(directory)) return undefined
  const mark = yield* ServerStorage.readMark(directory)
  if (mark !== undefined) return { clusterId: mark.clusterId, isCorrectable: false }
  const [first, ...rest] = (yield* Segment.list(directory)).segments
  if (first === undefined) return undefined
  const { clusterId, nodeId: owner } = (yield* Segment.readHeader(first)).identity
  if (rest.length > 0) return { clusterId, isCorrectable: false }
  const unusedBy = (id: NodeId) => Effect.flatMap(Recovery.readHeaders([first], id), ClusterIdCorrection.unused)
  const unused = yield* Effect.catch(unusedBy(nodeId), (error) =>
    Effect.flatMap(
      owner === nodeId ? Effect.undefined : Effect.orElseSucceed(unusedBy(owner), () => undefined),
      (found) => Effect.fail(found === undefined ? error : unusedOfOther(error, owner))
    ))
  if (unused === undefined) return { clusterId, isCorrectable: false }
  const hasWaited = unused.configuration !== undefined && Configuration.isUnknown(unused.configuration)
  return { clusterId, isCorrectable: !hasWaited || (yield* ClusterName.read(directory)) !== undefined }
})

const otherName = (directory: string, stored: string, given: string, name: Name): ServerError =>
  new ServerError({
    reason: "Directory",
    message: `${directory} holds data of cluster "${stored}", and ${
      name("cluster")
    } says "${given}". Nothing was changed. Start this server with ${name("cluster")} ${stored}, or give it another ${
      name("directory")
    } for cluster "${given}"`
  })

/** Fails if a name was given and differs from the name that the data was created with. */
const checkName = Effect.fnUntraced(function*(directory: string, givenName: string | undefined) {
  if (givenName === undefined) return
  const stored = yield* ClusterName.read(directory)
  if (stored !== undefined && stored !== givenName) {
    return yield* otherName(directory, stored, givenName, yield* SettingNames)
  }
})

/**
 * Fails if this server has begun a cluster itself, as in a first start without `join`, and is now
 * told to join another one. It would otherwise be ready, and keep its clients' writes apart from
 * that cluster. A server that has joined is not checked, because its `join` may be long outdated.
 */
const checkJoin = Effect.fnUntraced(function*<E>({ cluster, credentials, directory }: Options<E>, clusterId: string) {
  if (cluster.begins._tag === "Bootstrap" || (yield* ClusterName.read(directory)) === undefined) return
  const security = yield* Effect.orElseSucceed(credentials, (): Security => ({}))
  const ids = yield* Effect.forEach(cluster.begins.servers, (server) => Join.clusterAt(server, security), {
    concurrency: "unbounded"
  })
  const other = ids.find((one) => one !== undefined)
  if (other === undefined || ids.includes(clusterId)) return
  const join = (yield* SettingNames)("join")
  return yield* new ServerError({
    reason: "Directory",
    message: `${directory} holds the data of cluster ${clusterId}, but the servers of ${join} belong to ${other}. ` +
      `Nothing was changed. To join them, start this server with an empty data directory; otherwise leave out ${join}`
  })
})

/** Logs that the server is new. Otherwise a misspelled `--data-dir` would look like data loss. */
const reportNew = (id: NodeId, directory: string) =>
  Effect.annotateLogs(Effect.logInfo(`${resolve(directory)} has no data yet: this is a new server`), { node: id })

/** The cluster with which a server starts. */
export interface Found {
  readonly clusterId: string
  /** True if the server has no data yet. */
  readonly isNew: boolean
  /** True if the server waits until that cluster adds it, although its options list peers. */
  readonly isToBeAdded?: boolean
}

/**
 * Lets a new server give up the cluster that its options describe, for the existing one that it has
 * found among its peers. The ids differ if that cluster was restored, or began with other servers.
 * Removes the stored name, which belongs to the cluster that the server was about to create.
 */
export const adopt = (directory: string, clusterId: string): Effect.Effect<Found, StorageError> =>
  Effect.as(ClusterName.ifPossible(ClusterName.remove(directory)), { clusterId, isNew: true, isToBeAdded: true })

/**
 * Makes the next start adopt the cluster `clusterId`. A server in a program can't do that at once,
 * because the program already uses its node. Returns false for a storage that keeps its own cluster
 * id.
 */
export const adoptAtNextStart = Effect.fnUntraced(function*<E>({ directory, name }: Options<E>, clusterId: string) {
  if ((yield* ServerStorage.readMark(directory)) !== undefined) return false
  yield* ClusterName.write(directory, name, clusterId)
  return true
})

/**
 * Returns the id of the server's cluster: from its data directory, or else from its options, or
 * from the cluster that it joins.
 */
export const findClusterId = Effect.fnUntraced(function*<E>(
  options: Options<E>
): Effect.fn.Return<Found, StorageError | SettingsError | ServerError | E> {
  const { cluster: { begins, id }, directory, givenName } = options
  const interrupted = yield* LostQuorum.findInterrupted(directory)
  if (interrupted !== undefined) return yield* interruptedRecovery(directory, interrupted)
  yield* RefusedCopy.check(directory, id)
  // Check the directory's location before asking to join. If the check failed afterwards, the
  // cluster would have a member that never starts.
  const misplaced = DisposableFolders.problem(directory, (yield* SettingNames)("directory"))
  if (misplaced !== undefined) return yield* invalid(misplaced)
  const identity = yield* identityIn(directory, id)
  if (identity !== undefined && !identity.isCorrectable) {
    yield* checkName(directory, givenName)
    yield* checkJoin(options, identity.clusterId)
    return { clusterId: identity.clusterId, isNew: false }
  }
  const report = identity === undefined ? reportNew(id, directory) : Effect.void
  if (begins._tag === "Bootstrap") {
    // If the operator has corrected the options since the last start, they count instead.
    const foundId = identity?.clusterId === begins.clusterId ? yield* ClusterName.readFoundId(directory) : undefined
    if (foundId !== undefined) return yield* adopt(directory, foundId)
    return yield* Effect.as(report, { clusterId: begins.clusterId, isNew: true })
  }
  const { clusterId, members } = yield* Join.ask(yield* joinRequest(options, begins))
  if (identity?.clusterId === clusterId) return { clusterId, isNew: false }
  if (members.some((member) => member.id === id && member.role === "voter")) return yield* lostDisk(id, directory)
  // Delete the stored cluster name. An earlier start wrote it for a cluster that this server was
  // about to create, so it isn't the name of the cluster that the server joins.
  if (identity !== undefined) yield* ClusterName.remove(directory)
  return yield* Effect.as(report, { clusterId, isNew: true })
})

/**
 * Asks to join again if this server doesn't have the cluster's configuration yet. That happens if
 * it was stopped after it created its data directory and before the configuration arrived.
 */
export const joinIfUnknown = Effect.fnUntraced(function*<E>(options: Options<E>) {
  const { begins } = options.cluster
  const { clusterId, configuration } = yield* (yield* RaftNode).status
  if (begins._tag === "Bootstrap" || !Configuration.isUnknown(configuration)) return
  const answer = yield* Join.ask(yield* joinRequest(options, begins))
  if (answer.clusterId === clusterId) return
  const name = yield* SettingNames
  return yield* new ServerError({
    reason: "Directory",
    message: `the data directory belongs to cluster ${clusterId}, but the servers of ${
      name("join")
    } belong to ${answer.clusterId}: correct ${name("join")} or ${name("directory")}`
  })
})

/**
 * A new server without a leader waits this many maximum election timeouts, then asks to join again.
 */
const rejoinTimeouts = 20

/**
 * Keeps asking to join until this server has the cluster's configuration. A leader with
 * `keepVoters` removes a new server that it can't reach in time, and that server would then wait
 * for ever. Without `keepVoters`, this returns at once, because only an operator removes servers
 * then, and joining again would undo the removal.
 */
export const joinUntilKnown = Effect.fnUntraced(function*<E>(options: Options<E>) {
  const { status } = yield* RaftNode
  for (;;) {
    const { configuration, electionTimeoutMsMax, keptVoters } = yield* status
    if (keptVoters === undefined || !Configuration.isUnknown(configuration)) return
    yield* Effect.sleep(rejoinTimeouts * electionTimeoutMsMax)
    if ((yield* status).leaderId === undefined) yield* joinIfUnknown(options)
  }
})

/**
 * Stores the cluster name in the data directory, but only if `clusterId` is the id that this server
 * derives from its own options. That id is a hash that includes the name, so a match proves that
 * the name is right.
 */
export const storeName = <E>({ cluster: { begins }, directory, name }: Options<E>, clusterId: string) =>
  begins._tag === "Bootstrap" && begins.clusterId === clusterId
    ? ClusterName.ifPossible(ClusterName.write(directory, name))
    : Effect.void
