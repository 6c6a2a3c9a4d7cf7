/** The service `Lease` of the etcd v3 protocol: keys that last as long as a client renews them. */
import type * as Arr from "effect/Array"
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import { retriesMax, retryMs } from "../../../layers/kv/client/LeaseRenewals.ts"
import { ReadUnconfirmed } from "../../../services/errors/RaftErrors.ts"
import type { Call } from "../Call.ts"
import * as Errors from "../Errors.ts"
import { ttlMax, ttlMin } from "../Limits.ts"
import * as Messages from "../Messages.ts"
import { type Method, somewhere, streaming, unary } from "../Method.ts"

/** The largest lease id. etcd's ids have 64 bits, but the store's are JavaScript numbers. */
const idMax = Number.MAX_SAFE_INTEGER

/** The most renewals in one request to the leader. */
const renewalsMax = 4096

const isId = (id: bigint): boolean => id > 0n && id <= idMax

const invalidId = (): Errors.EtcdError =>
  new Errors.EtcdError({
    code: Errors.codes.invalidArgument,
    message: `etcdserver: the lease ID must be from 1 to ${idMax}, or 0 to let the server choose it`
  })

/**
 * Converts a time to live to seconds. It rounds up, because clients treat 0 as an expired lease.
 */
const toSeconds = (ms: number): bigint => BigInt(Math.ceil(ms / 1000))

const grant = unary({
  path: "/etcdserverpb.Lease/LeaseGrant",
  routes: ["/v3/lease/grant"],
  request: Messages.LeaseGrantRequest,
  response: Messages.LeaseGrantResponse,
  needs: somewhere("write")
}, ({ ID, TTL }, call) => {
  if (TTL > ttlMax) return Effect.fail(Errors.leaseTtlTooLarge())
  if (ID !== 0n && !isId(ID)) return Effect.fail(invalidId())
  const ttlMs = Math.max(ttlMin, Number(TTL)) * 1000
  const command = { _tag: "GrantLease", ttlMs, ...(ID === 0n ? {} : { lease: Number(ID) }) } as const
  return call.store.write(command, ["Granted"]).pipe(
    Effect.mapError(Errors.from),
    Effect.map(({ lease, revision, ttlMs }) => ({
      header: call.header(revision),
      ID: BigInt(lease),
      TTL: toSeconds(ttlMs)
    }))
  )
})

const revoke = unary({
  path: "/etcdserverpb.Lease/LeaseRevoke",
  routes: ["/v3/lease/revoke", "/v3/kv/lease/revoke"],
  request: Messages.LeaseRevokeRequest,
  response: Messages.LeaseRevokeResponse,
  needs: somewhere("write")
}, ({ ID }, call) =>
  isId(ID)
    ? call.store.write({ _tag: "RevokeLease", lease: Number(ID) }, ["Revoked"]).pipe(
      Effect.mapError(Errors.from),
      Effect.map(({ revision }) => ({ header: call.header(revision) }))
    )
    : Effect.fail(Errors.leaseNotFound()))

/**
 * Renews leases with one request, and returns their times to live. It retries after the answer
 * `NotLeading`, which means that the leader has just changed, or is ending one of these leases.
 */
const renew = ({ store }: Call, leases: ReadonlyArray<number>) =>
  store.read({ _tag: "KeepAlive", leases }, ["KeptAlive", "NotLeading"]).pipe(
    Effect.flatMap((answer) =>
      answer._tag === "KeptAlive"
        ? Effect.succeed(new Map(answer.leases.map(({ lease, ttlMs }) => [lease, ttlMs])))
        : Effect.fail(new ReadUnconfirmed())
    ),
    Effect.retry({
      while: ({ _tag }) => _tag === "ReadUnconfirmed",
      schedule: Schedule.spaced(retryMs),
      times: retriesMax
    }),
    Effect.mapError(Errors.from)
  )

type KeepAlive = { readonly ID: bigint }

const renewAll = Effect.fnUntraced(function*(call: Call, requests: Arr.NonEmptyReadonlyArray<KeepAlive>) {
  // Read the revision before the renewal. The header's revision is then from a time at which the
  // renewed leases still existed, so a client that watches from there sees the deletion of their
  // keys.
  const { revision } = yield* call.described
  const leases = requests.flatMap(({ ID }) => isId(ID) ? [Number(ID)] : [])
  const renewed = yield* renew(call, leases)
  const header = call.header(revision)
  const [first, ...rest] = requests
  const answer = ({ ID }: KeepAlive) => ({ header, ID, TTL: toSeconds(renewed.get(Number(ID)) ?? 0) })
  return [answer(first), ...rest.map(answer)] as const
})

/**
 * Handles a stream of lease renewals. Renewals that arrive during a request to the leader are
 * batched into the next request, so that a client can keep thousands of leases alive with one
 * stream.
 */
const keepAlive = streaming({
  kind: "bidi",
  path: "/etcdserverpb.Lease/LeaseKeepAlive",
  routes: ["/v3/lease/keepalive"],
  request: Messages.LeaseKeepAliveRequest,
  response: Messages.LeaseKeepAliveResponse,
  needs: somewhere("write")
}, (requests, call) =>
  requests.pipe(
    Stream.buffer({ capacity: renewalsMax }),
    Stream.mapArrayEffect((some) => renewAll(call, some))
  ))

const timeToLive = unary(
  {
    path: "/etcdserverpb.Lease/LeaseTimeToLive",
    routes: ["/v3/lease/timetolive", "/v3/kv/lease/timetolive"],
    request: Messages.LeaseTimeToLiveRequest,
    response: Messages.LeaseTimeToLiveResponse,
    needs: somewhere("read")
  },
  ({ ID, keys: withKeys }, call) => {
    const missing = Effect.map(call.revision, (revision) => ({ header: call.header(revision), ID, TTL: -1n }))
    if (!isId(ID)) return missing
    return call.store.read({ _tag: "Leases", lease: Number(ID) }, ["Leases"]).pipe(
      Effect.map(({ leases: [found], revision }) => ({
        header: call.header(revision),
        ID,
        // `remainingMs` is missing right after a change of leader. A new leader restarts the timer
        // of every lease, so the whole time to live remains.
        TTL: BigInt(Math.floor((found?.remainingMs ?? found?.ttlMs ?? 0) / 1000)),
        grantedTTL: toSeconds(found?.ttlMs ?? 0),
        keys: withKeys ? found?.keys ?? [] : []
      })),
      Effect.catchTag("LeaseNotFound", () => missing),
      Effect.mapError(Errors.from)
    )
  }
)

const leases = unary({
  path: "/etcdserverpb.Lease/LeaseLeases",
  routes: ["/v3/lease/leases", "/v3/kv/lease/leases"],
  request: Messages.LeaseLeasesRequest,
  response: Messages.LeaseLeasesResponse,
  needs: somewhere("read")
}, (_, call) =>
  call.store.read({ _tag: "Leases" }, ["Leases"]).pipe(
    Effect.mapError(Errors.from),
    Effect.map((answer) => ({
      header: call.header(answer.revision),
      leases: answer.leases.map(({ lease }) => ({ ID: BigInt(lease) }))
    }))
  ))

export const methods: ReadonlyArray<Method> = [grant, revoke, keepAlive, timeToLive, leases]
