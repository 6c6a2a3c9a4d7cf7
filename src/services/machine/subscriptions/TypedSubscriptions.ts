/**
 * The client's side of subscriptions to a machine from `StateMachine.make`. If a server fails, the
 * client resumes its subscriptions at another server.
 */
import * as Effect from "effect/Effect"
import * as Formatter from "effect/Formatter"
import * as Option from "effect/Option"
import * as Stream from "effect/Stream"
import type { LogIndex } from "../../../domain/Entry.ts"
import { areSame } from "../../../support/Bytes.ts"
import { firstLevel } from "../../../support/Features.ts"
import { Compacted } from "../../errors/Compacted.ts"
import { SubscriptionFailed } from "../../errors/RaftErrors.ts"
import * as KnownOptions from "../../options/KnownOptions.ts"
import { follow } from "../../retries/Follow.ts"
import { untilAnswered, waitWarning } from "../../retries/Retry.ts"
import * as Backoff from "../../time/Backoff.ts"
import * as Reply from "../encoding/Reply.ts"
import {
  type Message,
  messages,
  positionQuery,
  positions,
  type Request,
  requests
} from "../encoding/SubscriptionMessages.ts"
import type { Codec } from "../encoding/ValueCodec.ts"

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
 * An answer to a query, with the log index of the state from which it was computed.
 *
 * @category models
 * @since 0.3.0
 */
export interface Positioned<A> {
  readonly answer: A
  readonly position: LogIndex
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
 * Typed subscriptions. They wait while the cluster is down, and resume at another server if theirs
 * fails.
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
  /**
   * Returns an answer with its position in the log. Pass that position to `events` as `after` to
   * get exactly the events that happened since the answer.
   */
  readonly readWithPosition: (
    query: Q
  ) => Effect.Effect<Positioned<A>, ReadError | SubscriptionFailed | Reply.Malformed>
  /**
   * Returns the present position in the log. Pass it to `events` as `after` to get the events of
   * all later commands.
   */
  readonly position: Effect.Effect<LogIndex, ReadError | Reply.Malformed>
}

export interface Parts<Q, A, E, ReadError> {
  /** Sends a query. The read must be linearizable. */
  readonly read: (query: Uint8Array) => Effect.Effect<Uint8Array, ReadError>
  readonly subscribe: (request: Uint8Array) => Stream.Stream<Uint8Array, SubscriptionFailed | ReadError> | undefined
  readonly encodeQuery: (query: Q) => Uint8Array | Reply.Malformed
  readonly answer: Codec<A>
  readonly event: Codec<E> | undefined
}

/**
 * How often a client asks again while the feature level is too low for subscriptions. The retries
 * take about five seconds, which is enough for a new cluster to raise its level.
 */
const levelRetries = 7

export const unsupported = (message: string): Stream.Stream<never, SubscriptionFailed> =>
  Stream.fail(new SubscriptionFailed({ reason: "Unsupported", message }))

const tooNew = (): Reply.Malformed =>
  new Reply.Malformed({
    reason: "TooNew",
    message:
      `not applied: subscriptions need feature level ${firstLevel.ownMachines}. Upgrade all servers, and start those that are down`
  })

const unreadable = (cause: unknown): Reply.Malformed =>
  new Reply.Malformed({
    reason: "Unreadable",
    message: `this program cannot read what the servers have sent; upgrade it to their schemas: ${
      Reply.describe(cause)
    }`
  })

class AheadOfCluster extends Compacted {
  override get message(): string {
    return `after is ahead of this cluster, which is at ${this.revision}: it is no index, or the cluster has lost it; `
      + "begin again with readWithPosition"
  }
}

const optionsProblem = (options: EventOptions): string | undefined => {
  if (typeof options !== "object" || options === null) return "events takes options, such as { after: 0 }"
  const { after = 0 } = options
  return Number.isSafeInteger(after) && after >= 0
    ? KnownOptions.problem(options, { after: true }, "events")
    : `after must be 0 or the index of earlier events, as a number, but is ${Formatter.format(after)}`
}

type Connection<X> = Pick<Parts<never, never, never, X>, "read" | "subscribe">
type Failure = SubscriptionFailed | Reply.Malformed

const positionOf = <X>({ read }: Connection<X>): Effect.Effect<LogIndex, X | Reply.Malformed> =>
  Effect.suspend(() => read(positionQuery)).pipe(
    Effect.flatMap((reply) => Reply.read(reply, positions)),
    Effect.repeat({ until: (index) => index > 0, times: levelRetries, schedule: Backoff.reconnecting }),
    Effect.filterOrFail((index) => index > 0, tooNew)
  )

/**
 * Subscribes again after each interruption. Each time, it reads the cluster's current log position
 * and passes it to `request`. A watch needs that position so that a lagging server gives it no
 * older answer. A subscription to events needs it to notice that it is ahead of the cluster, as
 * after a restore from a backup.
 */
