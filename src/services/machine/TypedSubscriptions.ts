/** The client's side of the subscriptions to a machine of `make`. They go on at another server. */
import * as Effect from "effect/Effect"
import * as Schedule from "effect/Schedule"
import * as Stream from "effect/Stream"
import type { LogIndex } from "../../domain/Entry.ts"
import { ownMachinesLevel } from "../../domain/Levels.ts"
import * as Backoff from "../Backoff.ts"
import { Compacted } from "../Compacted.ts"
import * as KnownOptions from "../KnownOptions.ts"
import { SubscriptionFailed } from "../RaftErrors.ts"
import * as Reply from "./Reply.ts"
import { areSame } from "./SchemaNotes.ts"
import { type Message, messages, positionQuery, positions, type Request, requests } from "./SubscriptionMessages.ts"
import type { Codec } from "./ValueCodec.ts"

/**
 * The events of one entry of the log. Pass `index` as `after` to resume.
 *
 * @category models
 * @since 0.3.0
 */
export interface Emitted<E> {
  readonly index: LogIndex
  readonly events: ReadonlyArray<E>
}

/**
 * Options of a subscription to events.
 *
 * @category options
 * @since 0.3.0
 */
export interface EventOptions {
  /**
   * The `index` of the last events that were handled, or 0 for all. Default: the present position.
   */
  readonly after?: LogIndex | undefined
}

/**
 * Typed subscriptions. They wait for a cluster that is down, and go on at another server.
 *
 * @category models
 * @since 0.3.0
 */
export interface Subscriptions<Q, A, E, ReadError> {
  /** Emits the present answer, and then changed ones. It may skip states, but never goes back. */
  readonly watch: (query: Q) => Stream.Stream<A, ReadError | SubscriptionFailed | Reply.Malformed>
  /** Emits events in the order of the log. Fails with `Compacted` rather than skip any. */
  readonly events: (
    options?: EventOptions
  ) => Stream.Stream<Emitted<E>, ReadError | SubscriptionFailed | Reply.Malformed | Compacted>
  /** Returns the present position. As `after`, it gives the events of all later commands. */
  readonly position: Effect.Effect<LogIndex, ReadError | Reply.Malformed>
}

export interface Parts<Q, A, E, ReadError> {
  /** Must be linearizable. */
  readonly read: (query: Uint8Array) => Effect.Effect<Uint8Array, ReadError>
  readonly subscribe: (request: Uint8Array) => Stream.Stream<Uint8Array, SubscriptionFailed | ReadError> | undefined
  readonly encodeQuery: (query: Q) => Uint8Array | Reply.Malformed
  readonly answer: Codec<A>
  readonly event: Codec<E> | undefined
}

const pauses = Schedule.jittered(Backoff.growing({ firstMs: 50, longestMs: 2000 }))

/** These take about five seconds, in which a new cluster raises its level. */
const levelRetries = 7

const passing: ReadonlySet<unknown> = new Set([
  "NoLeader",
  "NotLeader",
  "DeadlineExceeded",
  "Overloaded",
  "ReadUnconfirmed"
])

/** Repeats a read without a deadline, because a program can start before its cluster. */
export const untilAnswered = <A, E>(read: Effect.Effect<A, E>): Effect.Effect<A, E> =>
  Effect.retry(read, { while: (error) => passing.has(Object(error)._tag), schedule: pauses })

const unsupported = (message: string): Stream.Stream<never, SubscriptionFailed> =>
  Stream.fail(new SubscriptionFailed({ reason: "Unsupported", message }))

const tooNew = (): Reply.Malformed =>
  new Reply.Malformed({
    reason: "TooNew",
    message:
      `not applied: subscriptions need feature level ${ownMachinesLevel}. Upgrade all servers, and start those that are down`
  })

const unreadable = (cause: unknown): Reply.Malformed =>
  new Reply.Malformed({
    reason: "Unreadable",
    message: `this program cannot read what the servers have sent; upgrade it to their schemas: ${
      Reply.describe(cause)
    }`
  })

