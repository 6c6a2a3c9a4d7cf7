/**
 * `GET /v1/watch`: delivers the changes of this server's store as server-sent events.
 *
 * Events are sent only as fast as the client reads them. For a slow client, the store keeps only
 * the position in the change log, and ends the watch if the changes after that position are
 * compacted.
 */
import * as Effect from "effect/Effect"
import * as Exit from "effect/Exit"
import * as HttpServerResponse from "effect/http/HttpServerResponse"
import * as Pull from "effect/Pull"
import type * as Scope from "effect/Scope"
import * as Stream from "effect/Stream"
import { Buffer } from "node:buffer"
import * as NodeHttpServerRequest from "../../../layers/http/platform/NodeHttpServerRequest.ts"
import type * as Tokens from "../../../layers/http/Tokens.ts"
import { toKeys } from "../../../layers/kv/client/KeyRange.ts"
import { Compacted } from "../../../layers/kv/client/StoreErrors.ts"
import { type WatchRequest, watchRequest } from "../../../layers/kv/full-path/Messages.ts"
import { startAfter } from "../../../layers/kv/full-path/ResumePosition.ts"
import * as WatchFrames from "../../../layers/kv/full-path/WatchFrames.ts"
import type { Forbidden } from "../../../services/errors/RaftErrors.ts"
import type { SubscriptionFailed } from "../../../services/RaftNode.ts"
import { Malformed } from "../../../services/StateMachine.ts"
import * as Keepable from "../../../support/Keepable.ts"
import * as AccessControl from "../AccessControl.ts"
import * as Errors from "../Errors.ts"
import { watchHeartbeat } from "../Limits.ts"
import { isSet } from "../Parameters.ts"
import { bad, type Node } from "../RequestOptions.ts"
import { type Answer, errorAnswer, type Request } from "../Responses.ts"
import * as KeyRanges from "../store/KeyRanges.ts"
import { compactedAt, Formatter } from "../store/WatchEvents.ts"

interface Query extends KeyRanges.Given {
  readonly from?: string
  readonly previous?: "" | "true" | "false"
  readonly only?: "put" | "delete"
}

/** An empty comment line of server-sent events, which clients ignore. */
const comment = ":\n\n"

const heartbeats = Stream.forever(Stream.fromEffect(Effect.delay(Effect.succeed(comment), watchHeartbeat)))

const toRequest = (query: Query, lastEventId: string): WatchRequest => ({
  keys: toKeys(KeyRanges.parseRange(query) ?? ""),
  ...(query.from === undefined ? {} : { from: Number(query.from) }),
  ...startAfter(lastEventId),
  ...(isSet(query.previous) ? { previous: true } : {}),
  ...(query.only === undefined ? {} : { only: query.only })
})

/**
 * Returns true if the client seems to be an `EventSource`. Such a client reconnects after a
 * response that ends normally, but gives up after an error status.
 */
const isEventSource = ({ headers }: Request): boolean => headers["accept"]?.includes("text/event-stream") === true

const eventStream = (events: Stream.Stream<string>): Answer =>
  HttpServerResponse.stream(Stream.map(events, (text) => Keepable.bytes(Buffer.from(text))), {
    contentType: "text/event-stream",
    headers: {
      // Close the connection when the watch ends, so that a load balancer can send the client to
      // another server when it reconnects.
      connection: "close",
      // Without this, nginx would hold events back.
      "x-accel-buffering": "no"
    }
  })

/**
 * Formats the reason why a watch has ended as a comment line. Programs ignore that line, but a
 * person who reads the stream in a terminal sees it.
 */
const ending = ({ message }: SubscriptionFailed | Forbidden): string => `: ${message.replaceAll(/\s+/g, " ")}\n\n`

const refuse = (request: Request, error: SubscriptionFailed): Effect.Effect<Answer, Errors.BadRequest | Malformed> => {
  const { message, reason } = error
  if (reason === "Refused") return bad(message)
  // All other reasons are temporary, so an `EventSource` should reconnect. An error status would
  // make it give up, so send a stream that ends instead. For example, a server that has just
  // started may not know yet that the cluster is upgraded.
  if (isEventSource(request)) return Effect.succeed(eventStream(Stream.make(ending(error))))
  return reason === "Unsupported"
    ? Effect.fail(new Malformed({ message, reason: "TooNew" }))
    : Effect.succeed(errorAnswer(new Errors.NotReady({ message }), { "retry-after": "1" }))
}

/**
 * Ends the response normally when this server stops, so that the client sees no broken connection.
 * That never cuts an event in two, because each write to the response holds whole events.
 */
const endOnInterrupt = (request: Request) => (events: Stream.Stream<string>): Stream.Stream<string> =>
  Stream.onExit(events, (exit) =>
    Effect.sync(() => {
      const response = NodeHttpServerRequest.toServerResponse(request)
      if (Exit.hasInterrupts(exit) && !response.destroyed) response.end()
    }))

/** Ends a watch when the token of its request is revoked. */
const untilRevoked = (tokens: Tokens.Tokens | undefined, request: Request) => (events: Stream.Stream<string>) => {
  const grant = tokens === undefined ? undefined : AccessControl.grantOf(tokens, request)
  return grant === undefined ? events : Stream.interruptWhen(events, grant.revoked)
}

/**
 * Serves one watch. It waits for the first message before it responds, because the HTTP status
 * can't report an error once the stream has begun.
 */
export const watch = Effect.fnUntraced(function*(
  node: Node,
  tokens: Tokens.Tokens | undefined,
  request: Request,
  query: Query
): Effect.fn.Return<Answer, Errors.BadRequest | Compacted | Forbidden | Malformed, Scope.Scope> {
  const lastEventId = request.headers["last-event-id"] ?? ""
  const compactedRevision = compactedAt(lastEventId)
  if (compactedRevision !== undefined) return yield* new Compacted({ revision: compactedRevision })
  const formatter = new Formatter()
  const asked = watchRequest.encode(toRequest(query, lastEventId))
  const events = Stream.map(
    node.subscribe(asked),
    // Send an empty comment line for a message without events. The node sends such messages while
    // the cluster can't serve watches yet.
    (message) => WatchFrames.decode(message).map((event) => formatter.format(event)).join("") || comment
  )
  const pull = yield* Stream.toPull(Stream.merge(events, heartbeats, { haltStrategy: "left" }))
  const first = yield* Effect.result(Pull.catchDone(pull, () => Effect.succeed([])))
  if (first._tag === "Failure") {
    const { failure } = first
    return failure._tag === "Forbidden" ? yield* failure : yield* refuse(request, failure)
  }
  const rest = Stream.fromPull(Effect.succeed(pull)).pipe(
    Stream.catch((error) => Stream.make(ending(error))),
    untilRevoked(tokens, request),
    endOnInterrupt(request)
  )
  return eventStream(Stream.concat(Stream.fromArray(first.success), rest))
})
