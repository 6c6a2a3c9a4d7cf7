/** The services `Maintenance` (status, alarms, hashes, backups) and `Health` of the etcd port. */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Configuration from "../../../domain/Configuration.ts"
import type { NodeId } from "../../../domain/NodeId.ts"
import * as EtcdFile from "../../../layers/wire/EtcdFile.ts"
import * as Backup from "../../../services/node/Backup.ts"
import type { Role } from "../../../services/RaftNode.ts"
import { isStoreFull, type Limit } from "../../../services/status/Limit.ts"
import { type Call, memberId, type Need } from "../Call.ts"
import * as Errors from "../Errors.ts"
import { codes, EtcdError } from "../Errors.ts"
import * as LocalState from "../LocalState.ts"
import * as Messages from "../Messages.ts"
import { type Method, somewhere, streaming, unary } from "../Method.ts"
import { findMember } from "./Cluster.ts"
import * as Operations from "./Operations.ts"
import * as StoreHash from "./StoreHash.ts"

/**
 * The etcd version that Titan reports, from which clients decide which features to use. From 3.4.31
 * on, Kubernetes relies on the progress requests of watches (`WatchProgress.ts`). In 3.4.34, a
 * watch may begin at the compacted revision (`WatchStart.ts`). Titan doesn't report 3.5, because it
 * lacks that version's downgrade API.
 */
export const version = "3.4.34"

/** etcd reports the version of a cluster without its patch level. */
export const clusterVersion = "3.4.0"

/** A member that takes no writes, because its disk or its store is full. */
interface Full {
  readonly id: NodeId
  readonly disk: "ok" | "full"
  readonly limits?: ReadonlyArray<Limit>
}

const isFull = ({ disk, limits }: Full): boolean => disk === "full" || isStoreFull(limits)

/**
 * Requires a token that has `role` for all data. A token that is limited to some keys is refused
 * with the special error that etcd uses for methods that cover the whole store.
 */
const everywhere = (role: Role): Need => ({
  role,
  scope: "all",
  refusal: () => new EtcdError({ code: codes.unknown, message: "auth: permission denied" })
})

const noAlarm = 0
const noSpace = 1

const status = unary({
  path: "/etcdserverpb.Maintenance/Status",
  routes: ["/v3/maintenance/status"],
  request: Messages.StatusRequest,
  response: Messages.StatusResponse,
  needs: somewhere("read")
}, (_, call) =>
  Effect.gen(function*() {
    const { bytes, revision } = yield* LocalState.summary(call)
    const node = yield* call.node.status
    const errors = [
      ...node.leaderId === undefined ? [Errors.noLeader().message] : [],
      ...isFull(node) ? [`memberID:${memberId(node.id)} alarm:NOSPACE `] : []
    ]
    return {
      header: call.header(revision),
      version,
      // Deleted data takes no room, so nothing would become smaller by defragmentation.
      dbSize: BigInt(bytes),
      dbSizeInUse: BigInt(bytes),
      leader: node.leaderId === undefined ? 0n : memberId(node.leaderId),
      raftIndex: BigInt(node.commitIndex),
      raftTerm: BigInt(node.term),
      raftAppliedIndex: BigInt(node.lastApplied),
      errors,
      isLearner: !Configuration.isVoter(node.configuration, node.id)
    }
  }))

/** Returns the ids of the members whose disk or store is full, among those that answer. */
const findFull = (call: Call): Effect.Effect<ReadonlyArray<bigint>> =>
  Effect.gen(function*() {
    const own = yield* call.node.status
    const others = yield* call.client.status
    const all: ReadonlyArray<Full> = [own, ...others.flatMap((one) => one._tag === "Up" ? [one.status] : [])]
    return [...new Set(all.filter(isFull).map(({ id }) => memberId(id)))]
  })

const isGet = 0
const isDeactivate = 2

/** Titan stores no alarms. It reports a `NOSPACE` alarm for as long as a member is full. */
const alarm = unary({
  path: "/etcdserverpb.Maintenance/Alarm",
  routes: ["/v3/maintenance/alarm"],
  request: Messages.AlarmRequest,
  response: Messages.AlarmResponse,
  needs: somewhere("read")
}, ({ action, alarm: kind, memberID }, call) =>
  Effect.gen(function*() {
    if (action !== isGet) yield* call.require("admin")
    if (action !== isGet && action !== isDeactivate) {
      return yield* new EtcdError({
        code: codes.unimplemented,
        message: "etcdserver: Titan raises alarms by itself, and clients cannot"
      })
    }
    const full = kind === noAlarm || kind === noSpace ? yield* findFull(call) : []
    const asked = full.filter((id) => memberID === 0n || memberID === id)
    if (action === isDeactivate && asked.length > 0) {
      return yield* new EtcdError({
        code: codes.resourceExhausted,
        message:
          "etcdserver: the alarm ends by itself as soon as there is room: delete keys and compact the history, or free space on the disk"
      })
    }
    const header = yield* LocalState.header(call)
    return { header, alarms: asked.map((id) => ({ memberID: id, alarm: noSpace })) }
  }))

