/** The errors of the etcd v3 protocol. Clients compare their texts, so these are exactly etcd's. */
import * as Data from "effect/Data"
import * as ErrorTable from "../../services/errors/ErrorTable.ts"

/** The codes of gRPC. */
export const codes = {
  cancelled: 1,
  unknown: 2,
  invalidArgument: 3,
  deadlineExceeded: 4,
  notFound: 5,
  alreadyExists: 6,
  permissionDenied: 7,
  resourceExhausted: 8,
  failedPrecondition: 9,
  aborted: 10,
  outOfRange: 11,
  unimplemented: 12,
  internal: 13,
  unavailable: 14,
  dataLoss: 15,
  unauthenticated: 16
} as const

export class EtcdError extends Data.TaggedError("EtcdError")<{ readonly code: number; readonly message: string }> {}

const error = (code: number, text: string) => (): EtcdError => new EtcdError({ code, message: `etcdserver: ${text}` })

const { failedPrecondition, invalidArgument, notFound, outOfRange, resourceExhausted, unavailable } = codes

export const emptyKey = error(invalidArgument, "key is not provided")
export const keyNotFound = error(invalidArgument, "key not found")
export const valueProvided = error(invalidArgument, "value is provided")
export const leaseProvided = error(invalidArgument, "lease is provided")
export const tooManyOperations = error(invalidArgument, "too many operations in txn request")
export const duplicateKey = error(invalidArgument, "duplicate key given in txn request")
export const compacted = error(outOfRange, "mvcc: required revision has been compacted")
export const futureRevision = error(outOfRange, "mvcc: required revision is a future revision")
export const noSpace = error(resourceExhausted, "mvcc: database space exceeded")
export const leaseNotFound = error(notFound, "requested lease not found")
export const leaseExists = error(failedPrecondition, "lease already exists")
export const leaseTtlTooLarge = error(outOfRange, "too large lease TTL")
export const requestTooLarge = error(invalidArgument, "request is too large")
export const tooManyRequests = error(resourceExhausted, "too many requests")
export const memberBadUrls = error(invalidArgument, "given member URLs are invalid")
export const peerUrlExists = error(failedPrecondition, "Peer URLs already exists")
export const memberNotFound = error(notFound, "member not found")
export const memberNotLearner = error(failedPrecondition, "can only promote a learner member")
export const learnerNotReady = error(
  failedPrecondition,
  "can only promote a learner member which is in sync with leader"
)
export const notEnoughStarted = error(
  failedPrecondition,
  "re-configuration failed due to not enough started members"
)
export const badLeaderTransferee = error(failedPrecondition, "bad leader transferee")
export const notLeader = error(failedPrecondition, "not leader")
export const noLeader = error(unavailable, "no leader")
export const leaderChanged = error(unavailable, "leader changed")
export const stopped = error(unavailable, "server stopped")
export const timedOut = error(unavailable, "request timed out")
export const authFailed = error(invalidArgument, "authentication failed, invalid user ID or password")
export const authNotEnabled = error(failedPrecondition, "authentication is not enabled")
export const userNotFound = error(failedPrecondition, "user name not found")
export const roleNotFound = error(failedPrecondition, "role name not found")
export const noRootUser = error(failedPrecondition, "root user does not exist")
export const userEmpty = error(invalidArgument, "user name is empty")
export const invalidToken = error(codes.unauthenticated, "invalid auth token")
export const permissionDenied = error(codes.permissionDenied, "permission denied")

/**
 * Ends a stream whose token's rights have changed. etcd has no such error, because it keeps a watch
 * running after the permission for its keys is gone.
 */
export const rightsChanged = error(
  unavailable,
  "the rights of this token have changed; open the stream again. For a write, the outcome is unknown"
)

/** The etcd errors that correspond to Titan's, by the names that `ErrorTable.ts` uses for them. */
export const counterparts: Readonly<Record<string, () => EtcdError>> = {
  compacted,
  futureRevision,
  keyNotFound,
  leaderChanged,
  leaseExists,
  leaseNotFound,
  noLeader,
  noSpace,
  permissionDenied,
  requestTooLarge,
  stopped,
  timedOut,
  tooManyRequests
}

/**
 * Returns true for the errors that occur while a cluster is being upgraded. The function `from`
 * below gives them the code `unavailable`, so that clients send the request again.
 */
const isTooNew = (error: object): boolean =>
  "reason" in error && (error.reason === "TooNew" || error.reason === "Unreadable")

/**
 * Converts an error of Titan into the corresponding error of etcd. An error without a counterpart
 * keeps its text.
 */
export const from = (error: { readonly _tag: string; readonly message: string }): EtcdError => {
  if (error instanceof EtcdError) return error
  // `Unauthorized` with `part` means that the token is valid, but lacks the right for this data.
  if (error._tag === "Unauthorized" && "part" in error && error.part !== undefined) return permissionDenied()
  // For a full quota, keep Titan's text. etcd's text would make the operator look for an alarm, and
  // none is raised.
  if ("quota" in error && error.quota !== undefined) {
    return new EtcdError({ code: resourceExhausted, message: `etcdserver: ${error.message}` })
  }
  const code = isTooNew(error) ? unavailable : invalidArgument
  return counterparts[ErrorTable.rowOf(error._tag)?.etcd ?? ""]?.() ??
    new EtcdError({ code, message: `etcdserver: ${error.message}` })
}
