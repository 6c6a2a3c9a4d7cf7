/**
 * The requests that wait for the *writer*, the SQLite process in which the leader runs writes. They
 * are in the order of their arrival. A queue is immutable.
 */
import type { EarlyCommand } from "../../../../services/machine/interface/EarlyWork.ts"
import type { Run } from "../../model/Messages.ts"

export interface Request extends Pick<EarlyCommand, "append" | "answer" | "isAwaited"> {
  readonly run: Run
  readonly store?: Uint8Array | undefined
  /** The request's reply, if it is already decided, so that the writer needn't run the request. */
  reply?: Uint8Array
  /** The number of attempts that have failed because of the writer or the log. */
  failures: number
  hasAwaitedMigrations?: boolean
}

/**
 * Returns true if a request doesn't repeat the earlier statements of its transaction. It can then
 * run only while that transaction is still open in the writer.
 */
export const hasOnlyNewStatements = ({ run }: Request): boolean => run.skip === undefined

export const asksForLock = ({ run }: Request): boolean => (run.holdMs ?? 0) > 0

/**
 * Returns true if a request gets its own call of the writer. That includes a request with a group
 * of writes, so that the log commits one group while the writer runs the next.
 */
const isAlone = ({ reply, run }: Request): boolean => reply !== undefined || run.isLong === true || run.isGroup === true

interface Link {
  readonly request: Request
  readonly earlier: Link | undefined
}

/**
 * The oldest requests are in `front`. Later ones form a linked list that begins at `latest`, so
 * that adding a request takes constant time.
 */
export interface WriteQueue {
  readonly front: ReadonlyArray<Request>
  readonly latest?: Link | undefined
}

const batchMax = 256
const batchBytesMax = 1 << 20

export const empty: WriteQueue = { front: [] }

export const isEmpty = ({ front, latest }: WriteQueue): boolean => front.length === 0 && latest === undefined

export const add = ({ front, latest }: WriteQueue, request: Request): WriteQueue => ({
  front,
  latest: { request, earlier: latest }
})

/** Puts requests back at the front. */
export const putBack = (queue: WriteQueue, requests: ReadonlyArray<Request>): WriteQueue =>
  requests.length === 0 ? queue : { front: requests.concat(queue.front), latest: queue.latest }

export const toArray = ({ front, latest }: WriteQueue): ReadonlyArray<Request> => {
  if (latest === undefined) return front
  const later: Array<Request> = []
  for (let link: Link | undefined = latest; link !== undefined; link = link.earlier) later.push(link.request)
  return front.concat(later.toReversed())
}

/** Returns the first request and those that can share its call of the writer. */
export const firstBatch = (requests: ReadonlyArray<Request>): ReadonlyArray<Request> => {
  let count = 0
  let bytes = 0
  for (const request of requests) {
    if (count > 0 && (isAlone(request) || hasOnlyNewStatements(request))) break
    bytes += request.run.work.length
    if (++count >= batchMax || bytes >= batchBytesMax || isAlone(request) || asksForLock(request)) break
  }
  return requests.slice(0, count)
}
