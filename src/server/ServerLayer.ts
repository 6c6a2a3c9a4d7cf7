/** Builds one server as a Layer from storage, transport, node and HTTP. */
import * as Effect from "effect/Effect"
import * as HttpRouter from "effect/http/HttpRouter"
import type { ServeError } from "effect/http/HttpServerError"
import * as Layer from "effect/Layer"
import { hostname } from "node:os"
import { performance } from "node:perf_hooks"
import * as Configuration from "../domain/Configuration.ts"
import type { NodeId } from "../domain/NodeId.ts"
import { defaults } from "../domain/Settings.ts"
import * as Store from "../features/KeyValueStore.ts"
import * as ClientHttp from "../layers/client-protocol/ClientHttp.ts"
import * as ConnectionLimits from "../layers/http/ConnectionLimits.ts"
import * as LogLevel from "../layers/http/LogLevel.ts"
import * as MemberRequests from "../layers/http/MemberRequests.ts"
import * as OtherProtocols from "../layers/http/OtherProtocols.ts"
import * as RequestBody from "../layers/http/RequestBody.ts"
import { FoundingCheck } from "../layers/peer/membership/ClusterDiscovery.ts"
import * as TransportHttp from "../layers/peer/TransportHttp.ts"
import * as TransportSocket from "../layers/peer/TransportSocket.ts"
import { Verifying } from "../layers/storage/SnapshotBlocks.ts"
import * as StorageFile from "../layers/storage/StorageFile.ts"
import { teamOf } from "../layers/teams/GuardedNode.ts"
import type { OwnStorage, OwnTransport } from "../services/adapters/OwnLayers.ts"
import * as RecentEvents from "../services/node/RecentEvents.ts"
import * as RaftNode from "../services/RaftNode.ts"
import type { StorageError } from "../services/Storage.ts"
import * as ByteSize from "../support/ByteSize.ts"
import * as AccessControl from "./api/AccessControl.ts"
import * as Gateway from "./api/Gateway.ts"
import * as KvHttp from "./api/KeyValueHttp.ts"
import * as ArchiveUpload from "./api/routes/ArchiveUpload.ts"
import * as Assembly from "./Assembly.ts"
import * as AutomaticBackups from "./background/AutomaticBackups.ts"
import * as LeaderReport from "./background/LeaderReport.ts"
import * as ServerLimits from "./background/LimitReport.ts"
import * as ServerArchive from "./background/ServerArchive.ts"
import * as SymptomReport from "./background/SymptomReport.ts"
import * as EventLoop from "./metrics/EventLoop.ts"
import * as Metrics from "./metrics/Metrics.ts"
import * as ProgramMetrics from "./metrics/ProgramMetrics.ts"
import * as WorkloadSource from "./metrics/WorkloadSource.ts"
import * as DashboardRoutes from "./ports/DashboardRoutes.ts"
import * as EmbeddedClient from "./ports/EmbeddedClient.ts"
import * as EtcdPort from "./ports/EtcdPort.ts"
import * as LibsqlRoutes from "./ports/LibsqlRoutes.ts"
import { listener, listening, type Upgrades, withoutListening } from "./ports/Listener.ts"
import type { LocalSql } from "./ports/LocalSql.ts"
import type * as OpenFileLimit from "./ports/OpenFileLimit.ts"
import type { ProgramServers } from "./ports/ProgramServers.ts"
import * as SharedPort from "./ports/SharedPort.ts"
import * as QuickStart from "./QuickStart.ts"
import type * as Security from "./security/Security.ts"
import type { ServerError } from "./ServerError.ts"
import * as ServerStorage from "./ServerStorage.ts"
import * as ServerTransport from "./ServerTransport.ts"
import { type Cluster, etcdUrl } from "./settings/ClusterSettings.ts"
import type { Values } from "./settings/ServerSettings.ts"
import { SettingNames } from "./settings/SettingNames.ts"
import * as SqlDatabases from "./SqlDatabases.ts"

/**
 * The protocol with which a server calls its peers. Every server accepts calls in all protocols.
 */
export type PeerProtocol = NonNullable<Values["peerProtocol"]>

