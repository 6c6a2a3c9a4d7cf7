/**
 * The service `Election` of the etcd v3 protocol. Candidates wait in a queue under the election's
 * name (`LockQueue.ts`), and the first one is the leader.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import * as Watch from "../../../layers/kv/client/Watch.ts"
import type { KeyValue } from "../../../layers/kv/full-path/Operations.ts"
import type { Call } from "../Call.ts"
import * as Errors from "../Errors.ts"
import * as Messages from "../Messages.ts"
import { type Method, somewhere, streaming, unary } from "../Method.ts"
import { run } from "./Kv.ts"
import * as LockQueue from "./LockQueue.ts"
import * as Operations from "./Operations.ts"

const noLeader = LockQueue.unknown("election: no leader")
const notLeader = LockQueue.unknown("election: not leader")
const missingLeader = LockQueue.unknown("\"leader\" field must be provided")

/**
 * Writes a new value to the key of the election's leader or of a waiting candidate. Fails if that
 * key has lost its place in the queue. Returns the revision of the write.
 */
const proclaimAs = (
  call: Call,
  place: LockQueue.Place,
  value: Uint8Array
): Effect.Effect<number, Errors.EtcdError> => {
  const { key, lease } = place
  const put = { _tag: "Put", key, value, lease } as const
  return Effect.flatMap(
    run(call, { _tag: "Txn", compare: [LockQueue.isStill(place)], then: [put], else: [] }, "Ran"),
    ({ result: { succeeded }, revision }) => succeeded ? Effect.succeed(revision) : Effect.fail(notLeader())
  )
}

const campaign = unary({
  path: "/v3electionpb.Election/Campaign",
  routes: ["/v3/election/campaign"],
  request: Messages.CampaignRequest,
  response: Messages.CampaignResponse,
  needs: somewhere("write", LockQueue.denied)
}, (request, call) =>
  LockQueue.acquire(call, request).pipe(
    Effect.map(({ place: { createRevision, key, lease }, revision }) => ({
      header: call.header(revision),
      leader: { name: request.name, key, rev: BigInt(createRevision), lease: BigInt(lease) }
    })),
    Effect.mapError(LockQueue.toError)
  ))

/** Returns the `leader` field of a request. Fails if it is missing, or if its key is empty. */
const keyOf = (leader: Messages.LeaderKey | undefined): Effect.Effect<Messages.LeaderKey, Errors.EtcdError> => {
  if (leader === undefined) return Effect.fail(missingLeader())
  return leader.key.length === 0 ? Effect.fail(Errors.emptyKey()) : Effect.succeed(leader)
}

const proclaim = unary({
  path: "/v3electionpb.Election/Proclaim",
  routes: ["/v3/election/proclaim"],
  request: Messages.ProclaimRequest,
  response: Messages.ProclaimResponse,
  needs: somewhere("write", LockQueue.denied)
}, ({ leader, value }, call) =>
  keyOf(leader).pipe(
    Effect.flatMap(({ key, lease: given, rev }) =>
      LockQueue.withLease(
        call,
        given,
        (lease) => proclaimAs(call, { key, lease, createRevision: Operations.toNumber(rev) }, value)
      )
    ),
    Effect.map((revision) => ({ header: call.header(revision) })),
    Effect.mapError(LockQueue.toError)
  ))

const resign = unary({
  path: "/v3electionpb.Election/Resign",
  routes: ["/v3/election/resign"],
  request: Messages.ResignRequest,
  response: Messages.ResignResponse,
  needs: somewhere("write", LockQueue.denied)
}, ({ leader }, call) =>
  keyOf(leader).pipe(
    Effect.flatMap(({ key, rev }) => LockQueue.leave(call, { key, createRevision: Operations.toNumber(rev) })),
    Effect.map((revision) => ({ header: call.header(revision) })),
    Effect.mapError(LockQueue.toError)
  ))

const leader = unary({
  path: "/v3electionpb.Election/Leader",
  routes: ["/v3/election/leader"],
  request: Messages.LeaderRequest,
  response: Messages.LeaderResponse,
  needs: somewhere("read", LockQueue.denied)
}, ({ name }, call) =>
  LockQueue.owner(call, name).pipe(
    Effect.flatMap(({ item, revision }) =>
      item === undefined
        ? Effect.fail(noLeader())
        : Effect.succeed({ header: call.header(revision), kv: Operations.toKeyValue(item) })
    ),
    Effect.mapError(LockQueue.toError)
  ))

interface Leading {
  readonly item: KeyValue
  readonly revision: number
}

/**
 * Streams the key of the election's present leader: `first`, and then each new value that this
 * leader proclaims. Ends when the key is deleted, or when its changes have been compacted.
 */
const valuesOf = (call: Call, first: Leading): Stream.Stream<Leading, Errors.EtcdError> =>
  Stream.succeed(first).pipe(
    Stream.concat(
      Watch.changes(call.client, { key: first.item.key }, { from: first.revision + 1 }).pipe(
        Stream.takeWhile((change) => change.type === "put"),
        Stream.map((change) => ({ item: { ...change, key: change.keyBytes }, revision: change.revision })),
        Stream.catchTag("Compacted", () => Stream.empty),
        Stream.mapError(Errors.from)
      )
    )
  )

const observe = streaming({
  kind: "serverStream",
  path: "/v3electionpb.Election/Observe",
  routes: ["/v3/election/observe"],
  request: Messages.LeaderRequest,
  response: Messages.LeaderResponse,
  needs: somewhere("read", LockQueue.denied)
}, (requests, call) =>
  requests.pipe(
    Stream.flatMap(({ name }) =>
      Stream.forever(Stream.unwrap(Effect.map(LockQueue.nextOwner(call, name), (first) => valuesOf(call, first)))).pipe(
        Stream.mapError(LockQueue.toError)
      )
    ),
    Stream.map(({ item, revision }) => ({ header: call.header(revision), kv: Operations.toKeyValue(item) }))
  ))

export const methods: ReadonlyArray<Method> = [campaign, proclaim, leader, observe, resign]
