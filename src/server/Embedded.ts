/**
 * Builds a server that is embedded in a user's program: the Raft node, the clients that the program
 * uses, and the HTTP routes.
 */
import * as Deferred from "effect/Deferred"
import * as Effect from "effect/Effect"
import type { ServeError } from "effect/http/HttpServerError"
import * as Layer from "effect/Layer"
import type { Machines } from "../features/KeyValueStore.ts"
import type * as RaftClientHttp from "../layers/client-protocol/RaftClientHttp.ts"
import * as ConnectionLimits from "../layers/http/ConnectionLimits.ts"
import * as RequestBody from "../layers/http/RequestBody.ts"
import { newClusterAdvice, wrongListAdvice } from "../layers/peer/ClusterMismatch.ts"
import type { OtherCluster } from "../layers/peer/connections/PeerInbox.ts"
import { lostDataAdvice } from "../layers/peer/LostData.ts"
import { announceStop } from "../layers/storage/wal/DirectoryLock.ts"
import * as RestoredId from "../layers/wire/RestoredId.ts"
import * as HiddenMachines from "../services/machine/decorators/HiddenMachines.ts"
import { adopted } from "../services/machine/decorators/WrappedMachine.ts"
import * as EditedHandlers from "../services/node/recovery/EditedHandlers.ts"
import * as OpenTelemetry from "../services/observation/OpenTelemetry.ts"
import { ProgramTracer } from "../services/observation/ServerSpans.ts"
import * as Spans from "../services/observation/Spans.ts"
import * as Durations from "../services/options/Durations.ts"
import { RaftClient } from "../services/RaftClient.ts"
import type { RaftNode } from "../services/RaftNode.ts"
import type { StateMachine } from "../services/StateMachine.ts"
import * as Assembly from "./Assembly.ts"
import type * as Options from "./Options.ts"
import * as EmbeddedClient from "./ports/EmbeddedClient.ts"
import { listenProblem } from "./ports/Listener.ts"
import { OpenRequests } from "./ports/OpenRequests.ts"
import * as ProgramServers from "./ports/ProgramServers.ts"
import * as SharedPort from "./ports/SharedPort.ts"
import * as UserRoutes from "./ports/UserRoutes.ts"
import * as QuickStart from "./QuickStart.ts"
import { invalid, ServerError } from "./ServerError.ts"
import * as ServerLayer from "./ServerLayer.ts"
import * as ServerTransport from "./ServerTransport.ts"
import type { Cluster } from "./settings/ClusterSettings.ts"
import * as IgnoredSettings from "./settings/IgnoredSettings.ts"
import { type Name, SettingNames } from "./settings/SettingNames.ts"
import * as SqlDatabases from "./SqlDatabases.ts"
import * as ClusterLookup from "./start/ClusterLookup.ts"
import * as DevelopmentAdvice from "./start/DevelopmentAdvice.ts"
import { beforeStop, describeOtherCluster, type Failure, runUntilStopped, Server } from "./start/RunningServer.ts"
import * as Startup from "./start/Startup.ts"

/** The options that a server in a program has beyond the flags of `titan serve`. */
export interface Given extends Pick<Options.Options, "client">, Pick<ServerLayer.Options, "storage" | "transport"> {
  readonly commandBytesMax?: number | string | undefined
  /** State machines beside the store. */
  readonly machines?: Machines | undefined
  readonly shareMetrics?: boolean | undefined
  /**
   * The program's own HTTP routes. Their error and requirement types are erased here; the signature
   * of `Server.layer` tracks them.
   */
  readonly routes?: Layer.Layer<never> | undefined
}

/** The settings of a server, and a function that gives each setting's name for error messages. */
export interface Settings extends Pick<Options.Options, "token"> {
  readonly description: Startup.Description
  readonly name: Name
}

const namesOthers = ({ begins, urls }: Cluster): boolean => begins._tag === "Join" || urls.size > 1

/**
 * Fails if the program has no token, although the cluster requires tokens and has more than one
 * server. The program needs a token to call the leader while this server is not a voter.
 */