const messagesOf = <X, E>(
  connection: Connection<X>,
  request: (present: LogIndex) => Effect.Effect<Request, E>,
  hasDeadline = false
): Stream.Stream<Message, Failure | X | E> => {
  const position = positionOf(connection)
  const present = hasDeadline ? position : untilAnswered(position, waitWarning("a subscription"))
  const subscribe = (asked: Request): Stream.Stream<Uint8Array, SubscriptionFailed | X> =>
    connection.subscribe(requests.encode(asked)) ?? unsupported("this client has no subscriptions")
  return follow({
    connect: () => Stream.unwrap(Effect.map(Effect.flatMap(present, request), subscribe)),
    read: (received) => Stream.map(received, messages.decode)
  })
}

/**
 * Explains why no server can read a query. Its reply to a plain read names the server's schemas, so
 * the client then finds a conflict with its own, if there is one.
 */
const explained = <X>({ read }: Connection<X>, query: Uint8Array, error: X | Failure): Effect.Effect<X | Failure> =>
  error instanceof SubscriptionFailed && error.reason === "Unsupported"
    ? Effect.match(read(query), {
      onFailure: (cause) => cause instanceof Reply.Malformed ? cause : error,
      onSuccess: () => error
    })
    : Effect.succeed(error)

const answers = <Q, A, E, X>(
  parts: Parts<Q, A, E, X>,
  value: Q,
  isExact: boolean
): Stream.Stream<Positioned<A>, X | Failure> => {
  const query = parts.encodeQuery(value)
  if (query instanceof Reply.Malformed) return Stream.fail(query)
  let last: Uint8Array | undefined
  const request = (from: LogIndex): Effect.Effect<Request> => Effect.succeed({ _tag: "Watch", query, from, isExact })
  const received = Stream.catch(
    messagesOf(parts, request, isExact),
    (error) => Stream.unwrap(Effect.map(explained(parts, query, error), Stream.fail))
  )
  return Stream.flatMap(received, (message) => {
    if (message._tag !== "Answer") return Stream.empty
    const { index: position, reply } = message
    if (last !== undefined && areSame(last, reply)) return Stream.empty
    last = new Uint8Array(reply)
    // Decode a copy, because other streams may share this message, and a decoded answer may point
    // into the bytes that it was decoded from.
    const read = Effect.try({ try: () => Reply.read(new Uint8Array(reply), parts.answer), catch: unreadable })
    return Stream.fromEffect(Effect.map(Effect.flatten(read), (answer) => ({ answer, position })))
  })
}

/** Emits the events of a message as one chunk, up to the first entry that is unreadable. */
const decodedEvents = <E>(
  all: ReadonlyArray<Emitted<Uint8Array>>,
  decode: Codec<E>["decode"]
): Stream.Stream<Emitted<E>, Reply.Malformed> => {
  const read: Array<Emitted<E>> = []
  try {
    for (const { events, index } of all) read.push({ index, events: events.map((one) => decode(new Uint8Array(one))) })
    return Stream.fromArray(read)
  } catch (cause) {
    return Stream.concat(Stream.fromArray(read), Stream.fail(unreadable(cause)))
  }
}

const eventsOf = <Q, A, E, X>(
  parts: Parts<Q, A, E, X>,
  options: EventOptions
): Stream.Stream<Emitted<E>, X | Failure | Compacted> => {
  const problem = optionsProblem(options)
  if (problem !== undefined) {
    return Stream.fail(new Reply.Malformed({ reason: "Unencodable", message: `not applied: ${problem}` }))
  }
  if (parts.event === undefined) {
    return unsupported("this state machine has no events; give it the schema event, or usesEvents")
  }
  const { decode } = parts.event
  let { after } = options
  const request = (present: LogIndex): Effect.Effect<Request, Compacted> => {
    after ??= present
    return after > present
      ? Effect.fail(new AheadOfCluster({ revision: present }))
      : Effect.succeed({ _tag: "Events", after })
  }
  return Stream.flatMap(
    messagesOf(parts, request),
    (message): Stream.Stream<Emitted<E>, Reply.Malformed | Compacted> => {
      if (message._tag === "Compacted") return Stream.fail(new Compacted({ revision: message.index }))
      if (message._tag !== "Events") return Stream.empty
      after = message.all.at(-1)?.index ?? after
      return decodedEvents(message.all, decode)
    }
  )
}

export const make = <Q, A, E, ReadError>(parts: Parts<Q, A, E, ReadError>): Subscriptions<Q, A, E, ReadError> => ({
  position: Effect.suspend(() => positionOf(parts)),
  readWithPosition: (query) =>
    Effect.suspend(() => Effect.map(Stream.runHead(answers(parts, query, true)), Option.getOrThrow)),
  watch: (query) => Stream.suspend(() => Stream.map(answers(parts, query, false), ({ answer }) => answer)),
  events: (options = {}) => Stream.suspend(() => eventsOf(parts, options))
})