const optionsProblem = (options: EventOptions): string | undefined => {
  if (typeof options !== "object" || options === null) return "events takes options, such as { after: 0 }"
  const { after = 0 } = options
  return Number.isSafeInteger(after) && after >= 0
    ? KnownOptions.problem(options, { after: true }, "events")
    : `after must be 0 or the index of earlier events, as a number, but is ${Reply.describe(after)}`
}

/** Subscribes again after each interruption, with the request that `request` returns then. */
const follow = <X>(
  { subscribe }: Pick<Parts<never, never, never, X>, "subscribe">,
  request: () => Request
): Stream.Stream<Message, SubscriptionFailed | X> =>
  Stream.suspend(() => subscribe(requests.encode(request())) ?? unsupported("this client has no subscriptions")).pipe(
    Stream.concat(
      Stream.failSync(() => new SubscriptionFailed({ reason: "Interrupted", message: "the server has ended" }))
    ),
    Stream.retry(($) =>
      $(pauses).pipe(Schedule.while(({ input }) => input instanceof SubscriptionFailed && input.canRetry))
    ),
    Stream.map(messages.decode)
  )

const answers = <Q, A, E, X>(
  parts: Parts<Q, A, E, X>,
  query: Uint8Array,
  from: LogIndex
): Stream.Stream<A, X | SubscriptionFailed | Reply.Malformed> => {
  let request: Request = { _tag: "Watch", query, from }
  let last: Uint8Array | undefined
  return Stream.flatMap(follow(parts, () => request), (message) => {
    if (message._tag !== "Answer") return Stream.empty
    const { clusterId, index, reply } = message
    request = { _tag: "Watch", query, from: index, clusterId }
    if (last !== undefined && areSame(last, reply)) return Stream.empty
    last = new Uint8Array(reply)
    // Other streams may have the same message, and the answer may be a view on these bytes.
    const read = Effect.try({ try: () => Reply.read(new Uint8Array(reply), parts.answer), catch: unreadable })
    return Stream.fromEffect(Effect.flatten(read))
  })
}

const eventsAfter = <Q, A, E, X>(
  parts: Parts<Q, A, E, X>,
  { decode }: Codec<E>,
  position: LogIndex
): Stream.Stream<Emitted<E>, X | SubscriptionFailed | Reply.Malformed | Compacted> => {
  let after = position
  return Stream.flatMap(
    follow(parts, () => ({ _tag: "Events", after })),
    (message): Stream.Stream<Emitted<E>, Reply.Malformed | Compacted> => {
      if (message._tag === "Compacted") return Stream.fail(new Compacted({ revision: message.index }))
      if (message._tag !== "Events") return Stream.empty
      after = message.all.at(-1)?.index ?? after
      return Stream.mapEffect(Stream.fromArray(message.all), ({ events, index }) =>
        Effect.try({
          try: () => ({
            index,
            events: events.map((one) => decode(new Uint8Array(one)))
          }),
          catch: unreadable
        }))
    }
  )
}

export const make = <Q, A, E, ReadError>(parts: Parts<Q, A, E, ReadError>): Subscriptions<Q, A, E, ReadError> => {
  const position = Effect.suspend(() =>
    Effect.suspend(() => parts.read(positionQuery)).pipe(
      Effect.flatMap((reply) => Reply.read(reply, positions)),
      Effect.repeat({ until: (index) => index > 0, times: levelRetries, schedule: pauses }),
      Effect.filterOrFail((index) => index > 0, tooNew)
    )
  )
  return {
    position,
    watch: (value) =>
      Stream.unwrap(Effect.gen(function*() {
        const query = parts.encodeQuery(value)
        if (query instanceof Reply.Malformed) return yield* query
        return answers(parts, query, yield* untilAnswered(position))
      })),
    events: (options = {}) =>
      Stream.unwrap(Effect.gen(function*() {
        const problem = optionsProblem(options)
        if (problem !== undefined) {
          return yield* new Reply.Malformed({ reason: "Unencodable", message: `not applied: ${problem}` })
        }
        if (parts.event === undefined) {
          return unsupported("this state machine has no events; give it the schema event")
        }
        return eventsAfter(parts, parts.event, options.after ?? (yield* untilAnswered(position)))
      }))
  }
}
