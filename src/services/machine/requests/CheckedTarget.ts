/**
 * Prepares the requests of a typed client. It puts the machine's name before each request, and adds
 * an *envelope*: a header that says which schemas the client expects of the server.
 */
import * as Effect from "effect/Effect"
import type * as Stream from "effect/Stream"
import { bound } from "../../composition/BoundService.ts"
import type { StaleAnswer } from "../../options/Reads.ts"
import * as Envelope from "../encoding/Envelope.ts"
import * as NamedRequests from "../encoding/NamedRequests.ts"
import type { Malformed } from "../encoding/Reply.ts"
import { isPositionQuery } from "../encoding/SubscriptionMessages.ts"
import { finder, type OnReply } from "./LayoutNegotiation.ts"
import { nearest, type VersionSchemas } from "./Layouts.ts"

interface Target<E1, E2, E3, E4> {
  readonly propose: (command: Uint8Array) => Effect.Effect<Uint8Array, E1>
  readonly read: (query: Uint8Array, options?: object) => Effect.Effect<Uint8Array, E2>
  readonly readStale?: ((query: Uint8Array, options?: object) => Effect.Effect<StaleAnswer, E3>) | undefined
  readonly subscribe?: ((request: Uint8Array) => Stream.Stream<Uint8Array, E4>) | undefined
}

/**
 * Sends the bytes of typed calls. The methods take `onReply`, so that checking and decoding a reply
 * need only one `flatMap`.
 */
export interface Channel<E1, E2, E3, E4> {
  readonly propose: <A>(command: Uint8Array, onReply: OnReply<A>) => Effect.Effect<A, E1 | Malformed>
  readonly read: <A>(query: Uint8Array, onReply: OnReply<A>, options?: object) => Effect.Effect<A, E2 | Malformed>
  readonly readStale: ((query: Uint8Array, options?: object) => Effect.Effect<StaleAnswer, E3 | Malformed>) | undefined
  readonly subscribe: ((request: Uint8Array) => Stream.Stream<Uint8Array, E4 | Malformed>) | undefined
}

type Connect = <E1, E2, E3, E4>(target: Target<E1, E2, E3, E4>, machine: string | undefined) => Channel<E1, E2, E3, E4>

/**
 * Returns a channel that passes requests to the given functions without envelopes. `target` is the
 * `this` for `read` and `subscribe`.
 */
const withoutEnvelopes = <E1, E2, E3, E4>(
  { propose, read, readStale, subscribe }: Target<E1, E2, E3, E4>,
  target: object,
  machine: string | undefined
): Channel<E1, E2, E3, E4> => {
  const addressed = (bytes: Uint8Array): Uint8Array =>
    machine === undefined ? bytes : NamedRequests.encode(machine, bytes)
  return {
    propose: (command, onReply) => Effect.flatMap(propose(addressed(command)), onReply),
    read: (query, onReply, options) => Effect.flatMap(read.call(target, addressed(query), options), onReply),
    readStale: readStale && ((query, options) => readStale(addressed(query), options)),
    subscribe: subscribe && ((request) => subscribe.call(target, addressed(request)))
  }
}

/** Sends requests without envelopes. */
export const unchecked: Connect = (target, machine) => withoutEnvelopes(bound(target), target, machine)

/**
 * Wraps a `send` that the program has supplied, so that it gets its own copy of each request.
 * Several requests share one buffer, and the program may keep a request, or transfer its whole
 * `buffer` to a worker. Titan's own functions are returned unwrapped.
 */
const withOwnMemory = <A>(send: (request: Uint8Array, options?: object) => A, self: object): typeof send =>
  Envelope.isPassing(send) ? send : (request, ...options) => send.call(self, request.slice(), ...options)

export const make = (versionSchemas: VersionSchemas): Connect => {
  const find = finder(versionSchemas)
  // From version 2 of the machine on, always send an envelope, because a server assumes that a
  // request without one comes from the oldest version. At version 1, send one only if the target's
  // function is Titan's own, because a program's function may transform the bytes.
  const isChecked = nearest(versionSchemas, Infinity).version > 1 ? () => true : Envelope.isPassing
  return <E1, E2, E3, E4>(target: Target<E1, E2, E3, E4>, machine: string | undefined): Channel<E1, E2, E3, E4> => {
    const service = bound(target)
    const propose = withOwnMemory(service.propose, target)
    const read = withOwnMemory(service.read, target)
    const readStale = service.readStale && withOwnMemory(service.readStale, target)
    const plain = withoutEnvelopes({ propose, read, readStale, subscribe: service.subscribe }, target, machine)
    const { subscribe } = plain
    const negotiation = find(target, machine)
    const enclose = Envelope.enclosing(machine)
    const apartOf = machine === undefined ? Envelope.apartOf : undefined
    const sendCommand: Envelope.Send<E1> = apartOf?.(propose) ?? ((head, command) => propose(enclose(head, command)))
    const sendQuery: Envelope.Send<E2> = apartOf?.(read) ??
      ((head, query, options) => read(enclose(head, query), options))
    return {
      propose: isChecked(propose)
        ? (command, onReply) => negotiation.propose(command, sendCommand, onReply)
        : plain.propose,
      read: (query, onReply, options) => {
        if (!isChecked(read) || isPositionQuery(query)) return plain.read(query, onReply, options)
        const expected = negotiation.expected("query")
        return Effect.flatMap(
          sendQuery(expected.head, query, options),
          (reply) => negotiation.open(expected, query, reply, onReply)
        )
      },
      readStale: readStale === undefined || !isChecked(readStale) ? plain.readStale : (query, options) => {
        const expected = negotiation.expected("query")
        return Effect.flatMap(
          readStale(enclose(expected.head, query), options),
          (stale) => negotiation.open(expected, query, stale.answer, (answer) => Effect.succeed({ ...stale, answer }))
        )
      },
      subscribe: subscribe && isChecked(service.subscribe)
        ? (request) => negotiation.subscribe(request, subscribe)
        : subscribe
    }
  }
}
