/**
 * Prepares the start of a server, for `titan serve` and for `Server.layer`: checks its settings,
 * loads its certificates and tokens, and finds out which cluster it belongs to.
 */
import * as Effect from "effect/Effect"
import { existsSync } from "node:fs"
import { resolve } from "node:path"
import type * as RaftClientHttp from "../../layers/client-protocol/RaftClientHttp.ts"
import * as Origin from "../../layers/storage/backups/Origin.ts"
import * as DisposableFolders from "../../layers/storage/DisposableFolders.ts"
import * as MistypedPaths from "../../layers/storage/MistypedPaths.ts"
import { permissionProblem } from "../../layers/storage/wal/File.ts"
import type { SettingsError } from "../../services/errors/RaftErrors.ts"
import type { StorageError } from "../../services/Storage.ts"
import * as StartGuard from "../../support/StartGuard.ts"
import * as TemporalSupport from "../../support/TemporalSupport.ts"
import * as Assembly from "../Assembly.ts"
import * as AutomaticBackups from "../background/AutomaticBackups.ts"
import * as ServerArchive from "../background/ServerArchive.ts"
import * as OpenFileLimit from "../ports/OpenFileLimit.ts"
import * as Security from "../security/Security.ts"
import { invalid, type ServerError } from "../ServerError.ts"
import type * as ServerLayer from "../ServerLayer.ts"
import * as ClusterSettings from "../settings/ClusterSettings.ts"
import * as DatabaseSettings from "../settings/DatabaseSettings.ts"
import { checkNumbers, type Description } from "../settings/NumberChecks.ts"
import { type Complete, complete } from "../settings/ServerSettings.ts"
import { SettingNames } from "../settings/SettingNames.ts"
import * as ClusterLookup from "./ClusterLookup.ts"
import * as DevelopmentAdvice from "./DevelopmentAdvice.ts"
import * as EarlierCluster from "./EarlierCluster.ts"
import { awaitPredecessor } from "./Takeover.ts"

export { checkNumbers, type Description } from "../settings/NumberChecks.ts"

const parseCluster = Effect.fnUntraced(function*(values: Complete, isTls: boolean) {
  const { id, join = [], learner, peers = [] } = values
  const name = yield* SettingNames
  if (id === undefined) return yield* invalid(`${name("id")}: missing; give each server an id, such as n1`)
  const parsed = ClusterSettings.parse({ ...values, id, join, peers, isTls, name })
  if ("problem" in parsed) return yield* invalid(parsed.problem)
  if (learner && join.length === 0) {
    return yield* invalid(
      `${name("learner")} needs ${name("join")}, because the first servers of a cluster are its voters`
    )
  }
  return parsed.value
})

const checkPaths = Effect.fnUntraced(function*(values: Complete) {
  const name = yield* SettingNames
  for (const key of ["directory", "backupDir"] as const) {
    const problem = MistypedPaths.problemOf(name(key), values[key])
    if (problem !== undefined) return yield* invalid(problem)
  }
})

/**
 * Refuses to create the default data directory. It depends on the working directory, so a release
 * that runs in a new folder would start empty, and be ready.
 */
const checkDefaultDirectory = Effect.fnUntraced(function*(directory: string) {
  if (existsSync(directory)) return
  return yield* invalid(
    `${(yield* SettingNames)("directory")}: missing, and there is no ${resolve(directory)}. Give an absolute path ` +
      "outside of the deployed files. If this server has run before, its data is in the folder titan-data of its " +
      "former working directory; move the files of that folder to the new path"
  )
})

/**
 * Refuses a new server whose directory contains the default one. `mv titan-data /var/lib/titan` has
 * that result if its target exists, and the server would start empty beside its data.
 */
const checkMovedDirectory = Effect.fnUntraced(function*(directory: string) {
  const moved = resolve(directory, complete({}).directory)
  if (!DisposableFolders.hasLog(moved) || DisposableFolders.hasLog(directory)) return
  return yield* invalid(
    `${(yield* SettingNames)("directory")}: ${resolve(directory)} has no data, but ${moved} has. ` +
      "Give that path, or move its files up by one folder"
  )
})

