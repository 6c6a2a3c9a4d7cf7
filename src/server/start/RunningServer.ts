/**
 * The `Server` service, through which a program notices that its server has stopped. Also contains
 * the work that a server does from its start until it hands over its leadership and stops.
 */
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import type { DiskRefused, OtherCluster } from "../../layers/peer/connections/PeerInbox.ts"
import { announceStop } from "../../layers/storage/wal/DirectoryLock.ts"
import * as RestoredId from "../../layers/wire/RestoredId.ts"
import type { SettingsError } from "../../services/errors/RaftErrors.ts"
import { preparationMsMax } from "../../services/machine/interface/EarlyWork.ts"
import { RaftNode } from "../../services/RaftNode.ts"
import { databasesIn } from "../../services/status/MachineStatus.ts"
import type { StorageError } from "../../services/Storage.ts"
import { LocalSql } from "../ports/LocalSql.ts"
import type { ServerError } from "../ServerError.ts"
import { Peers } from "../ServerTransport.ts"
import * as ClusterSettings from "../settings/ClusterSettings.ts"
import * as ClusterLookup from "./ClusterLookup.ts"
import * as RefusedCopy from "./RefusedCopy.ts"

/**
 * The errors with which a server stops, or can't start.
 *
 * @category errors
 * @since 0.2.0
 */
export type Failure = StorageError | DiskRefused | ServerError | SettingsError

/**
 * The server of this program.
 *
 * **Example** (Logging where the server is)
 *
 * ```ts
 * import { Effect } from "effect"
 * import { Server } from "titan-raft"
 *
 * const logged = Effect.flatMap(Server.Server, ({ id, url }) => Effect.logInfo(`${id} is at ${url}`))
 * ```
 *
 * @category services
 * @since 0.2.0
 */
export class Server extends Context.Service<Server, {
  readonly id: string
  /** The URL at which other servers and clients reach this one. */
  readonly url: string
  /** Never succeeds. Fails when the server has stopped, for example because its disk has failed. */
  readonly running: Effect.Effect<never, Failure>
}>()("titan/Server") {}

/**
 * Never succeeds. Fails when the server has stopped, for example because its disk has failed.
 *
 * **When to use**
 *
 * Use in every program that does more than serve, because a server that has stopped does not end
 * the program by itself.
 *
 * **Example** (Working for as long as the server runs)
 *
 * ```ts
 * import { Effect } from "effect"
 * import { Server } from "titan-raft"
 *
 * const whileServing = <A, E, R>(work: Effect.Effect<A, E, R>) => Effect.raceFirst(work, Server.running)
 * ```
 *
 * @see `run` for programs that only serve
 * @category running
 * @since 0.2.0
 */
export const running: Effect.Effect<never, Failure, Server> = Effect.flatMap(Server, (server) => server.running)

/**
 * A leadership transfer at shutdown gets at least this many milliseconds, or two maximum election
 * timeouts if that is longer.
 */
const transferMsMin = 2000

/**
 * Transfers the leadership before anything closes. Waits until the new leader is known and this
 * server has applied its whole log, so that the callers of its commands get their results. New
 * requests are redirected to the new leader.
 */
const transferBeforeStop = Effect.gen(function*() {
  const { handOver, status } = yield* RaftNode
  const { electionTimeoutMsMax, id, lastLogIndex, machines, role } = yield* status
  yield* Effect.annotateLogs(Effect.logInfo("stopping"), { node: id, role })
  if (role !== "Leader") return
  const followed = Effect.repeat(status, {
    until: ({ lastApplied, leaderId }) => leaderId === id || (leaderId !== undefined && lastApplied >= lastLogIndex),
    schedule: Schedule.spaced(10)
  })
  const preparationMs = databasesIn({ machines }).length > 0 ? preparationMsMax : 0
  const limitMs = preparationMs + Math.max(transferMsMin, 2 * electionTimeoutMsMax)
  yield* Effect.timeoutOption(Effect.andThen(handOver, followed), limitMs)
})

/**
 * Prepares a planned stop. From now on, a new process that wants the data directory is told to keep
 * waiting. Transfers the leadership, and meanwhile lets the open transactions of libSQL clients
 * finish.
 */
export const beforeStop = Effect.fnUntraced(
  function*(directory: string): Effect.fn.Return<void, never, RaftNode | LocalSql> {
    announceStop(directory)
    const { drain } = yield* LocalSql
    yield* Effect.all([drain, transferBeforeStop], { concurrency: 2 })
  }
)

/**
 * Waits until this new server finds that one of its peers already belongs to a cluster with another
 * id than this server's flags give. Returns that cluster.
 */
const otherCluster = Effect.gen(function*() {
  const { inbox } = yield* Peers
  return yield* inbox?.otherCluster ?? Effect.never
})

const diskRefused = Effect.flatMap(Peers, ({ inbox }) => inbox?.diskRefused ?? Effect.never)

const only = (who: string, these: ReadonlyArray<string>, others: ReadonlyArray<string>): ReadonlyArray<string> => {
  const extra = these.filter((one) => !others.includes(one))
  return extra.length === 0 ? [] : [`only ${who} has ${extra.join(" ")}`]
}

/**
 * Returns the message for a new server that has met a member of an existing cluster whose cluster
 * id differs from its own. The message compares the list of servers with which that cluster started
 * with this server's list, unless the cluster has got its id from a restore or a recovery.
 */
export const describeOtherCluster = (
  { id, urls }: Pick<ClusterSettings.Cluster, "id" | "urls">,
  { clusterId, member, servers }: OtherCluster
): string => {
  if (RestoredId.beganMs(clusterId) !== undefined) {
    return `${member} belongs to an existing cluster, which was restored or recovered`
  }
  const found = `${member} belongs to an existing cluster, which started with a different list of servers than ${id}`
  if (servers === undefined) return found
  const own = Array.from(urls, ([peer, url]) => `${peer}=${url}`)
  const differences = [...only(id, own, servers), ...only(member, servers, own)]
  return differences.length === 0 ? `${found}, or with another cluster name` : `${found} (${differences.join("; ")})`
}

/**
 * Runs until the server has to stop. The server's actual work runs in its layers. `follow` reloads
 * its certificates and tokens.
 */
export const runUntilStopped = Effect.fnUntraced(function*<E>(
  options: ClusterLookup.Options<E>,
  isNew: boolean,
  follow: Effect.Effect<never>
) {
  const { cluster, directory } = options
  const { halted, status } = yield* RaftNode
  yield* Effect.annotateLogs(Effect.logInfo("listening"), {
    node: cluster.id,
    url: cluster.url,
    listen: ClusterSettings.placeText(cluster.listen),
    cluster: (yield* status).clusterId,
    directory
  })
  const joined = isNew ? Effect.void : ClusterLookup.joinIfUnknown(options)
  yield* ClusterLookup.storeName(options, (yield* status).clusterId)
  return yield* Effect.raceAllFirst([
    halted,
    otherCluster,
    Effect.tapError(diskRefused, (refused) => RefusedCopy.mark(directory, refused)),
    joined.pipe(Effect.andThen(ClusterLookup.joinUntilKnown(options)), Effect.andThen(Effect.never)),
    follow
  ])
})
