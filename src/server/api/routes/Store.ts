/** The routes of transactions, watches, leases and history. */
import * as Effect from "effect/Effect"
import * as HttpApiBuilder from "effect/http-api/HttpApiBuilder"
import * as Schedule from "effect/Schedule"
import { retriesMax, retryMs } from "../../../layers/kv/client/LeaseRenewals.ts"
import * as StoreAccess from "../../../layers/kv/client/StoreAccess.ts"
import { LeaseNotFound } from "../../../layers/kv/client/StoreErrors.ts"
import { ReadUnconfirmed } from "../../../services/errors/RaftErrors.ts"
import * as AccessControl from "../AccessControl.ts"
import * as Api from "../Api.ts"
import * as Conditions from "../Conditions.ts"
import * as JsonBody from "../JsonBody.ts"
import { listedBytesMax } from "../Limits.ts"
import { isSet } from "../Parameters.ts"
import { type Node, parseSession, type SessionHeaders, write } from "../RequestOptions.ts"
import { answerErrors, discardBody, type Request, type Urls } from "../Responses.ts"
import * as SlicedJson from "../store/SlicedJson.ts"
import { Compaction, NewLease } from "../store/StoreApi.ts"
import * as Transactions from "./Transactions.ts"
import * as Watches from "./Watches.ts"

export interface Options extends Urls, Transactions.Options {}

interface LeaseStatus {
  readonly lease: number
  readonly ttlMs: number
  readonly remainingMs?: number
}

const formatLease = ({ lease, remainingMs, ttlMs }: LeaseStatus) => ({
  lease: String(lease),
  ttlMs,
  ...(remainingMs === undefined ? {} : { remainingMs })
})

const grant = Effect.fnUntraced(function*(node: Node, request: Request, headers: SessionHeaders) {
  const { lease, ttlMs } = yield* JsonBody.read(request, NewLease)
  const command = { _tag: "GrantLease", ttlMs, ...(lease === undefined ? {} : { lease: Number(lease) }) } as const
  const granted = yield* write(
    node,
    yield* parseSession(headers),
    (target) => StoreAccess.direct(target).write(command, ["Granted"])
  )
  return formatLease(granted)
})

const listKeys = (keys: ReadonlyArray<Uint8Array>) => SlicedJson.list(keys, (key) => [`{${SlicedJson.keyText(key)}}`])

/** The bytes that are added to each key's length when it is counted against `listedBytesMax`. */
const keyOverheadBytes = 32

/**
 * Reads the keys attached to `leases`. A stale read is enough, because the local state is at least
 * as new as the list `leases`. Leaves out leases that have ended since, and those with too many
 * keys for one answer of the store. Once the keys take `listedBytesMax`, it also leaves out the
 * remaining leases.
 */
const readKeys = Effect.fnUntraced(function*(node: Node, leases: ReadonlyArray<LeaseStatus>) {
  const store = StoreAccess.direct(node)
  const found = new Map<number, ReadonlyArray<Uint8Array>>()
  let leftBytes = listedBytesMax
  for (const { lease } of leases) {
    const keys = yield* store.readStale({ _tag: "Leases", lease }, ["Leases"]).pipe(
      Effect.map(({ answer }) => answer.leases[0]?.keys),
      Effect.orElseSucceed(() => undefined)
    )
    if (keys === undefined) continue
    found.set(lease, keys)
    leftBytes -= keys.reduce((sum, key) => sum + key.length + keyOverheadBytes, 0)
    if (leftBytes <= 0) break
  }
  return found
})

const leases = Effect.fnUntraced(function*(node: Node, withKeys: boolean) {
  const { leases, revision } = yield* StoreAccess.direct(node).read({ _tag: "Leases" }, ["Leases"])
  const keysOf = yield* readKeys(node, withKeys ? leases : [])
  const listed = SlicedJson.list(leases, (lease) => {
    const keys = keysOf.get(lease.lease)
    return keys === undefined
      ? [JSON.stringify(formatLease(lease))]
      : SlicedJson.object({ ...formatLease(lease), keys: listKeys(keys) })
  })
  return yield* SlicedJson.respond(SlicedJson.object({ leases: listed, revision }))
})

const oneLease = Effect.fnUntraced(function*(node: Node, lease: number) {
  const { leases: [found] } = yield* StoreAccess.direct(node).read({ _tag: "Leases", lease }, ["Leases"])
  if (found === undefined) return yield* new LeaseNotFound({ lease })
  return yield* SlicedJson.respond(SlicedJson.object({ ...formatLease(found), keys: listKeys(found.keys ?? []) }))
})