const transports = { rpc: TransportHttp.layer, frames: TransportSocket.layer }

export interface Options extends Assembly.Options {
  readonly cluster: Cluster
  /**
   * The cluster id of the data directory, or of the cluster that this server creates or has joined.
   */
  readonly clusterId: string
  /** If true, the server waits until the cluster adds it, even if its flags list peers. */
  readonly isToBeAdded?: boolean
  /** Returns the reason why this server must not begin a new cluster, if there is one. */
  readonly foundingCheck?: Effect.Effect<string | undefined> | undefined
  readonly directory: string
  readonly backups?: AutomaticBackups.Options | undefined
  readonly archive?: ServerArchive.Options | undefined
  /** Further host names that clients may use for this server, such as a load balancer's. */
  readonly allowedHosts: ReadonlyArray<string>
  readonly forwardAll?: boolean | undefined
  readonly logSegmentBytes: number
  readonly peerProtocol: PeerProtocol
  readonly limits: OpenFileLimit.Limits
  readonly security: Pick<Security.Open, "tls" | "tokens">
  /**
   * HTTP servers of the program that embeds Titan. They pass requests for Titan's routes on to this
   * server.
   */
  readonly programServers?: ProgramServers | undefined
  readonly sharing?: SharedPort.Sharing | undefined
  /** Adds the server's metrics to Effect's registry, for the exporters of the program. */
  readonly shareMetrics?: boolean
  readonly storage?: OwnStorage | undefined
  readonly transport?: OwnTransport | undefined
}

/** The options of a server with the key-value store. */
export interface StoreOptions extends Options, Pick<SqlDatabases.Options, "databases" | "token"> {
  readonly valueBytesMax: number
  readonly storeLimits: Store.Limits
}

/**
 * Warns about members without a known address. This server can't connect to them, or send clients
 * there. It starts anyway, because a majority may be reachable and the log may bring the addresses.
 */
const warnOfUnknownAddresses = (urls: ReadonlyMap<NodeId, string>) =>
  Layer.effectDiscard(Effect.gen(function*() {
    const node = yield* RaftNode.RaftNode
    const urlOf = ServerTransport.findUrl(urls, node)
    const { configuration, id } = yield* node.status
    const missing = Configuration.members(configuration).filter((one) => urlOf(one) === undefined)
    if (missing.length === 0) return
    const text = `cannot connect to members without a known address: add ${
      (yield* SettingNames)("peers")
    } ID=URL for each, or run titan member add ID URL`
    yield* Effect.annotateLogs(Effect.logWarning(text), { node: id, members: missing.join(" ") })
  }))

/**
 * Returns a function that recognizes the host names of the cluster's servers. It knows the names in
 * this server's flags, those in the current Raft configuration, and this machine's host name.
 */
const ownHosts = (
  { allowedHosts, cluster: { etcd, listen, urls } }: Options,
  { status }: RaftNode.RaftNode["Service"]
) => {
  const known = new Set([
    ...AccessControl.parseHosts(urls.values()),
    ...allowedHosts.map(AccessControl.parseHost),
    listen.host.toLowerCase(),
    ...(etcd === undefined ? [] : [etcd.host.toLowerCase()]),
    hostname().toLowerCase()
  ])
  return (host: string): boolean =>
    known.has(host) || AccessControl.parseHosts(Effect.runSync(status).configuration.addresses.values()).has(host)
}

/**
 * Returns the layer that collects the server's metrics. With `shareMetrics`, it also adds them to
 * Effect's registry, so that the exporters of the program around this server send them.
 */
const observed = (
  connections: ConnectionLimits.Connections,
  eventLoop: EventLoop.EventLoop,
  { shareMetrics = false, valueBytesMax }: Options
) =>
  Layer.unwrap(Effect.gen(function*() {
    const sources: Metrics.Sources = {
      connections: () => connections.counts,
      eventLoop,
      ...(valueBytesMax === undefined ? {} : yield* WorkloadSource.make(yield* RaftNode.RaftNode))
    }
    if (shareMetrics) yield* ProgramMetrics.register(sources)
    return Metrics.layer(sources, { shareMetrics })
  }))