/** Checks all settings, and reads the migrations. Changes nothing. */
export const check = Effect.fnUntraced(function*(description: Description) {
  StartGuard.check()
  const problem = permissionProblem() ?? TemporalSupport.problem()
  if (problem !== undefined) return yield* invalid(problem)
  const values = complete(description.values)
  yield* checkPaths(values)
  const cluster = yield* parseCluster(values, (yield* Security.tlsFiles(values)) !== undefined)
  const raft = yield* checkNumbers(description)
  const backups = yield* AutomaticBackups.parse(values, yield* SettingNames)
  const archive = yield* ServerArchive.parse(values, description.archive, yield* SettingNames)
  const databases = yield* DatabaseSettings.check(values, description.databases)
  const isDirectoryGiven = description.values.directory !== undefined
  return { cluster, values, givenName: description.values.cluster, isDirectoryGiven, raft, backups, archive, databases }
})

export type Checked = Effect.Success<ReturnType<typeof check>>

/** The result of `prepare`: everything that is needed to start the server. */
export interface Prepared<E = never> {
  readonly composition: ServerLayer.StoreOptions & { readonly security: Security.Open }
  readonly membership: ClusterLookup.Options<E>
  /** True if the server has no data yet. */
  readonly isNew: boolean
}

/**
 * Loads the certificates and tokens, and finds the cluster id. A joining server asks the cluster
 * for it, with `token`, and waits for the answer.
 */
export const prepare = Effect.fnUntraced(function*<E = never>(
  { archive, backups, cluster, databases, givenName, isDirectoryGiven, raft, values }: Checked,
  token: Effect.Effect<RaftClientHttp.Security["token"], E>
): Effect.fn.Return<Prepared<E>, StorageError | SettingsError | ServerError | E> {
  const { connectionsMax, waitingBytesMax, waitingRequestsMax } = values
  const limits = yield* OpenFileLimit.withinFileLimit(
    { connectionsMax, waitingRequestsMax, waitingBytesMax },
    cluster.id
  )
  const security = yield* Security.open(cluster, values)
  const { allowedHosts = [], directory, learner, logSegmentBytes, peerProtocol, valueBytesMax } = values
  const membership: ClusterLookup.Options<E> = {
    cluster,
    directory,
    name: values.cluster,
    givenName,
    learner,
    credentials: Effect.map(
      token,
      (token) => ({ tls: { ca: security.tls && String(security.tls.options().ca) }, token })
    )
  }
  yield* isDirectoryGiven ? checkMovedDirectory(directory) : checkDefaultDirectory(directory)
  yield* awaitPredecessor(directory, cluster)
  const { clusterId, isNew, isToBeAdded = false } = yield* ClusterLookup.findClusterId(membership)
  const mayBegin = isNew && !isToBeAdded && cluster.begins._tag === "Bootstrap"
  // A developer starts from scratch with the same archive or backups again and again.
  const isChecked = mayBegin && !DevelopmentAdvice.isOwnData(directory)
  const composition = {
    cluster,
    clusterId,
    isToBeAdded,
    foundingCheck: isChecked ? EarlierCluster.check(archive, backups, clusterId, yield* SettingNames) : undefined,
    directory,
    backups,
    archive: archive && { ...archive, origin: yield* Origin.read(directory) },
    databases,
    token: databases.some(({ migrations }) => migrations.length > 0) ? yield* token : undefined,
    allowedHosts,
    forwardAll: values.forwardAll,
    subscriptionsMax: values.subscriptionsMax,
    backlogBytesMax: values.backlogBytesMax,
    ignoreMemory: values.ignoreMemory,
    acceptReplay: values.acceptReplay,
    holdUpgrades: values.holdUpgrades,
    settings: raft,
    valueBytesMax,
    logSegmentBytes,
    peerProtocol,
    limits,
    storeLimits: Assembly.storeLimits(values),
    security
  }
  return { composition, membership, isNew }
})
