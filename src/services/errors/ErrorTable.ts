/**
 * Describes how each error of Titan reaches users: over HTTP, from the command line, and on the
 * etcd port. It also marks the transient errors. Clients load this file, so it imports nothing.
 *
 * To add an error, add its row, explain the error on the documentation page that the row names, and
 * run `npm run docs:settings`.
 */

export interface Row {
  /** The HTTP status. Errors of `titan-raft/promise` also have it as `statusCode`. */
  readonly status: number
  /** Other statuses, by the error's `reason` or `outcome`. */
  readonly statusIf?: Readonly<Record<string, number>>
  /** The exit code of `titan` (`cli/ExitCodes.ts`). The default is 1. */
  readonly exitCode?: 2 | 3 | 4
  /** The name of etcd's error in `etcd/Errors.ts`. Without one, the error keeps its own text. */
  readonly etcd?: string
  /**
   * Set if the error is temporary. Operations that keep trying, such as revoking a lease, retry
   * after such an error.
   */
  readonly transient?: true
  /** The page that explains the error, relative to `docs/reference`. */
  readonly page: string
}

const requests = "errors.md#reads-and-writes"
const store = "errors.md#transactions-leases-history-and-watches"
const locks = "errors.md#locks-barriers-and-circuit-breakers"
const jobs = "errors.md#job-queues"
const invalid = "errors.md#invalid-and-forbidden-requests"
const operations = "errors.md#operations"

export const rows = {
  RevisionMismatch: { status: 409, exitCode: 3, page: requests },
  PreconditionFailed: { status: 412, page: requests },
  KeyNotFound: { status: 404, exitCode: 3, etcd: "keyNotFound", page: requests },
  NotLeader: { status: 307, etcd: "leaderChanged", transient: true, page: requests },
  NoLeader: { status: 503, exitCode: 4, etcd: "noLeader", transient: true, page: requests },
  OutcomeUnknown: { status: 504, etcd: "timedOut", transient: true, page: requests },
  SessionExpired: { status: 410, etcd: "timedOut", transient: true, page: requests },
  Overloaded: { status: 503, exitCode: 4, etcd: "tooManyRequests", transient: true, page: requests },
  DiskFull: { status: 507, exitCode: 4, etcd: "noSpace", page: requests },
  TooLarge: { status: 413, etcd: "requestTooLarge", page: requests },
  ReadUnconfirmed: { status: 503, etcd: "leaderChanged", transient: true, page: requests },
  Behind: { status: 503, etcd: "timedOut", page: requests },
  DeadlineExceeded: { status: 503, exitCode: 4, etcd: "timedOut", transient: true, page: requests },
  Stopped: { status: 503, etcd: "stopped", page: requests },
  TooManyConnections: { status: 503, page: requests },
  Closed: { status: 503, statusIf: { unknown: 504 }, etcd: "stopped", page: requests },
  // `MachineError` has one status for all its reasons, because its schema can declare only one. It
  // is 500, because 503 would invite proxies to repeat a command that was applied.
  MachineError: { status: 500, page: requests },
  SubscriptionFailed: {
    status: 503,
    statusIf: { Refused: 400, Unauthorized: 500, Unsupported: 501 },
    exitCode: 4,
    page: requests
  },
  Compacted: { status: 410, exitCode: 3, etcd: "compacted", page: store },
  FutureRevision: { status: 400, exitCode: 3, etcd: "futureRevision", page: store },
  LeaseNotFound: { status: 404, exitCode: 3, etcd: "leaseNotFound", page: store },
  LeaseExists: { status: 409, exitCode: 3, etcd: "leaseExists", page: store },
  LeaseLost: { status: 503, page: store },
  LockLost: { status: 503, statusIf: { unknown: 504 }, page: locks },
  LockTimeout: { status: 503, page: locks },
  BarrierTimeout: { status: 503, page: locks },
  CircuitOpen: { status: 503, page: locks },
  Contended: { status: 503, page: locks },
  JobNotFound: { status: 404, exitCode: 3, page: jobs },
  JobRunning: { status: 409, exitCode: 3, page: jobs },
  QueueBusy: { status: 409, exitCode: 3, page: jobs },
  DatabaseError: {
    status: 400,
    statusIf: { Constraint: 409, Conflict: 409, Condition: 409, NoDatabase: 404, Migration: 503, Full: 507 },
    exitCode: 3,
    page: "errors.md#databases"
  },
  BadRequest: { status: 400, page: invalid },
  LengthRequired: { status: 411, page: invalid },
  Malformed: { status: 501, statusIf: { Unencodable: 400, Failed: 500 }, exitCode: 2, page: invalid },
  NotFound: { status: 404, page: invalid },
  Unauthenticated: { status: 401, page: invalid },
  Forbidden: { status: 403, etcd: "permissionDenied", page: invalid },
  ChangeRefused: { status: 409, exitCode: 3, page: operations },
  SnapshotFailed: { status: 507, page: operations },
  NotAlive: { status: 503, page: operations },
  NotReady: { status: 503, page: operations }
} as const satisfies Record<string, Row>

export type Tag = keyof typeof rows

/**
 * Returns the row of an error's tag. Errors that report a mistake in a program or in its settings
 * have no row.
 */
export const rowOf = (tag: string): Row | undefined => Object.hasOwn(rows, tag) ? rows[tag as Tag] : undefined

export const isTransient = ({ _tag }: { readonly _tag: string }): boolean => rowOf(_tag)?.transient === true

/** Returns the HTTP status of an error, or 500 if it has no row. */
export const statusOf = (
  { _tag = "", outcome, reason }: { readonly _tag?: string; readonly reason?: unknown; readonly outcome?: unknown }
): number => {
  const row = rowOf(_tag)
  return row?.statusIf?.[String(reason)] ?? row?.statusIf?.[String(outcome)] ?? row?.status ?? 500
}