/** Renews a lease. The leader answers, because only the leader tracks when leases expire. */
const keepAlive = Effect.fnUntraced(function*(node: Node, lease: number) {
  const query = { _tag: "KeepAlive", leases: [lease] } as const
  const answer = yield* Effect.repeat(StoreAccess.direct(node).read(query, ["KeptAlive", "NotLeading"]), {
    while: ({ _tag }): boolean => _tag === "NotLeading",
    schedule: Schedule.spaced(retryMs),
    times: retriesMax
  })
  if (answer._tag === "NotLeading") return yield* new ReadUnconfirmed()
  const { driftPercent: clockDriftPercent, leases: [found] } = answer
  if (found === undefined || found.ttlMs === 0) return yield* new LeaseNotFound({ lease })
  return { ...formatLease({ lease, ttlMs: found.ttlMs }), remainingMs: found.ttlMs, clockDriftPercent }
})

/**
 * Returns the store's size and revisions, and its timeline. A timeline is the cluster's history
 * since it was created, restored or recovered.
 */
const describe = Effect.fnUntraced(function*(node: Node) {
  const store = StoreAccess.direct(node)
  const { _tag, ...description } = yield* store.read({ _tag: "Describe" }, ["Description"])
  const { timeline } = yield* store.read({ _tag: "Timeline" }, ["Timeline"])
  if (timeline === undefined) return description
  const { id, revision, timeMs } = timeline
  return { ...description, timeline: { id, revision, timeMs } }
})

const compact = Effect.fnUntraced(function*(node: Node, request: Request, headers: SessionHeaders) {
  const given = yield* JsonBody.read(request, Compaction)
  const sequenced = yield* parseSession(headers)
  const revision = given.revision ??
    (yield* StoreAccess.direct(node).read({ _tag: "Describe" }, ["Description"])).revision
  // `Compacted` means that this history is already gone, so it counts as success.
  const done = yield* write(
    node,
    sequenced,
    (target) => StoreAccess.direct(target).write({ _tag: "Compact", revision }, ["CompactedTo", "Compacted"])
  )
  return { revision: done.revision }
})

const revoke = Effect.fnUntraced(function*(node: Node, request: Request, headers: SessionHeaders, lease: number) {
  yield* discardBody(request)
  yield* Conditions.refuseAll(request)
  const { deleted, revision } = yield* write(
    node,
    yield* parseSession(headers),
    (target) => StoreAccess.direct(target).write({ _tag: "RevokeLease", lease }, ["Revoked"])
  )
  return { revision, deleted }
})

export const group = (options: Options) =>
  HttpApiBuilder.group(Api.Api, "store", (handlers) =>
    Effect.gen(function*() {
      const nodeOf = yield* AccessControl.nodes(options.tokens)
      return handlers
        .handleRaw(
          "txn",
          ({ headers, request }) =>
            answerErrors(options, request)(Transactions.run(nodeOf(request), options, request, headers))
        )
        .handle(
          "watch",
          ({ query, request }) =>
            answerErrors(options, request)(Watches.watch(nodeOf(request), options.tokens, request, query))
        )
        .handle(
          "leases",
          ({ query, request }) => answerErrors(options, request)(leases(nodeOf(request), isSet(query.keys)))
        )
        .handleRaw(
          "grant",
          ({ headers, request }) => answerErrors(options, request)(grant(nodeOf(request), request, headers))
        )
        .handle(
          "lease",
          ({ params: { lease }, request }) => answerErrors(options, request)(oneLease(nodeOf(request), Number(lease)))
        )
        .handle(
          "revoke",
          ({ headers, params: { lease }, request }) =>
            answerErrors(options, request)(revoke(nodeOf(request), request, headers, Number(lease)))
        )
        .handle(
          "keepAlive",
          ({ params: { lease }, request }) =>
            answerErrors(options, request)(
              Effect.andThen(discardBody(request), keepAlive(nodeOf(request), Number(lease)))
            )
        )
        .handleRaw(
          "compact",
          ({ headers, request }) => answerErrors(options, request)(compact(nodeOf(request), request, headers))
        )
        .handle("describe", ({ request }) => answerErrors(options, request)(describe(nodeOf(request))))
    }))
