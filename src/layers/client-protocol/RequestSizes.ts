/** Refuses requests that don't fit into a message, before they are sent. */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as Stream from "effect/Stream"
import type { ConnectionWith } from "../../services/client/Connection.ts"
import { TooLarge } from "../../services/errors/RaftErrors.ts"

/** The longest command or query that a client sends, in bytes. */
export const requestBytesMax = 32 << 20

/**
 * Returns an error if a query does not fit into a message. Sending such a query would end the
 * connection for all other calls. The error becomes a defect, because it is a bug in the calling
 * program.
 */
const lengthProblem = (query: Uint8Array | undefined): RangeError | undefined =>
  query !== undefined && query.length > requestBytesMax
    ? new RangeError(`a query has at most ${requestBytesMax} bytes, and this one has ${query.length}`)
    : undefined

/**
 * Wraps a connection, so that it refuses requests that are too long. It checks only batches of one
 * request, because a client sends each long request alone.
 */
export const limited = <E>(
  { propose, read, readStale, subscribe, ...others }: ConnectionWith<E>
): ConnectionWith<E> => ({
  ...others,
  propose: (asked, parents) => {
    const sizeBytes = asked[0]?.command.length ?? 0
    return asked.length === 1 && sizeBytes > requestBytesMax
      ? Effect.succeed([Exit.fail(new TooLarge({ sizeBytes, limitBytes: requestBytesMax }))])
      : propose(asked, parents)
  },
  read: (queries, consistency, parents) => {
    const tooLong = queries.length === 1 ? lengthProblem(queries[0]) : undefined
    return tooLong === undefined ? read(queries, consistency, parents) : Effect.succeed([Exit.die(tooLong)])
  },
  readStale: (query, minIndex, parents) => {
    const tooLong = lengthProblem(query)
    return tooLong === undefined ? readStale(query, minIndex, parents) : Effect.die(tooLong)
  },
  ...subscribe && {
    subscribe: (request: Uint8Array) => {
      const tooLong = lengthProblem(request)
      return tooLong === undefined ? subscribe(request) : Stream.die(tooLong)
    }
  }
})