const checkToken = ({ cluster, values: { tokens } }: Startup.Checked, token: Settings["token"]) =>
  tokens !== undefined && token === undefined && namesOthers(cluster)
    ? Effect.fail(invalid(
      "token: missing; with tokens, this program needs one to call the other servers (titan token new --name app --role write)"
    ))
    : Effect.void

const prepare = Effect.fnUntraced(function*(
  { description, name, token }: Settings,
  machines: Machines | "NoStore",
  { sharing, transport }: Pick<ServerLayer.Options, "sharing" | "transport">
) {
  const checked = yield* Startup.check(description)
  const problem = Assembly.databasesProblem(checked.databases.map((one) => one.name), machines)
  if (problem !== undefined) return yield* invalid(`${name("databases")}: ${problem}`)
  const { cluster, values } = checked
  // A program's own transport may not use `/raft`. `closePeerRoute` checks that once it is built.
  const hasCallers = namesOthers(cluster) && transport === undefined
  const secured = { hasTokens: values.tokens !== undefined, hasTls: values.certificate !== undefined, hasCallers }
  if (sharing !== undefined) yield* SharedPort.check(sharing, secured, name)
  yield* checkToken(checked, token)
  return yield* Startup.prepare(checked, Effect.succeed(token))
})

/** Returns the layer of the `RaftClient` that the program around this server uses. */
const client = (
  { composition: { cluster, security: { tls } } }: Startup.Prepared,
  options: Omit<RaftClientHttp.Options, "endpoints">,
  { forProgram }: SqlDatabases.SqlDatabases
) =>
  Layer.provide(
    Layer.effect(
      RaftClient,
      Effect.map(RaftClient, (plain) => forProgram(plain, Durations.normalized(options.deadlineMs)))
    ),
    Layer.unwrap(Effect.map(ServerTransport.urlOf, (urlOf) => EmbeddedClient.layer(cluster, tls, urlOf, options)))
  )

/** Stops a new server that has found an existing cluster, and prepares its next start to join. */
const onOtherCluster = Effect.fnUntraced(function*(membership: ClusterLookup.Options<never>, found: OtherCluster) {
  const { id, url, urls } = membership.cluster
  const isAdopted = yield* ClusterLookup.adoptAtNextStart(membership, found.clusterId)
  const withJoin = `start it with the option join: ["${
    urls.get(found.member) ?? "URL"
  }"] (TITAN_JOIN), only its own URL in peers, and an admin token if the cluster has tokens`
  const toAdd = isAdopted
    ? `to add it to that cluster, start it again, and run titan member add ${id} ${url}. Or ${withJoin}`
    : `to add it to that cluster, empty its storage and its directory, and ${withJoin}`
  const extraStart = isAdopted
    ? ". A program stops once more at that start with an empty directory; start it again before you add it"
    : ""
  // No list of peers gives the id of a restored or recovered cluster.
  const wrongList = RestoredId.beganMs(found.clusterId) === undefined
    ? `. ${wrongListAdvice(id)}; you need not empty its directory`
    : ""
  const advice = found.isMember
    ? `that cluster has a member ${id} already. ${lostDataAdvice(id)}${extraStart}${wrongList}`
    : `${toAdd}. ${newClusterAdvice}`
  const message = `${describeOtherCluster(membership.cluster, found)}. ${id} takes no part: ${advice}`
  return yield* new ServerError({ reason: "OtherCluster", message })
})

/**
 * Provides `Server`, whose `running` fails when the server stops by itself. On shutdown, open
 * requests finish first, then a leader hands over, and only then do the other layers close.
 */
const watched = ({ composition: { cluster, security }, isNew, membership }: Startup.Prepared, requests: OpenRequests) =>
  Layer.effect(
    Server,
    Effect.gen(function*() {
      // A refusal must fail the layer, because the server still answers after `running` fails.
      if (!isNew) yield* IgnoredSettings.report(cluster, membership.directory)
      const stopped = yield* Deferred.make<never, Failure>()
      const untilStopped = Effect.flatMap(
        runUntilStopped(membership, isNew, security.follow),
        (found) => onOtherCluster(membership, found)
      ).pipe(Effect.mapError((error) => DevelopmentAdvice.add(error, membership.directory)))
      yield* untilStopped.pipe(Deferred.into(stopped), Effect.forkScoped)
      yield* Effect.addFinalizer(() => Deferred.isDoneUnsafe(stopped) ? Effect.void : beforeStop(membership.directory))
      yield* Effect.addFinalizer(() => {
        announceStop(membership.directory)
        return Effect.annotateLogs(requests.drain, { node: cluster.id })
      })
      return Server.of({ id: cluster.id, url: cluster.url, running: Deferred.await(stopped) })
    })
  )

