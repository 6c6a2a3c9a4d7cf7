/** Declares the routes of transactions, watches, leases and history. */
import * as HttpApiEndpoint from "effect/http-api/HttpApiEndpoint"
import * as HttpApiGroup from "effect/http-api/HttpApiGroup"
import * as HttpApiSchema from "effect/http-api/HttpApiSchema"
import * as Schema from "effect/Schema"
import { Revision } from "../../../layers/kv/model/Limits.ts"
import * as Errors from "../Errors.ts"
import { Digits, flag, session } from "../Parameters.ts"
import { leaseFrom, Positive } from "./Items.ts"
import * as KeyRanges from "./KeyRanges.ts"
import { described, reads, writes } from "./KeysApi.ts"
import { Outcome, TxnJson } from "./TxnJson.ts"
import { Changes, lastEventId } from "./WatchEvents.ts"

const storeReads = [...reads, Errors.Malformed] as const
const storeWrites = [...writes, Errors.Malformed] as const

const watchQuery = Schema.Struct({
  ...KeyRanges.rangeFields,
  from: Schema.optionalKey(
    Digits(1, Number.MAX_SAFE_INTEGER, "must be a revision, a whole number from 1").annotate({
      description: "The first revision to deliver. Default: the next one."
    })
  ),
  previous: flag("Add each key as it was before the change."),
  only: Schema.optionalKey(
    Schema.Literals(["put", "delete"]).annotate({
      message: "must be put or delete",
      description: "Deliver only changes of this type."
    })
  )
}).check(KeyRanges.check)

const granted = {
  lease: Schema.String.annotate({ description: "The id of the lease, for the parameter lease of a PUT." }),
  ttlMs: Schema.Int.annotate({ description: "How long the lease lasts without a renewal, in milliseconds." })
}

const remainingMs = Schema.Int.annotate({
  description: "The time until the lease ends, in milliseconds. Absent if the server that answers does not lead."
})

const Lease = Schema.Struct({ ...granted, remainingMs: Schema.optionalKey(remainingMs) })

const LeaseKeys = Schema.Array(
  Schema.Struct({ key: Schema.optionalKey(Schema.String), keyBase64: Schema.optionalKey(Schema.String) })
)

export const NewLease = Schema.Struct({
  ttlMs: Positive.annotate({ description: "How long the lease lasts without a renewal, in milliseconds." }),
  lease: Schema.optionalKey(
    leaseFrom(1).annotate({ description: "The id of the lease. By default, the store chooses one." })
  )
})

export const Compaction = Schema.Struct({
  revision: Schema.optionalKey(Positive.annotate({ description: "Default: the revision of the last change." }))
})

const Timeline = Schema.Struct({
  id: Schema.String,
  revision: Revision.annotate({
    description: "The revision at which it began. 0 if the servers were upgraded from a version without timelines."
  }),
  timeMs: Schema.Int.annotate({ description: "The time at which it began, in milliseconds since 1970." })
})

const leaseParameter = {
  lease: Digits(1, Number.MAX_SAFE_INTEGER, "must be the id of a lease").annotate({ description: "The id of a lease." })
}

export const store = HttpApiGroup.make("store").add(
  HttpApiEndpoint.post("txn", "/v1/txn", {
    headers: session,
    payload: TxnJson,
    success: Outcome,
    error: [
      ...storeWrites,
      Errors.Compacted,
      Errors.FutureRevision,
      Errors.LeaseNotFound,
      Errors.LengthRequired,
      Errors.PreconditionFailed,
      Errors.ReadUnconfirmed
    ]
  }).annotateMerge(described(
    "Runs several operations together: all or none take effect, and nothing else happens in between. Later operations see the effects of earlier " +
      "ones. A transaction that only reads needs only the role read."
  )),
  HttpApiEndpoint.get("watch", "/v1/watch", {
    query: watchQuery,
    headers: { "last-event-id": lastEventId },
    success: HttpApiSchema.StreamSse({ data: Changes }),
    error: [Errors.BadRequest, Errors.Compacted, Errors.Forbidden, Errors.Malformed, Errors.NotReady, Errors.Overloaded]
  }).annotateMerge(described(
    "Delivers every change of some keys once and in order, as server-sent events. Any server can serve it. Events of the type progress have no " +
      "changes, and tell how far the watch has come. The event compacted ends the watch, because changes would be missing."
  )),
  HttpApiEndpoint.get("leases", "/v1/leases", {
    query: { keys: flag("Add the keys of each lease. Leases whose keys don't fit into the answer lack the field.") },
    success: Schema.Struct({
      leases: Schema.Array(Schema.Struct({ ...Lease.fields, keys: Schema.optionalKey(LeaseKeys) })),
      revision: Revision
    }),
    error: storeReads
  }),
  HttpApiEndpoint.post("grant", "/v1/leases", {
    headers: session,
    payload: NewLease,
    success: Schema.Struct(granted),
    error: [...storeWrites, Errors.LeaseExists, Errors.LengthRequired]
  }).annotateMerge(described("Grants a lease. When it ends, the keys that are attached to it are deleted together.")),
  HttpApiEndpoint.get("lease", "/v1/leases/:lease", {
    params: leaseParameter,
    success: Schema.Struct({ ...Lease.fields, keys: LeaseKeys }),
    error: [...storeReads, Errors.LeaseNotFound]
  }).annotateMerge(described("Returns a lease with the keys that are attached to it.")),
  HttpApiEndpoint.delete("revoke", "/v1/leases/:lease", {
    params: leaseParameter,
    headers: session,
    success: Schema.Struct({
      revision: Revision,
      deleted: Schema.Int.annotate({ description: "The number of deleted keys." })
    }),
    error: [...storeWrites, Errors.LeaseNotFound]
  }).annotateMerge(described("Ends a lease and deletes its keys.")),
  HttpApiEndpoint.post("keepAlive", "/v1/leases/:lease/keep-alive", {
    params: leaseParameter,
    success: Schema.Struct({
      ...granted,
      remainingMs,
      clockDriftPercent: Schema.Finite.annotate({
        description:
          "The difference between clocks that the servers allow for. To be safe, a client counts this much less than ttlMs, " +
          "from the time at which it sent the request."
      })
    }),
    error: [...storeReads, Errors.LeaseNotFound]
  }).annotateMerge(described("Renews a lease: its whole time to live begins again.")),
  HttpApiEndpoint.post("compact", "/v1/compaction", {
    headers: session,
    payload: Compaction,
    success: Schema.Struct({
      revision: Revision.annotate({ description: "History up to and including this revision no longer exists." })
    }),
    error: [...storeWrites, Errors.FutureRevision, Errors.LengthRequired, Errors.ReadUnconfirmed]
  }).annotateMerge(described(
    "Deletes the history up to and including a revision. Servers also do this themselves when history reaches its limit."
  )),
  HttpApiEndpoint.get("describe", "/v1/store", {
    success: Schema.Struct({
      revision: Revision.annotate({ description: "The revision of the last change." }),
      compactedRevision: Revision.annotate({
        description: "History up to and including this revision no longer exists."
      }),
      keys: Schema.Int,
      leases: Schema.Int,
      bytes: Schema.Int.annotate({
        description: "Memory for keys, values and history, as --store-bytes-max counts it."
      }),
      historyBytes: Schema.Int,
      timeline: Schema.optionalKey(Timeline.annotate({
        description:
          "Each creation, restore and recovery of a cluster begins a timeline. Revisions and ids can repeat in another one."
      }))
    }),
    error: storeReads
  }).annotateMerge(described("Describes the size and the history of the store."))
).middleware(Errors.NamesParameter)