/** Titan writes new files instead of changing old ones, so there is nothing to defragment. */
const defragment = unary({
  path: "/etcdserverpb.Maintenance/Defragment",
  routes: ["/v3/maintenance/defragment"],
  request: Messages.DefragmentRequest,
  response: Messages.DefragmentResponse,
  needs: everywhere("admin")
}, (_, call) => Effect.map(LocalState.header(call), (header) => ({ header })))

const hash = unary({
  path: "/etcdserverpb.Maintenance/Hash",
  routes: ["/v3/maintenance/hash"],
  request: Messages.HashRequest,
  response: Messages.HashResponse,
  needs: everywhere("read")
}, (_, call) =>
  Effect.gen(function*() {
    yield* LocalState.catchUpOrFail(call)
    const computed = yield* StoreHash.compute(yield* call.unguarded("read"), 0)
    return { header: call.header(computed.revision), hash: computed.hash }
  }))

const hashKv = unary({
  path: "/etcdserverpb.Maintenance/HashKV",
  routes: ["/v3/maintenance/hashkv"],
  request: Messages.HashKVRequest,
  response: Messages.HashKVResponse,
  needs: everywhere("read")
}, ({ revision }, call) =>
  Effect.gen(function*() {
    yield* LocalState.catchUpOrFail(call)
    const { compactedRevision, revision: last } = yield* call.described
    const computed = yield* StoreHash.compute(yield* call.unguarded("read"), Operations.toNumber(revision))
    return { header: call.header(last), hash: computed.hash, compactRevision: BigInt(compactedRevision) }
  }))

const snapshot = streaming({
  kind: "serverStream",
  path: "/etcdserverpb.Maintenance/Snapshot",
  routes: ["/v3/maintenance/snapshot"],
  request: Messages.SnapshotRequest,
  response: Messages.SnapshotResponse,
  needs: everywhere("admin")
}, (requests, call) =>
  Stream.flatMap(Stream.take(requests, 1), () =>
    Stream.unwrap(Effect.gen(function*() {
      yield* LocalState.catchUpOrFail(call)
      const { keys, revision } = yield* call.described
      const reader = yield* Backup.open(yield* call.unguarded("admin"))
      const { sizeBytes: backupBytes } = reader.snapshot
      const { bytes, sizeBytes } = EtcdFile.wrap(Backup.bytesOf(reader), { backupBytes, keys, revision })
      const header = call.header(revision)
      let left = sizeBytes
      return Stream.map(bytes, (blob) => {
        left -= blob.length
        return { header, remainingBytes: BigInt(left), blob }
      })
    })).pipe(Stream.mapError(Errors.from))))

const moveLeader = unary({
  path: "/etcdserverpb.Maintenance/MoveLeader",
  routes: ["/v3/maintenance/transfer-leadership"],
  request: Messages.MoveLeaderRequest,
  response: Messages.MoveLeaderResponse,
  needs: "admin"
}, ({ targetID }, call) =>
  Effect.gen(function*() {
    const { configuration, id, leaderId } = yield* call.node.status
    if (leaderId !== id) return yield* Errors.notLeader()
    const target = findMember(configuration, targetID)
    if (target === undefined || !configuration.voters.includes(target)) return yield* Errors.badLeaderTransferee()
    yield* Effect.mapError(call.node.transferLeadership(target), Errors.from)
    return { header: yield* LocalState.header(call) }
  }))

/** `SERVING` in `HealthStatus`. */
const serving = { status: 1 }

const unknownService = new EtcdError({ code: codes.notFound, message: "unknown service" })

const healthMessages = { request: Messages.HealthCheckRequest, response: Messages.HealthCheckResponse }

/**
 * gRPC's own health check, which load balancers, probes and some clients use. As in etcd, a server
 * that answers is healthy. An empty `service` in the request stands for the whole server.
 */
const healthCheck = unary(
  { path: "/grpc.health.v1.Health/Check", routes: [], ...healthMessages, needs: undefined },
  ({ service }) => service === "" ? Effect.succeed(serving) : Effect.fail(unknownService)
)

/**
 * The streaming form of the health check. It sends one status and then stays open, because clients
 * take the end of the stream for a failure.
 */
const healthWatch = streaming(
  { kind: "serverStream", path: "/grpc.health.v1.Health/Watch", routes: [], ...healthMessages, needs: undefined },
  (requests) =>
    Stream.flatMap(
      requests,
      ({ service }) => Stream.concat(Stream.succeed(service === "" ? serving : { status: 3 }), Stream.never)
    )
)

export const methods: ReadonlyArray<Method> = [
  status,
  alarm,
  defragment,
  hash,
  hashKv,
  snapshot,
  moveLeader,
  healthCheck,
  healthWatch
]
