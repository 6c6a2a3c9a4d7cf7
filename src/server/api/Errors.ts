/**
 * The bodies of the HTTP API's errors, for the routes and for `/openapi.json`. The classes are the
 * errors that the API creates itself, and the constants made with `body` describe errors of the
 * node and the store. `ErrorTable.ts` has the statuses.
 */
import * as Effect from "effect/Effect"
import * as HttpApiMiddleware from "effect/http-api/HttpApiMiddleware"
import * as Schema from "effect/Schema"
import { Revision } from "../../layers/kv/model/Limits.ts"
import * as ErrorTable from "../../services/errors/ErrorTable.ts"
import { roles } from "../../services/errors/RaftErrors.ts"

const message = Schema.String
const notApplied = { outcome: Schema.tag("not-applied") }
const explained = { message, ...notApplied }

/**
 * The outcome of a refused write. It is "unknown" if the write has a sequence number in a session,
 * because an earlier request with that number may have been applied.
 */
const refused = {
  outcome: Schema.Literals(["not-applied", "unknown"]).pipe(
    Schema.withConstructorDefault(Effect.succeed("not-applied" as const))
  )
}

const status = (tag: ErrorTable.Tag) => ({ httpApiStatus: ErrorTable.rows[tag].status })

/** The request is invalid. `message` names the parameter. */
export class BadRequest
  extends Schema.TaggedError<BadRequest>()("BadRequest", { message, ...refused }, status("BadRequest"))
{}
/** There is no such route. The status is 405 if the path accepts other methods. */
export class NotFound extends Schema.TaggedError<NotFound>()("NotFound", { message, ...refused }, status("NotFound")) {}
/** The key does not exist. `revision` is the revision of the store's last mutation. */
export class KeyNotFound
  extends Schema.TaggedError<KeyNotFound>()("KeyNotFound", { revision: Revision }, status("KeyNotFound"))
{}
/**
 * The key has a different revision than the request expects, so nothing changed. `revision` is the
 * key's, or 0 if it does not exist.
 */
export class RevisionMismatch extends Schema.TaggedError<RevisionMismatch>()(
  "RevisionMismatch",
  { revision: Revision, ...notApplied },
  status("RevisionMismatch")
) {}
/**
 * A condition in the headers does not hold, so nothing changed. `revision` is the key's, or 0 if it
 * does not exist.
 */
export class PreconditionFailed extends Schema.TaggedError<PreconditionFailed>()("PreconditionFailed", {
  message,
  revision: Revision,
  ...notApplied
}, status("PreconditionFailed")) {}
/**
 * The request has neither `Content-Length` nor chunked encoding. If it had a body, that body was
 * lost on the way.
 */
export class LengthRequired
  extends Schema.TaggedError<LengthRequired>()("LengthRequired", explained, status("LengthRequired"))
{}
export class TooLarge extends Schema.TaggedError<TooLarge>()("TooLarge", {
  message,
  limitBytes: Schema.Int,
  ...notApplied
}, status("TooLarge")) {}
/**
 * The request comes from a web page, or its token lacks the role `role`. If the role is needed for
 * only a part of the data, `part` names it. If a header of the request has given up that role,
 * `header` names it.
 */
export class Forbidden extends Schema.TaggedError<Forbidden>()("Forbidden", {
  message,
  role: Schema.optionalKey(Schema.Literals(roles)),
  part: Schema.optionalKey(Schema.String),
  header: Schema.optionalKey(Schema.String),
  ...refused
}, status("Forbidden")) {}
/**
 * This server requires a token, and the request has none or an unknown one. The error does not
 * reveal which.
 */
export class Unauthenticated extends Schema.TaggedError<Unauthenticated>()("Unauthenticated", {
  message,
  ...refused
}, status("Unauthenticated")) {}
export class NotReady extends Schema.TaggedError<NotReady>()("NotReady", { message }, status("NotReady")) {}
export class NotAlive extends Schema.TaggedError<NotAlive>()("NotAlive", { message }, status("NotAlive")) {}

