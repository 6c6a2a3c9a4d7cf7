/**
 * Serves the etcd v3 protocol beside a server's own API. Everything here is loaded only by servers
 * that use it.
 *
 * Titan reports itself as etcd 3.4.34. Every JSON path also takes a WebSocket, with one request or
 * response in each message. A client can send its token as a WebSocket subprotocol:
 * `new WebSocket(url, ["Bearer", token])`. Revoking a token ends its streams.
 *
 * These differences from etcd 3.4.23 add to those in `docs/features/other-clients.md`:
 *
 * - A nested transaction has up to 16,384 conditions and operations.
 * - If a transaction changes a key twice, each event's `prev_kv` is from before that event.
 * - A watch from the revision of the latest compaction gets that revision's deletions first. If
 *   they exceed 4 MiB, it ends as compacted.
 * - A stream with a watch that begins in the future gets no answer to a request for progress.
 * - Alarms end as soon as there is capacity again.
 *
 * A limited token (one with rights to only some keys) appears as an etcd user with the single role
 * `token:NAME`. Titan is stricter than etcd with such a user:
 *
 * - Nested transactions and watches with `--from-key` need rights to all their keys.
 * - Open streams end with `Unavailable` when rights change, and clients open them again.
 * - Granting or renewing a lease needs `write`, and a chosen lease ID is refused if the server may
 *   have given it out before.
 * - A lease with other users' keys can't be read, listed or renewed. Another user's lease without
 *   keys can't be revoked. The user can't attach keys to either kind of lease.
 * - Compaction needs `write` for all keys. `move-leader` and `alarm disarm` need an admin without
 *   limits.
 */
import * as Clock from "effect/Clock"
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Layer from "effect/Layer"
import * as Scope from "effect/Scope"
import type { Connections } from "../../layers/http/ConnectionLimits.ts"
import * as OtherProtocols from "../../layers/http/OtherProtocols.ts"
import type { Tokens } from "../../layers/http/Tokens.ts"
import type { RaftClient } from "../../services/RaftClient.ts"
import { RaftNode, type SettingsError } from "../../services/RaftNode.ts"
import type { UrlOf } from "../../services/status/ServerStatus.ts"
import { clusterNumber, type Here, memberId } from "./Call.ts"
import * as LocalState from "./LocalState.ts"
import * as MemberRemoval from "./MemberRemoval.ts"
import type { Method } from "./Method.ts"
import * as Port from "./Port.ts"
import * as Callers from "./protocol/Callers.ts"
import * as GrpcServer from "./protocol/GrpcServer.ts"
import * as JsonGateway from "./protocol/JsonGateway.ts"
import * as RequireLeader from "./protocol/RequireLeader.ts"
import * as Auth from "./services/Auth.ts"
import * as Cluster from "./services/Cluster.ts"
import * as Election from "./services/Election.ts"
import * as Kv from "./services/Kv.ts"
import * as Lease from "./services/Lease.ts"
import * as Lock from "./services/Lock.ts"
import * as Maintenance from "./services/Maintenance.ts"
import * as Watch from "./services/Watch.ts"
import * as TeamConnections from "./TeamConnections.ts"
import * as WaitingCalls from "./WaitingCalls.ts"

export interface Options
  extends Pick<Port.Options, "host" | "port" | "tls">, Pick<JsonGateway.Options, "isOwnHost" | "metrics">
{
  readonly connections: Connections
  readonly tokens: Tokens | undefined
  readonly urlOf: UrlOf
  /** The URL at which clients of etcd reach this server. */
  readonly url: string | undefined
  /** Returns a client of the cluster that sends a token. */
  readonly clientOf: (token: string | undefined) => Layer.Layer<RaftClient, SettingsError, RaftNode>
}

export const methods: ReadonlyArray<Method> = [
  ...Kv.methods,
  ...Lock.methods,
  ...Election.methods,
  ...Lease.methods,
  ...Watch.methods,
  ...Cluster.methods,
  ...Maintenance.methods,
  ...Auth.methods
]

/** The Raft term that response headers report is cached for this many milliseconds. */
const termMs = 100

/**
 * Returns a function that gives the present term. It caches the term for `termMs`, so that not
 * every response has to read the node's status.
 */
const makeTerm = (node: RaftNode["Service"], clock: Clock.Clock) => {
  let term = 0n
  let readMs = -Infinity
  return (): bigint => {
    const nowMs = clock.currentTimeMillisUnsafe()
    if (nowMs - readMs < termMs) return term
    readMs = nowMs
    term = BigInt(Effect.runSync(node.status).term)
    return term
  }
}

const makeHere = Effect.fnUntraced(function*(
  { tokens, url, urlOf }: Options
): Effect.fn.Return<Here, never, RaftNode | Scope.Scope> {
  const node = yield* RaftNode
  const { clusterId, id } = yield* node.status
  const cluster = clusterNumber(clusterId)
  const member = memberId(id)
  const caughtUp = yield* LocalState.untilCaughtUp(node)
  const term = makeTerm(node, yield* Clock.Clock)
  let told = 0
  return {
    node,
    urlOf,
    url,
    tokens,
    caughtUp,
    catchUp: LocalState.catchUp(node),
    described: LocalState.describe(node),
    places: WaitingCalls.make(),
    told: () => told,
    header: (revision) => {
      told = Math.max(told, revision)
      return {
        clusterId: cluster,
        memberId: member,
        // Report at least 1, as an empty store of etcd does. The JSON gateway leaves out fields
        // that are 0, so its clients would find no revision at all.
        revision: BigInt(Math.max(1, revision)),
        raftTerm: term()
      }
    }
  }
})

export const layer = (options: Options): Layer.Layer<never, Error, RaftNode> =>
  Layer.effectDiscard(Effect.gen(function*() {
    const here = yield* makeHere(options)
    const node = Layer.succeed(RaftNode, here.node)
    const callers = yield* Callers.make(here, (token) => Layer.provide(options.clientOf(token), node))
    yield* Effect.addFinalizer(() => here.places.left)
    const admit = yield* RequireLeader.make(here.node, callers)
    const context = yield* Effect.context<never>()
    const { id } = yield* here.node.status
    const onOtherProtocol = yield* OtherProtocols.makeLog(id, { TLS: OtherProtocols.noTls })
    const gateway = JsonGateway.make({ ...options, methods, admit, here, onOtherProtocol }, context)
    const teams = TeamConnections.guard(options.connections, gateway.http1)
    const grpc = GrpcServer.make(methods, admit, context, gateway.http2, teams)
    const open = yield* Scope.fork(yield* Effect.scope)
    yield* Scope.provide(Port.listen({ ...options, grpc, gateway: gateway.http1 }), open)
    const leave = Effect.andThen(
      Effect.annotateLogs(Effect.logInfo("closes the port for clients of etcd, which go on at other servers"), {
        node: id
      }),
      Scope.close(open, Exit.void)
    )
    yield* Effect.forkScoped(Effect.andThen(MemberRemoval.awaited(here.node), leave))
  }))
