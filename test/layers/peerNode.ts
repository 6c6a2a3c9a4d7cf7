/** Starts the network side of servers on 127.0.0.1, and a client that sends arbitrary calls. */
import * as NodeHttpServer from "@effect/platform-node/NodeHttpServer"
import * as NodeWS from "@effect/platform-node/NodeWS"
import * as Context from "effect/Context"
import * as Effect from "effect/Effect"
import * as HttpRouter from "effect/http/HttpRouter"
import * as HttpServer from "effect/http/HttpServer"
import * as Layer from "effect/Layer"
import * as Logger from "effect/Logger"
import * as Queue from "effect/Queue"
import * as References from "effect/References"
import type * as Rpc from "effect/rpc/Rpc"
import * as RpcClient from "effect/rpc/RpcClient"
import type * as RpcGroup from "effect/rpc/RpcGroup"
import * as Socket from "effect/socket/Socket"
import { createServer } from "node:http"
import { ofVoters } from "../../src/domain/Configuration.ts"
import type { NodeId } from "../../src/domain/NodeId.ts"
import { PeerInbox } from "../../src/layers/peer/connections/PeerInbox.ts"
import * as PeerRpc from "../../src/layers/peer/connections/PeerRpc.ts"
import * as RaftHttp from "../../src/layers/peer/RaftHttp.ts"
import * as TransportHttp from "../../src/layers/peer/TransportHttp.ts"
import * as TransportSocket from "../../src/layers/peer/TransportSocket.ts"
import * as StorageMemory from "../../src/layers/storage/StorageMemory.ts"
import { Storage, type StorageError } from "../../src/services/Storage.ts"
import { Transport } from "../../src/services/Transport.ts"
import { httpsServer, type TestTls } from "./certificates.ts"

export interface NodeOptions extends Partial<TransportHttp.PeerLimits> {
  readonly id: NodeId
  readonly urls: Map<NodeId, string>
  readonly clusterId?: string
  /** The port to listen on. The default is the port in the server's URL, or any free one. */
  readonly port?: number
  /** The disk of the server. The default is a new one. */
  readonly disk?: StorageMemory.Disk
  /** Replaces the storage on `disk`. */
  readonly storage?: Layer.Layer<Storage, StorageError>
  /** The transport for calls to other servers. The default uses Effect RPC. */
  readonly layer?: typeof TransportHttp.layer
  /** The TLS options. The default is no TLS. */
  readonly tls?: TestTls | undefined
}

type Shared = Partial<TransportHttp.PeerLimits> & Pick<NodeOptions, "layer"> & {
  readonly tlsOf?: (id: NodeId) => TestTls
}

const quickly: Partial<TransportHttp.PeerLimits> = { retryMsMin: 5, retryMsMax: 20, refusedRetryMs: 20 }

/** Long time limits, so that a pause of the process closes no connection and loses no message. */
export const patient = { connectTimeoutMs: 10_000, pingTimeoutMs: 10_000 }

/**
 * Starts only the receiving side of peer traffic, by default on any free port, and `more` beside
 * it.
 */
export const serving = Effect.fnUntraced(function*(
  inbox: PeerInbox["Service"],
  port = 0,
  tls?: TestTls,
  more: Layer.Layer<never, never, HttpRouter.HttpRouter> = Layer.empty
) {
  const server = NodeHttpServer.layer(() => tls === undefined ? createServer() : httpsServer(tls), {
    host: "127.0.0.1",
    port,
    gracefulShutdownTimeout: "10 millis",
    websocket: RaftHttp.websocket
  })
  const context = yield* Layer.build(
    HttpRouter.serve(Layer.merge(RaftHttp.layer, more), { disableLogger: true, disableListenLog: true }).pipe(
      Layer.provideMerge([server, Layer.succeed(PeerInbox, inbox)])
    )
  )
  const { address } = Context.get(context, HttpServer.HttpServer)
  const scheme = tls === undefined ? "http" : "https"
  return { url: address._tag === "InetAddressV4" ? `${scheme}://127.0.0.1:${address.port}` : "" }
})

/**
 * Starts the whole network side of a server, composed as in the program. Adds its URL to `urls`
 * unless that has one.
 */
export const startNode = Effect.fnUntraced(function*(options: NodeOptions) {
  const { clusterId = "c1", disk, id, layer = TransportHttp.layer, port, storage: given, urls, ...limits } = options
  const storage = given ?? StorageMemory.layer({ disk: disk ?? StorageMemory.makeDisk({ clusterId, nodeId: id }) })
  const knownPort = Number(new URL(urls.get(id) ?? "http://127.0.0.1:0").port)
  const context = yield* Layer.build(
    layer({ id, urls, ...quickly, ...limits }).pipe(Layer.provide(storage))
  )
  const inbox = Context.get(context, PeerInbox)
  const { url } = yield* serving(inbox, port ?? knownPort, options.tls)
  if (!urls.has(id)) urls.set(id, url)
  const { diskRefused, isRefusedBy } = inbox
  return { ...Context.get(context, Transport), url, diskRefused, isRefusedBy }
})