/**
 * Declares, for OpenAPI, the body of an error of the node or the store. Such an error builds its
 * HTTP response itself (`ErrorResponse.ts`). The call of `decodeTo` changes no value. It only makes
 * OpenAPI name the schema as it names an error class, such as `NoLeaderEncoded`. Generated clients
 * use that name.
 */
const body = <Tag extends ErrorTable.Tag, Fields extends Schema.Struct.Fields>(tag: Tag, fields: Fields) => {
  const json = Schema.TaggedStruct(tag, fields)
  return json.pipe(Schema.decodeTo(Schema.toType(json))).annotate({ identifier: tag, ...status(tag) })
}

/**
 * Redirects to the leader. The `Location` header has the request's URL at the leader, and any HTTP
 * client can follow it with the same method and body.
 */
export const NotLeader = body("NotLeader", { leader: Schema.String, ...refused })
export const NoLeader = body("NoLeader", { message: Schema.optionalKey(Schema.String), ...refused })
/**
 * The leader has no room for the write. With `isStoreFull`, the store or the quota that `quota`
 * names is full. Otherwise the leader's disk is full.
 */
export const DiskFull = body("DiskFull", {
  message,
  isStoreFull: Schema.optionalKey(Schema.Boolean),
  quota: Schema.optionalKey(Schema.String),
  ...refused
})
export const Overloaded = body("Overloaded", { message: Schema.optionalKey(Schema.String), ...refused })
export const ReadUnconfirmed = body("ReadUnconfirmed", notApplied)
export const Stopped = body("Stopped", refused)
/** This server did not apply its log up to `minIndex` in time, so it did not answer the query. */
export const Behind = body("Behind", { minIndex: Schema.Int, ...notApplied })
export const OutcomeUnknown = body("OutcomeUnknown", {
  message: Schema.optionalKey(Schema.String),
  outcome: Schema.tag("unknown")
})
/**
 * The request's session has expired, so this request did not execute the command. An earlier
 * attempt with the same sequence number may have executed it.
 */
export const SessionExpired = body("SessionExpired", { message, outcome: Schema.Literals(["not-applied", "unknown"]) })
/**
 * The server changed nothing, and `message` explains why. The response has a `Retry-After` header
 * if the reason is temporary: "NotReady", "Pending" or "NotCaughtUp".
 */
export const ChangeRefused = body("ChangeRefused", {
  reason: Schema.Literals(["NotReady", "Pending", "NotCaughtUp", "QuorumLost", "Invalid"]),
  message,
  ...notApplied
})
/** Taking a snapshot failed. The previous snapshot is still there. */
export const SnapshotFailed = body("SnapshotFailed", explained)
/** History up to and including `revision` no longer exists, so no read or watch can begin there. */
export const Compacted = body("Compacted", { message, revision: Revision, ...notApplied })
/** The requested revision is later than the store's last one, which is `revision`. */
export const FutureRevision = body("FutureRevision", { message, revision: Revision, ...notApplied })
/** The lease has ended, or never existed. */
export const LeaseNotFound = body("LeaseNotFound", { message, lease: Schema.String, ...notApplied })
export const LeaseExists = body("LeaseExists", { message, lease: Schema.String, ...notApplied })
/** Some servers of the cluster run a version that does not support this request. */
export const Malformed = body("Malformed", explained)

const DatabaseError = body("DatabaseError", {
  reason: Schema.String,
  message,
  code: Schema.optionalKey(Schema.Int),
  position: Schema.optionalKey(Schema.Int),
  ...notApplied
})
/** A database has refused the statements. The status depends on `reason`. */
export const databaseErrors = [
  DatabaseError,
  ...[...new Set(Object.values(ErrorTable.rows.DatabaseError.statusIf))].map((httpApiStatus) =>
    DatabaseError.annotate({ httpApiStatus })
  )
]

/** Converts Schema errors about parameters into `BadRequest`. */
export class NamesParameter extends HttpApiMiddleware.Service<NamesParameter>()("titan/kv/NamesParameter", {
  error: BadRequest
}) {}
