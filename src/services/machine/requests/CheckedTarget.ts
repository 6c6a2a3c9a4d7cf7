/** Addresses the requests of a typed client, and puts them into envelopes. */
import * as Effect from "effect/Effect"
import type * as Stream from "effect/Stream"
import { bound } from "../../composition/BoundService.ts"
import type { StaleAnswer } from "../../options/Reads.ts"
import { isPassing } from "../encoding/Envelope.ts"
import * as NamedRequests from "../encoding/NamedRequests.ts"
import type { Malformed } from "../encoding/Reply.ts"
import { isPositionQuery } from "../encoding/SubscriptionMessages.ts"
import { finder } from "./LayoutNegotiation.ts"
import { nearest, type VersionSchemas } from "./Layouts.ts"

interface Target<E1, E2, E3, E4> {
  readonly propose: (command: Uint8Array) => Effect.Effect<Uint8Array, E1>
  readonly read: (query: Uint8Array, options?: object) => Effect.Effect<Uint8Array, E2>
  readonly readStale?: (query: Uint8Array, options?: object) => Effect.Effect<StaleAnswer, E3>
  readonly subscribe?: ((request: Uint8Array) => Stream.Stream<Uint8Array, E4>) | undefined
}

type Checking = <E1, E2, E3, E4>(
  target: Target<E1, E2, E3, E4>,
  machine: string | undefined
) => Target<E1 | Malformed, E2 | Malformed, E3 | Malformed, E4 | Malformed>

export const make = (versionSchemas: VersionSchemas): Checking => {
  const find = finder(versionSchemas)
  // Without an envelope, a request would count as one of the oldest version.
  const isChecked = nearest(versionSchemas, Infinity).version > 1 ? () => true : isPassing
  return (target, machine) => {
    const { propose, read, readStale, subscribe } = bound(target)
    const negotiation = find(target, machine)
    const addressed = (bytes: Uint8Array): Uint8Array =>
      machine === undefined ? bytes : NamedRequests.encode(machine, bytes)
    const sendCommand: typeof propose = (command) => propose(addressed(command))
    return {
      propose: isChecked(propose) ? (command) => negotiation.propose(command, sendCommand) : sendCommand,
      read: (query, options) => {
        if (!isChecked(read) || isPositionQuery(query)) return read.call(target, addressed(query), options)
        const { open, request } = negotiation.ask(query)
        return Effect.flatMap(read(addressed(request), options), open)
      },
      ...(readStale && {
        readStale: (query, options) => {
          if (!isChecked(readStale)) return readStale(addressed(query), options)
          const { open, request } = negotiation.ask(query)
          return Effect.flatMap(
            readStale(addressed(request), options),
            (stale) => Effect.map(open(stale.answer), (answer) => ({ ...stale, answer }))
          )
        }
      }),
      subscribe: subscribe && ((request) => {
        const send: typeof subscribe = (bytes) => subscribe.call(target, addressed(bytes))
        return isChecked(subscribe) ? negotiation.subscribe(request, send) : send(request)
      })
    }
  }
}
