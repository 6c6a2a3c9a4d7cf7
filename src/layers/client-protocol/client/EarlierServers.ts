/**
 * Adapts requests to servers before Titan 0.4.0. A request can begin with an *envelope*: bytes that
 * name the version of the state machine that the client expects. Those servers don't understand
 * envelopes, and run version 1 of every state machine. So this module removes the envelope from a
 * request that expects version 1. Any other request keeps its envelope, and the server refuses it.
 */
import * as Effect from "effect/Effect"
import * as Stream from "effect/Stream"
import { Lost } from "../../../services/client/ClientErrors.ts"
import type { Connection } from "../../../services/client/Connection.ts"
import { expectsFirstVersion, stripAddressed } from "../../../services/machine/encoding/Envelope.ts"

const bare = (request: Uint8Array): Uint8Array => expectsFirstVersion(request) ? stripAddressed(request) : request

/**
 * Wraps a connection. Before the first request that expects version 1 of a machine, the wrapper
 * asks for the server's version, to learn whether it must remove envelopes.
 */
export const adapted = (connection: Connection): Connection => {
  const { propose, read, readStale, status, subscribe } = connection
  let isEarlier: boolean | undefined
  const learn = Effect.mapBoth(status, {
    onSuccess: ({ version }) => isEarlier = /^0\.[0-3]\./.test(version),
    onFailure: (error) => error._tag === "Lost" ? error : new Lost({ reason: error.message })
  })
  const sending = <A, E>(
    isAffected: () => boolean,
    send: (mustStrip: boolean) => Effect.Effect<A, E>
  ): Effect.Effect<A, E | Lost> =>
    isEarlier === undefined && isAffected() ? Effect.flatMap(learn, send) : send(isEarlier === true)
  return {
    ...connection,
    propose: (asked, parents) =>
      sending(
        () => asked.some(({ command }) => expectsFirstVersion(command)),
        (mustStrip) =>
          propose(mustStrip ? asked.map((one) => ({ ...one, command: bare(one.command) })) : asked, parents)
      ),
    read: (queries, consistency, parents) =>
      sending(
        () => queries.some(expectsFirstVersion),
        (mustStrip) => read(mustStrip ? queries.map(bare) : queries, consistency, parents)
      ),
    readStale: (query, minIndex, parents) =>
      sending(
        () => expectsFirstVersion(query),
        (mustStrip) => readStale(mustStrip ? bare(query) : query, minIndex, parents)
      ),
    ...(subscribe && {
      subscribe: (request) =>
        expectsFirstVersion(request)
          ? Stream.unwrap(
            sending(() => true, (mustStrip) => Effect.succeed(subscribe(mustStrip ? bare(request) : request)))
          )
          : subscribe(request)
    })
  }
}