const sharingOf = (
  routes: Given["routes"],
  servers: ProgramServers.ProgramServers | undefined
): SharedPort.Sharing | undefined => {
  if (routes !== undefined) return { option: "routes", isShared: () => true }
  return servers && {
    option: servers.options.isOnly ? "listen: false" : undefined,
    isShared: (request) => servers.hasPassedOn(request)
  }
}

const served = (composition: ServerLayer.Options, routes: Given["routes"], requests: OpenRequests, name: Name) =>
  ServerLayer.served(
    composition,
    (connections) =>
      routes === undefined
        ? Layer.empty
        : UserRoutes.layer(routes, ConnectionLimits.layerGuard(connections, RequestBody.drain), requests),
    routes === undefined ? undefined : UserRoutes.upgrades
  ).pipe(
    Layer.catchTag("ServeError", ({ cause }: ServeError) => {
      const message = listenProblem(composition.cluster.listen, cause, name)
      return Layer.effectDiscard(Effect.fail(new ServerError({ reason: "Listen", message })))
    })
  )

/**
 * Builds the whole server. `machine` replaces the key-value store if it is given. `clients` builds
 * further clients for the program, such as `KeyValueClient`.
 */
export const layer = <A, E>(
  { client: options, commandBytesMax: commandSize, machines, routes, shareMetrics, storage, transport }: Given,
  settings: Effect.Effect<Settings, E>,
  machine: Layer.Layer<StateMachine> | undefined,
  clients: Layer.Layer<A, never, RaftClient>
): Layer.Layer<Server | RaftNode | RaftClient | A, Failure | E> =>
  Layer.unwrap(Effect.gen(function*() {
    const given = yield* settings
    const commandBytesMax = yield* Assembly.commandBytes(commandSize)
    const names = Layer.succeed(SettingNames, given.name)
    const programServers = yield* ProgramServers.Current
    const sharing = sharingOf(routes, programServers)
    const prepared = yield* Effect.provide(
      prepare(given, machine === undefined ? machines ?? {} : "NoStore", { sharing, transport }),
      names
    )
    const composition = {
      ...prepared.composition,
      ...(machine === undefined ? {} : { valueBytesMax: undefined, commandBytesMax }),
      storage,
      transport,
      shareMetrics: shareMetrics === true,
      programServers,
      sharing
    }
    const sql = yield* SqlDatabases.open(prepared.composition)
    const beside = { ...machines, ...sql.machines }
    const machineLayer = machine === undefined ? ServerLayer.store(prepared.composition, beside) : Layer.fresh(machine)
    const fiber = yield* Effect.fiber
    const tracer = fiber.cache.tracerEnabled ? Spans.tracerOf(fiber) ?? OpenTelemetry.registered() : undefined
    const requests = new OpenRequests()
    const edits = Layer.succeed(EditedHandlers.AreRefused, !DevelopmentAdvice.isOwnData(prepared.membership.directory))
    return QuickStart.layer(prepared.composition, (verifying) =>
      watched(prepared, requests).pipe(
        Layer.provide(sql.migrating),
        Layer.provideMerge(served(composition, routes, requests, given.name)),
        // `Layer.fresh` keeps two servers in one program from sharing these clients.
        Layer.provideMerge(Layer.fresh(clients)),
        Layer.provideMerge(client(prepared, { ...options, token: given.token }, sql)),
        Layer.provideMerge(ServerLayer.node(composition, verifying)),
        Layer.provide(HiddenMachines.refusing(machineLayer, adopted)),
        Layer.provide([names, edits, sql.local, Layer.succeed(ProgramTracer, tracer)])
      )).pipe(
        Layer.catch((error) =>
          Layer.effectContext<Server | RaftNode | RaftClient | A, Failure, never>(
            Effect.fail(DevelopmentAdvice.add(error, prepared.membership.directory))
          )
        )
      )
  }))