/**
 * Creates a disk of `nodeId` that is already admitted, as it is for every server after its very
 * first start.
 */
export const admittedDisk = Effect.fnUntraced(function*(nodeId: NodeId, clusterId = "c1") {
  const disk = StorageMemory.makeDisk({ clusterId, nodeId })
  yield* Effect.scoped(
    Effect.flatMap(Storage, (storage) => storage.rememberDisks({ isAdmitted: true, disks: new Map() })).pipe(
      Effect.provide(StorageMemory.layer({ disk }))
    )
  )
  return disk
}, Effect.orDie)

const makeDisks = () => {
  const disks = new Map<NodeId, StorageMemory.Disk>()
  return (id: NodeId): Effect.Effect<StorageMemory.Disk> =>
    Effect.suspend(() => {
      const disk = disks.get(id)
      if (disk !== undefined) return Effect.succeed(disk)
      return Effect.tap(admittedDisk(id), (made) => Effect.sync(() => disks.set(id, made)))
    })
}

/** Creates servers that know the URLs of all servers. A server keeps its disk when it restarts. */
export const cluster = ({ tlsOf, ...limits }: Shared = {}) =>
  Effect.sync(() => {
    const urls = new Map<NodeId, string>()
    const diskOf = makeDisks()
    const start = Effect.fnUntraced(function*(id: NodeId) {
      return yield* startNode({ id, urls, disk: yield* diskOf(id), tls: tlsOf?.(id), ...patient, ...limits })
    }, Effect.orDie)
    return { urls, start, configuration: (...voters: ReadonlyArray<NodeId>) => ofVoters(voters) }
  })

/** Creates servers that only know their own URL. */
export const serversWithoutUrls = ({ tlsOf, ...limits }: Shared = {}) =>
  Effect.sync(() => {
    const urls = new Map<NodeId, string>()
    const diskOf = makeDisks()
    const start = Effect.fnUntraced(function*(id: NodeId) {
      const node = yield* startNode({
        id,
        urls: new Map(),
        disk: yield* diskOf(id),
        tls: tlsOf?.(id),
        ...patient,
        ...limits
      })
      urls.set(id, node.url)
      return node
    }, Effect.orDie)
    const configuration = (...voters: ReadonlyArray<NodeId>) =>
      ofVoters(voters, new Map(voters.map((id) => [id, urls.get(id) ?? "http://127.0.0.1:1"])))
    return { urls, start, configuration }
  })

/** Both transports between servers. */
export const layers: ReadonlyArray<readonly [string, typeof TransportHttp.layer]> = [
  ["Effect RPC", TransportHttp.layer],
  ["bare connections", TransportSocket.layer]
]

/** Returns the functions above with the given transport as the default. */
export const over = (layer: typeof TransportHttp.layer) => ({
  startNode: (options: NodeOptions) => startNode({ layer, ...patient, ...options }),
  cluster: (shared: Omit<Shared, "layer"> = {}) => cluster({ layer, ...shared }),
  strangers: (shared: Omit<Shared, "layer"> = {}) => serversWithoutUrls({ layer, ...shared })
})

export interface Line {
  readonly level: string
  readonly text: string
  readonly annotations: Readonly<Record<string, unknown>>
}

/** Runs `body` with a queue of all log lines. */
export const withLog = <A, E, R>(
  body: (lines: Queue.Dequeue<Line>) => Effect.Effect<A, E, R>
): Effect.Effect<A, E, R> =>
  Effect.flatMap(Queue.unbounded<Line>(), (lines) => {
    const logger = Logger.make(({ fiber, logLevel, message }) => {
      Queue.offerUnsafe(lines, {
        level: logLevel,
        text: String(message),
        annotations: fiber.getRef(References.CurrentLogAnnotations)
      })
    })
    return Effect.provide(body(lines), Logger.layer([logger]))
  })

export const takeLine = (lines: Queue.Dequeue<Line>, node: NodeId, text: string) =>
  Queue.take(lines).pipe(Effect.repeat({ until: (line) => line.annotations["node"] === node && line.text === text }))

/** Creates an RPC client without `TransportHttp`, for arbitrary calls. */
export const rawClient = Effect.fnUntraced(
  function*<Rpcs extends Rpc.Any>(url: string, group: RpcGroup.RpcGroup<Rpcs>) {
    const protocol = RpcClient.layerProtocolSocket().pipe(
      Layer.provide(Layer.effect(Socket.Socket)(Socket.makeWebSocket(`${url.replace("http", "ws")}/raft`))),
      Layer.provide([NodeWS.layerWebSocketConstructor, PeerRpc.layerSerialization])
    )
    return yield* Effect.provideContext(RpcClient.make(group, { disableTracing: true }), yield* Layer.build(protocol))
  }
)

export const hello = {
  protocolVersion: PeerRpc.protocolVersion,
  clusterId: "c1",
  from: "n3",
  to: "n2",
  diskId: "3".repeat(32),
  standing: "Member" as const
}