/** Returns the node with its storage and its transport. It needs a state machine. */
export const node = (options: Options, verifying: Verifying) => {
  const { begins, id, urls } = options.cluster
  const { clusterId, directory, logSegmentBytes: segmentBytes } = options
  const { electionTimeoutMsMin: slowWriteMs = defaults.electionTimeoutMsMin } = options.settings
  const storage = StorageFile.layer({ directory, clusterId, nodeId: id, segmentBytes, slowWriteMs }).pipe(
    Layer.provide(Layer.succeed(Verifying, verifying))
  )
  const transport = transports[options.peerProtocol]({
    id,
    urls,
    tls: options.security.tls,
    etcdUrl: etcdUrl(options.cluster)
  }).pipe(Layer.provide(Layer.succeed(FoundingCheck, options.foundingCheck)))
  const configuration = begins._tag === "Join" || options.isToBeAdded === true
    ? Configuration.unknown
    : Configuration.ofVoters([...urls.keys()].toSorted(), urls)
  const raft = RaftNode.layer({ configuration, ...Assembly.nodeOptions(options) })
  return AutomaticBackups.layer(options.backups).pipe(
    Layer.provideMerge(ServerArchive.layer(options.archive, raft)),
    Layer.provideMerge(ServerTransport.layer(options, transport)),
    Layer.provide(ServerStorage.layer(options, storage))
  )
}

const makeListener = (
  { cluster: { listen }, limits, programServers, security: { tls, tokens } }: Options,
  upgrades?: Upgrades
) => {
  const connections = new ConnectionLimits.Connections(
    { ...ConnectionLimits.defaults, clientsMax: limits.connectionsMax },
    () => performance.now(),
    (authorization) => teamOf(tokens?.grantOf(authorization))
  )
  const others: { report: OtherProtocols.OnFound } = { report: () => undefined }
  const make = () => {
    const server = connections.guard(listener(tls, upgrades))
    OtherProtocols.observe(server, (protocol, address) => others.report(protocol, address))
    programServers?.answerWith(server, connections)
    return server
  }
  return {
    connections,
    others,
    port: programServers?.options.isOnly === true ? withoutListening(make) : listening(listen, make)
  }
}

/**
 * Returns the HTTP server, with Titan's routes and those that `further` builds. `further` receives
 * the server's connection tracker.
 *
 * The caller must provide the services that the routes need to the returned layer, and not inside
 * `further`. `HttpRouter.serve` doesn't share a layer that is first built inside it, so the rest of
 * the server would build a second copy.
 */
