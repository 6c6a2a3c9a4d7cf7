/** Declares the routes of keys and of sessions. */
import * as HttpApiEndpoint from "effect/http-api/HttpApiEndpoint"
import * as HttpApiGroup from "effect/http-api/HttpApiGroup"
import * as HttpApiSchema from "effect/http-api/HttpApiSchema"
import * as OpenApi from "effect/http-api/OpenApi"
import * as Schema from "effect/Schema"
import * as Limits from "../../../layers/kv/model/Limits.ts"
import * as Options from "../../../layers/kv/model/OperationOptions.ts"
import * as Errors from "../Errors.ts"
import { conditions, Digits, etag, flag, ifRevision, key, mode, session, staleness } from "../Parameters.ts"
import * as HttpOptions from "./HttpOptions.ts"
import { Item } from "./Items.ts"
import * as KeyRanges from "./KeyRanges.ts"

/** The errors of every read. */
export const reads = [
  Errors.BadRequest,
  Errors.Forbidden,
  Errors.NotLeader,
  Errors.NoLeader,
  Errors.Overloaded,
  Errors.ReadUnconfirmed,
  Errors.Behind,
  Errors.Stopped
] as const

/** The errors of every write. */
export const writes = [
  Errors.BadRequest,
  Errors.Forbidden,
  Errors.TooLarge,
  Errors.NotLeader,
  Errors.NoLeader,
  Errors.Overloaded,
  Errors.DiskFull,
  Errors.Stopped,
  Errors.OutcomeUnknown,
  Errors.SessionExpired
] as const

/** The errors of reads at an earlier revision. */
export const pastReads = [Errors.Compacted, Errors.FutureRevision, Errors.Malformed] as const

const changes = [...writes, Errors.RevisionMismatch, Errors.PreconditionFailed] as const

export const bytes = Schema.Uint8Array.pipe(HttpApiSchema.asUint8Array())

export const described = (text: string) => OpenApi.annotations({ description: text })

const rangeParameters = HttpOptions.parameters(HttpOptions.range)

export const listQuery = Schema.Struct({
  ...KeyRanges.rangeFields,
  ...rangeParameters,
  ...HttpOptions.paging,
  limit: Schema.optionalKey(
    Digits(1, Limits.listLimitMax, `must be a whole number from 1 to ${Limits.listLimitMax}`).annotate({
      description: `At most this many items, 1 to ${Limits.listLimitMax}; ${Limits.listLimitDefault} if absent.`
    })
  ),
  timeline: KeyRanges.timeline,
  ...mode
}).check(KeyRanges.check, HttpOptions.pageCheck)

export const deletionQuery = Schema.Struct({
  ...KeyRanges.rangeFields,
  all: flag("Delete all keys of the store."),
  ...HttpOptions.parameters(Options.deletion)
}).check(KeyRanges.check)

export const keys = HttpApiGroup.make("kv").add(
  HttpApiEndpoint.put("put", "/v1/kv/:key", {
    params: { key },
    query: {
      "if-revision": ifRevision,
      lease: Schema.optionalKey(
        Digits(1, Number.MAX_SAFE_INTEGER, "must be the id of a lease").annotate({
          description: "Delete the key when this lease ends. Without it, the key is detached from its lease."
        })
      )
    },
    headers: { ...session, ...conditions },
    payload: bytes,
    success: HttpApiSchema.WithHeaders(Schema.Struct({ revision: Limits.Revision }), { etag }),
    error: [...changes, Errors.LengthRequired, Errors.LeaseNotFound, Errors.Malformed]
  }),
  HttpApiEndpoint.get("get", "/v1/kv/:key", {
    params: { key },
    query: { revision: rangeParameters.revision, ...mode },
    success: HttpApiSchema.WithHeaders(bytes, {
      etag,
      "titan-revision": Schema.String,
      "titan-version": Schema.String,
      ...staleness
    }),
    error: [...reads, ...pastReads, Errors.KeyNotFound, Errors.PreconditionFailed]
  }),
  HttpApiEndpoint.delete("delete", "/v1/kv/:key", {
    params: { key },
    query: { "if-revision": ifRevision },
    headers: { ...session, ...conditions },
    success: Schema.Struct({ revision: Limits.Revision, deleted: Schema.Boolean }),
    error: changes
  }),
  HttpApiEndpoint.get("list", "/v1/kv", {
    query: listQuery,
    success: HttpApiSchema.WithHeaders(
      Schema.Struct({
        items: Schema.Array(Item),
        count: Schema.optionalKey(
          Schema.Int.annotate({ description: "The number of keys in the range, including those beyond the limit." })
        ),
        revision: Limits.Revision,
        more: Schema.Boolean
      }),
      staleness
    ),
    error: [...reads, ...pastReads]
  }).annotateMerge(described(
    "Lists keys. With any parameter but prefix, after, limit, consistency and min-index, the response has a count, " +
      "its items have all properties of a key, and it includes keys that are not text."
  )),
  HttpApiEndpoint.delete("deleteRange", "/v1/kv", {
    query: deletionQuery,
    headers: session,
    success: Schema.Struct({
      revision: Limits.Revision,
      deleted: Schema.Int.annotate({ description: "The number of deleted keys." }),
      previous: Schema.optionalKey(Schema.Array(Item))
    }),
    error: [...writes, Errors.Malformed]
  }).annotateMerge(described("Deletes all keys of a range at once. Refuses an empty prefix; use all=true instead.")),
  HttpApiEndpoint.post("openSession", "/v1/sessions", {
    success: Schema.Struct({
      session: Schema.Int,
      timeline: Schema.optionalKey(Schema.String).annotate({
        description: "For the header titan-timeline. Absent while a server runs a version without timelines."
      })
    }),
    error: [
      Errors.Forbidden,
      Errors.NotLeader,
      Errors.NoLeader,
      Errors.Overloaded,
      Errors.DiskFull,
      Errors.Stopped,
      Errors.OutcomeUnknown
    ]
  }).annotate(
    OpenApi.Description,
    "Opens a session for the headers titan-session and titan-sequence of writes. It expires when it is not used for an hour, or when too many " +
      "others are in use; the servers' settings can change both limits. Its writes are then answered with 410."
  )
).middleware(Errors.NamesParameter)