export const served = <E, R>(
  options: Options,
  further: (connections: ConnectionLimits.Connections) => Layer.Layer<never, E, R>,
  upgrades?: Upgrades
) => {
  const { cluster: { id, urls }, forwardAll = false, security: { tls, tokens }, sharing } = options
  const { connections, others, port } = makeListener(options, upgrades)
  const authorities = EmbeddedClient.authorities(tls)
  const routes = Layer.unwrap(Effect.gen(function*() {
    const limited = yield* ServerLimits.watched(yield* RaftNode.RaftNode, {
      directory: options.directory,
      connections,
      certificates: () => tls?.certificates()
    })
    const electionMs = options.settings.electionTimeoutMsMin ?? defaults.electionTimeoutMsMin
    const isAlone = Effect.map(limited.status, ({ configuration }) => Configuration.members(configuration).length === 1)
    const eventLoop = yield* EventLoop.make({ node: id, electionMs, isAlone })
    const archiver = yield* ServerArchive.ServerArchive
    const counted = yield* SymptomReport.watched(limited, {
      eventLoop,
      connectionsRefused: () => connections.counts.refused,
      backups: yield* AutomaticBackups.AutomaticBackups,
      archive: archiver.status
    })
    const { events, node: raftNode } = yield* RecentEvents.record(counted)
    const urlOf = yield* ServerTransport.urlOf
    yield* LeaderReport.watch(raftNode, urlOf)
    const name = yield* SettingNames
    others.report = yield* OtherProtocols.makeLog(id, {
      TLS: OtherProtocols.noTls,
      "HTTP/2": `this is the port of Titan's own API: clients of etcd need the address of ${name("etcdListen")}`
    })
    const isOwnHost = tls === undefined && tokens === undefined ? ownHosts(options, raftNode) : undefined
    return Layer.mergeAll(
      options.valueBytesMax === undefined
        ? KvHttp.layerWithoutStore({ urlOf, tokens, isOwnHost })
        : KvHttp.layer({ urlOf, valueBytesMax: options.valueBytesMax, tokens, isOwnHost }),
      LibsqlRoutes.layer(options, urlOf),
      ClientHttp.layer({ urlOf, tokens, tls: authorities }),
      tls === undefined && sharing !== undefined
        ? Layer.provide(ServerTransport.routes, SharedPort.closePeerRoute(sharing, name))
        : ServerTransport.routes,
      observed(connections, eventLoop, options)
    ).pipe(
      // A request passes the next three layers from the bottom up: the connection limits, the
      // gateway that forwards to the leader, and the dashboard. Then it reaches the API's access
      // control.
      Layer.provideMerge(DashboardRoutes.layer(options, urlOf)),
      Layer.provideMerge(Gateway.layer({ node: raftNode, urlOf, tls: authorities, forwardAll })),
      Layer.provideMerge(ConnectionLimits.layer({ connections, node: id, drain: RequestBody.drain })),
      Layer.provide(Layer.succeed(MemberRequests.OnConnection, (socket) => connections.take(socket))),
      Layer.provide(Layer.succeed(RaftNode.RaftNode, raftNode)),
      Layer.provide(Layer.succeed(ArchiveUpload.Upload, archiver.uploadBase)),
      Layer.provide(Layer.succeed(RecentEvents.RecentEvents, events))
    )
  }))
  return HttpRouter.serve(Layer.provideMerge(routes, further(connections)), {
    routerConfig: KvHttp.routerConfig,
    disableLogger: true,
    disableListenLog: true
  }).pipe(
    Layer.merge(EtcdPort.layer(options.cluster, options.security, connections, (node) => ownHosts(options, node))),
    Layer.provide(port),
    Layer.provide(warnOfUnknownAddresses(urls))
  )
}

/**
 * Returns the key-value store, together with the additional state machines in `machines`. Warns if
 * the store's size limit is below the limit for a single value, because the size limit is then
 * probably in the wrong unit. The server starts anyway, so that settings that work with earlier
 * versions of Titan keep working.
 */
export const store = (
  { cluster: { id }, storeLimits, valueBytesMax }: StoreOptions,
  machines: Store.Machines = {}
) => {
  const storeBytesMax = ByteSize.ofOption("storeBytesMax", storeLimits.storeBytesMax) ?? Infinity
  const warning = Effect.gen(function*() {
    const name = yield* SettingNames
    const text =
      `${name("storeBytesMax")} ${storeBytesMax} is less than one value may have (${
        name("valueBytesMax")
      } ${valueBytesMax}), so the store ` +
      "is soon full: give the limit in bytes, the same on every server"
    yield* Effect.annotateLogs(Effect.logWarning(text), { node: id })
  })
  return Layer.merge(
    Store.layerWithMachines(machines, storeLimits),
    storeBytesMax < valueBytesMax ? Layer.effectDiscard(warning) : Layer.empty
  )
}

/** Returns a whole server with the key-value store, as `titan serve` runs it. */
export const layer = (
  options: StoreOptions
): Layer.Layer<
  RaftNode.RaftNode | ServerTransport.Peers | LocalSql,
  StorageError | RaftNode.SettingsError | ServerError | ServeError
> =>
  Layer.unwrap(
    Effect.map(
      SqlDatabases.open(options),
      ({ local, machines, migrating }) =>
        QuickStart.layer(options, (verifying) =>
          migrating.pipe(
            Layer.provide(served(options, () => LogLevel.layer)),
            // Built first, so that the log is read before any request is accepted.
            Layer.provideMerge(node(options, verifying)),
            Layer.provide(store(options, machines)),
            Layer.provideMerge(local)
          ))
    )
  )
